//! Runs the unmodified docker CLI against swarmr's socket: an old and a new version, if both are
//! installed.

mod services;

use std::path::{Path, PathBuf};

use super::fake_control::FakeControl;
use super::harness::{Recorded, Server, run};

/// Returns the installed docker CLIs. Panics if there is none.
pub(crate) fn clients() -> Vec<PathBuf> {
    let found: Vec<PathBuf> = ["/usr/local/bin/docker", "/usr/bin/docker"]
        .into_iter()
        .map(PathBuf::from)
        .filter(|path| path.is_file())
        .collect();
    assert!(
        !found.is_empty(),
        "no docker CLI in /usr/bin or /usr/local/bin; run scripts/prepare"
    );
    found
}

struct Docker<'a> {
    client: &'a Path,
    server: &'a Server,
}

impl<'a> Docker<'a> {
    fn new(client: &'a Path, server: &'a Server) -> Self {
        Self { client, server }
    }

    /// Runs a command and returns whether it succeeded, its stdout and its stderr.
    async fn try_run(&self, arguments: &[&str]) -> (bool, String, String) {
        run(self.client, self.server, arguments).await
    }

    /// Runs a command that must succeed, and returns its stdout.
    async fn run(&self, arguments: &[&str]) -> String {
        let (success, stdout, stderr) = self.try_run(arguments).await;
        assert!(
            success,
            "{} {arguments:?}\n{stdout}{stderr}",
            self.client.display()
        );
        stdout.trim().to_owned()
    }
}

#[tokio::test]
async fn nodes_networks_configs_and_the_cluster_are_shown() {
    for client in clients() {
        let server = Server::manager();
        let docker = Docker::new(&client, &server);
        let node = Recorded::load("api-1.41").node.to_string();
        let nodes = docker.run(&["node", "ls"]).await;
        for word in [
            format!("{node} *").as_str(),
            "eco1",
            "Ready",
            "Active",
            "Leader",
        ] {
            assert!(nodes.contains(word), "{nodes}");
        }
        assert_eq!(
            docker
                .run(&[
                    "node",
                    "inspect",
                    "self",
                    "--format",
                    "{{.ManagerStatus.Addr}}"
                ])
                .await,
            "10.99.0.1:2377"
        );
        docker
            .run(&[
                "node",
                "update",
                "--label-add",
                "zone=a",
                "--availability",
                "drain",
                "eco1",
            ])
            .await;
        let shown = docker
            .run(&[
                "node",
                "inspect",
                "eco1",
                "--format",
                "{{.Spec.Availability}} {{.Spec.Labels.zone}} {{.Spec.Role}}",
            ])
            .await;
        assert_eq!(shown, "drain a manager");

        docker
            .run(&[
                "network",
                "create",
                "-d",
                "overlay",
                "--subnet",
                "10.50.0.0/24",
                "app",
            ])
            .await;
        let networks = docker
            .run(&[
                "network",
                "ls",
                "--format",
                "{{.Name}} {{.Driver}} {{.Scope}}",
            ])
            .await;
        assert!(
            networks.contains("app overlay swarm") && networks.contains("ingress overlay swarm"),
            "{networks}"
        );
        let subnet = docker
            .run(&[
                "network",
                "inspect",
                "app",
                "--format",
                "{{(index .IPAM.Config 0).Subnet}}",
            ])
            .await;
        assert_eq!(subnet, "10.50.0.0/24");
        docker.run(&["network", "rm", "app"]).await;

        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("payload");
        std::fs::write(&file, "hello").unwrap();
        docker
            .run(&[
                "config",
                "create",
                "-l",
                "a=b",
                "greeting",
                file.to_str().unwrap(),
            ])
            .await;
        assert_eq!(
            docker
                .run(&["config", "ls", "--format", "{{.Name}} {{.Labels}}"])
                .await,
            "greeting a=b"
        );
        let pretty = docker
            .run(&["config", "inspect", "--pretty", "greeting"])
            .await;
        assert!(pretty.ends_with("hello"), "{pretty}");
        docker.run(&["config", "rm", "greeting"]).await;
        assert_eq!(docker.run(&["config", "ls", "-q"]).await, "");
        assert_eq!(docker.run(&["secret", "ls", "-q"]).await, "");

        let info = docker
            .run(&[
                "info",
                "--format",
                "{{.Swarm.LocalNodeState}} {{.Swarm.Managers}} {{.Swarm.NodeID}}",
            ])
            .await;
        assert_eq!(info, format!("active 1 {node}"));
        let token = docker.run(&["swarm", "join-token", "-q", "worker"]).await;
        assert_eq!(token, super::fake_control::WORKER_TOKEN);
        let joining = docker.run(&["swarm", "join-token", "worker"]).await;
        assert!(joining.contains("10.99.0.1:2377"), "{joining}");
        docker
            .run(&["swarm", "join-token", "--rotate", "-q", "worker"])
            .await;
        docker
            .run(&["swarm", "update", "--task-history-limit", "7"])
            .await;
        let version = docker
            .run(&["version", "--format", "{{.Server.APIVersion}}"])
            .await;
        assert_eq!(version, "1.53");
    }
}

#[tokio::test]
async fn refusals_reach_the_user() {
    for client in clients() {
        let server = Server::manager();
        let docker = Docker::new(&client, &server);
        for (arguments, message) in [
            (
                [
                    "service",
                    "create",
                    "-d",
                    "--no-resolve-image",
                    "--name",
                    "a b",
                    "nginx",
                ]
                .as_slice(),
                "DNS name component",
            ),
            (
                &[
                    "service",
                    "create",
                    "-d",
                    "--no-resolve-image",
                    "--network",
                    "nowhere",
                    "nginx",
                ],
                "nowhere",
            ),
            (
                &[
                    "service",
                    "create",
                    "-d",
                    "--no-resolve-image",
                    "--limit-memory",
                    "1m",
                    "nginx",
                ],
                "4MiB",
            ),
            (
                &[
                    "network",
                    "create",
                    "-d",
                    "overlay",
                    "--opt",
                    "com.docker.network.driver.mtu=10",
                    "n",
                ],
                "from 68 to 65535",
            ),
            (&["node", "demote", "eco1"], "last manager"),
            (&["node", "rm", "eco1"], "last manager"),
            (&["swarm", "leave"], "last manager"),
            (&["swarm", "init"], "already part of a swarm"),
            (&["swarm", "unlock-key"], "no unlock key is set"),
            (&["ps"], "--engine fake"),
        ] {
            let (success, stdout, stderr) = docker.try_run(arguments).await;
            assert!(!success, "{arguments:?}\n{stdout}{stderr}");
            let output = format!("{stdout}{stderr}");
            assert!(
                output.contains(message),
                "{} {arguments:?}\n{output}",
                client.display()
            );
        }
    }
}

#[tokio::test]
async fn docker_cli_initializes_and_leaves_a_cluster() {
    for client in clients() {
        let server = Server::start(
            FakeControl::outside(),
            swarmr_io::engine_address::EngineAddress::Fake,
        );
        let docker = Docker::new(&client, &server);
        let output = docker
            .run(&["swarm", "init", "--advertise-addr", "10.99.0.1"])
            .await;
        assert!(output.contains("is now a manager"), "{output}");
        assert_eq!(server.control.state().nodes().count(), 1);
        docker.run(&["swarm", "leave", "--force"]).await;
        let (success, _, stderr) = docker.try_run(&["node", "ls"]).await;
        assert!(
            !success && stderr.contains("not a swarm manager"),
            "{stderr}"
        );
    }
}
