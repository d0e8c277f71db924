//! Services and the objects that they use, through the docker CLI.

use swarmr_state::objects::task::{Slot, TaskState};
use tokio::time::timeout;

use super::{Docker, clients};
use crate::api::harness::{Recorded, Server, WAIT, WAIT_LIMIT};

#[tokio::test]
async fn services_are_created_inspected_scaled_and_removed() {
    for client in clients() {
        let server = Server::manager();
        let docker = Docker::new(&client, &server);
        let node = Recorded::load("api-1.41").node;
        docker
            .run(&["network", "create", "-d", "overlay", "app"])
            .await;
        let id = docker
            .run(&[
                "service",
                "create",
                "--detach",
                "--no-resolve-image",
                "--name",
                "web",
                "--replicas",
                "2",
                "--network",
                "app",
                "-p",
                "8080:80",
                "--label",
                "tier=front",
                "nginx:1",
            ])
            .await;
        assert_eq!(id.len(), 25);
        let web = server.control.state().find_service("web").unwrap().id;
        assert_eq!(web.to_string(), id);
        for number in 1..=2 {
            server
                .control
                .run_task(web, Slot::Replica(number), node, TaskState::Running);
        }

        let list = docker.run(&["service", "ls"]).await;
        let row = list.lines().nth(1).unwrap();
        for word in ["web", "replicated", "2/2", "nginx:1", "*:8080->80/tcp"] {
            assert!(row.contains(word), "{list}");
        }
        let format = "{{.Spec.Name}} {{.Spec.Mode.Replicated.Replicas}} {{(index .Endpoint.Ports 0).PublishedPort}}";
        assert_eq!(
            docker
                .run(&["service", "inspect", "web", "--format", format])
                .await,
            "web 2 8080"
        );
        let pretty = docker.run(&["service", "inspect", "--pretty", "web"]).await;
        for line in [
            "Name:\t\tweb",
            "Replicas:\t2",
            "Parallelism:\t1",
            "Networks: app",
            "PublishedPort = 8080",
        ] {
            assert!(pretty.contains(line), "{line}\n{pretty}");
        }
        let tasks = docker
            .run(&[
                "service",
                "ps",
                "web",
                "--format",
                "{{.Name}} {{.Node}} {{.CurrentState}}",
            ])
            .await;
        assert!(tasks.contains("web.1 eco1 Running"), "{tasks}");
        let tasks = docker
            .run(&["node", "ps", "self", "--format", "{{.Name}}"])
            .await;
        assert_eq!(tasks.lines().count(), 2);

        docker.run(&["service", "scale", "--detach", "web=5"]).await;
        assert_eq!(
            server.control.state().service(web).unwrap().spec.replicas(),
            Some(5)
        );
        docker
            .run(&[
                "service",
                "update",
                "--detach",
                "--no-resolve-image",
                "--image",
                "nginx:2",
                "web",
            ])
            .await;
        let inspected = docker
            .run(&[
                "service",
                "inspect",
                "web",
                "--format",
                "{{.UpdateStatus.State}} {{.Spec.TaskTemplate.ContainerSpec.Image}}",
            ])
            .await;
        assert_eq!(inspected, "updating nginx:2");
        docker
            .run(&["service", "rollback", "--detach", "web"])
            .await;
        let image = docker
            .run(&[
                "service",
                "inspect",
                "web",
                "--format",
                "{{.Spec.TaskTemplate.ContainerSpec.Image}}",
            ])
            .await;
        assert_eq!(image, "nginx:1");

        assert_eq!(docker.run(&["service", "rm", "web"]).await, "web");
        let (success, _, stderr) = docker.try_run(&["service", "inspect", "web"]).await;
        assert!(
            !success && stderr.contains("no such service: web"),
            "{stderr}"
        );
    }
}

#[tokio::test]
async fn a_client_that_waits_sees_its_service_converge() {
    for client in clients() {
        let server = Server::manager();
        let docker = Docker::new(&client, &server);
        let node = Recorded::load("api-1.41").node;
        let control = server.control.clone();
        // Simulate the planner and two agents.
        let planning = tokio::spawn(async move {
            let web = WAIT
                .poll(|| Some(control.state().find_service("web").ok()?.id))
                .await;
            for number in 1..=2 {
                control.run_task(web, Slot::Replica(number), node, TaskState::Running);
            }
        });
        let arguments = [
            "service",
            "create",
            "--no-resolve-image",
            "--name",
            "web",
            "--replicas",
            "2",
            "--update-monitor",
            "1s",
            "nginx",
        ];
        let output = docker.run(&arguments).await;
        assert!(output.contains("onverged"), "{output}");
        timeout(WAIT_LIMIT, planning).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn secrets_and_configs_are_created_and_used_by_services() {
    for client in clients() {
        let server = Server::manager();
        let docker = Docker::new(&client, &server);
        let arguments =
            |line: &str| -> Vec<String> { line.split(' ').map(str::to_owned).collect() };
        let run = async |line: &str| {
            let arguments = arguments(line);
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            docker.run(&arguments).await
        };
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("payload");
        std::fs::write(&file, "hunter2").unwrap();
        let file = file.display();
        let id = run(&format!("secret create -l a=b db {file}")).await;
        run(&format!("secret create key {file}")).await;
        run(&format!("config create site {file}")).await;
        assert_eq!(run("secret ls -q --filter name=db").await, id);
        let shown = run("secret inspect db").await + &run("secret inspect --pretty db").await;
        assert!(
            shown.contains("db") && !shown.contains("hunter2"),
            "{shown}"
        );

        let create = "service create -d --no-resolve-image --name web --secret db \
                      --secret source=key,target=/etc/key,uid=7,gid=8,mode=0400 --config site nginx";
        run(create).await;
        let container = async |list: &str| {
            let format = format!("{{{{json .Spec.TaskTemplate.ContainerSpec.{list}}}}}");
            let arguments = ["service", "inspect", "web", "--format", &format];
            let shown = docker.run(&arguments).await;
            let mut shown: Vec<serde_json::Value> = serde_json::from_str(&shown).unwrap();
            shown.sort_by_key(|reference| reference["File"]["Name"].to_string());
            shown
        };
        let secrets = container("Secrets").await;
        assert_eq!(secrets[1]["SecretID"], id.as_str());
        assert_eq!(
            secrets[0]["File"],
            serde_json::json!({"Name": "/etc/key", "UID": "7", "GID": "8", "Mode": 0o400})
        );
        assert_eq!(container("Configs").await[0]["ConfigName"], "site");
        let (success, _, stderr) = docker.try_run(&["secret", "rm", "db"]).await;
        let expected = "secret 'db' is in use by the following service: web";
        assert!(!success && stderr.contains(expected), "{stderr}");

        let update = "service update -d --no-resolve-image --secret-rm db --secret-rm key \
                      --secret-add source=key,target=k --config-rm site web";
        run(update).await;
        let secrets = container("Secrets").await;
        assert_eq!(
            (secrets.len(), &secrets[0]["File"]["Name"]),
            (1, &"k".into())
        );
        run("secret rm db").await;
        run("config rm site").await;
        run("service rm web").await;
        run("secret rm key").await;
        assert_eq!(run("secret ls -q").await, "");
    }
}
