//! Runs the unmodified docker CLI as a remote client, with the files that `swarmr client create`
//! writes.

use std::path::Path;

use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

use super::docker_clients;
use super::harness::WAIT_LIMIT;
use super::remote::RemoteManager;

/// A user's computer, which has only the client's files for reaching the manager.
struct Laptop {
    home: TempDir,
}

impl Laptop {
    async fn run(
        &self,
        program: &Path,
        arguments: &[&str],
        environment: &[(&str, &str)],
    ) -> (bool, String) {
        let running = Command::new(program)
            .args(arguments)
            .env_clear()
            .env("HOME", self.home.path())
            .env("PATH", "/usr/bin:/bin")
            .envs(environment.iter().copied())
            .current_dir(self.home.path())
            .kill_on_drop(true)
            .output();
        let output = timeout(WAIT_LIMIT, running).await.unwrap().unwrap();
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.push_str(&String::from_utf8_lossy(&output.stderr));
        (output.status.success(), text)
    }
}

#[tokio::test]
async fn exported_docker_context_works_on_a_remote_client() {
    let swarmr = Path::new(env!("CARGO_BIN_EXE_swarmr"));
    for docker in docker_clients() {
        let remote = RemoteManager::start().await;
        let laptop = Laptop {
            home: tempfile::tempdir().unwrap(),
        };
        let socket = remote.server.socket.to_str().unwrap();
        let create_client = [
            "--socket",
            socket,
            "client",
            "create",
            "alice",
            "--role",
            "operator",
            "--address",
            "localhost",
        ];
        let (created, output) = laptop.run(swarmr, &create_client, &[]).await;
        assert!(created, "{output}");

        let import = ["context", "import", "alice", "alice/client.dockercontext"];
        let (imported, output) = laptop.run(&docker, &import, &[]).await;
        assert!(imported, "{output}");
        let address = format!("tcp://127.0.0.1:{}", remote.port);
        let folder = laptop.home.path().join("alice");
        let by_environment = [
            ("DOCKER_HOST", address.as_str()),
            ("DOCKER_TLS_VERIFY", "1"),
            ("DOCKER_CERT_PATH", folder.to_str().unwrap()),
        ];
        let create = "service create --detach --no-resolve-image --name web a:1";
        let mount =
            "service create --detach --no-resolve-image --mount type=bind,src=/,dst=/host a:1";
        for (arguments, environment, should_succeed, expected_text) in [
            (format!("--context alice {create}"), &[][..], true, ""),
            ("--context alice service ls".to_owned(), &[], true, "web"),
            ("service ls".to_owned(), &by_environment, true, "web"),
            ("node ls".to_owned(), &by_environment, true, "eco1"),
            (
                mount.to_owned(),
                &by_environment,
                false,
                "alice has the role operator",
            ),
            (
                "swarm leave --force".to_owned(),
                &by_environment,
                false,
                "needs the role admin",
            ),
        ] {
            let arguments: Vec<&str> = arguments.split(' ').collect();
            let (succeeded, output) = laptop.run(&docker, &arguments, environment).await;
            assert_eq!(
                succeeded,
                should_succeed,
                "{} {arguments:?}\n{output}",
                docker.display()
            );
            assert!(
                output.contains(expected_text),
                "{} {arguments:?}\n{output}",
                docker.display()
            );
        }

        // swarmr's CLI reads the same files.
        for (arguments, environment) in [
            (vec!["--context", "alice", "service", "ls"], &[][..]),
            (
                vec!["-H", &address, "--tlsverify", "service", "ls"],
                &by_environment,
            ),
        ] {
            let (succeeded, output) = laptop.run(swarmr, &arguments, environment).await;
            assert!(
                succeeded && output.contains("web"),
                "{arguments:?}\n{output}"
            );
        }
    }
}
