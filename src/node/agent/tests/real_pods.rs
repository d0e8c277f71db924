//! Tests of pods on a real engine.

mod real {
    use std::sync::Arc;

    use bollard::query_parameters::TagImageOptionsBuilder;
    use serde_json::json;
    use swarmr_agent::{Agent, FakeNetworkDriver, TaskStorage};
    use swarmr_runtime::{Runtime as _, SANDBOX_IMAGE};
    use swarmr_runtime_docker::Docker;
    use swarmr_spec::file::FileKind;
    use swarmr_state::assignment::AssignedPod;
    use swarmr_state::objects::task::TaskState;

    use crate::engine;
    use crate::fixture::{Fixture, WAIT, wait_for_state};

    #[tokio::test]
    async fn extended_containers_share_namespaces_and_volumes_across_a_restart() {
        let engine = engine::start().await;
        let mut fixture = Fixture::new();
        let namespaces =
            "$(busybox readlink /proc/self/ns/net; busybox readlink /proc/self/ns/ipc)";
        let setup = format!("echo {namespaces} > /work/namespaces && : > /dev/shm/shared");
        // The first run fails, so that the checks run in a restarted container.
        let script = format!(
            "set -ex; test -e /work/again || {{ : > /work/again; exit 1; }}
             test \"$(echo {namespaces})\" = \"$(busybox cat /work/namespaces)\"
             test -e /dev/shm/shared -a -e /work/hooked
             test \"$(busybox hostname) $TOKEN $(busybox cat /etc/app/token)\" = 'box hush hush'
             busybox grep -q '10.0.0.1.db' /etc/hosts
             test $(busybox cat /proc/sys/net/core/somaxconn) = 77
             busybox timeout 60 sh -c 'until test -e /work/probed; do sleep 0.1; done'"
        );
        let work = json!({"Name": "work", "Target": "/work"});
        let shell = |script: &str| json!(["/bin/sh", "-c", script]);
        let probe = json!({"Command": shell(": > /work/probed"), "Timeout": 30_000_000_000_i64});
        let main = json!({
            "Image": engine::TOOLS, "Args": shell(&script), "User": "33", "Hostname": "box",
            "Hosts": ["10.0.0.1 db"], "Sysctls": {"net.core.somaxconn": "77"},
        });
        let extension = json!({
            "Restart": {"InPlace": true},
            "TaskVolumes": [
                {"Name": "work"},
                {"Name": "etc", "Files": [{"Path": "token", "From": {"Name": "token"}}]},
            ],
            "Container": {
                "EnvFrom": [{"Name": "TOKEN", "From": {"Name": "token"}}],
                "VolumeMounts": [work, {"Name": "etc", "Target": "/etc/app"}],
            },
            "Containers": [
                {"Name": "setup", "Role": "init", "Options": {"VolumeMounts": [work]},
                 "ContainerSpec": {"Image": engine::TOOLS, "Args": shell(&setup)}},
                {"Name": "side", "ContainerSpec": {"Image": engine::SERVE}, "Options": {
                    "VolumeMounts": [work], "ReadinessProbe": probe,
                    "PostStart": [{"Command": shell(": > /work/hooked")}],
                }},
            ],
        });
        let network = fixture.network(77);
        let service = fixture.pod(main, extension);
        let job = json!({"ReplicatedJob": {}});
        fixture.set_mode(service, serde_json::from_value(job).unwrap());
        fixture.set_named(FileKind::Secret, "token", "hush");
        let task = fixture.task(service, &[network]);
        let restarts = run_to_completion(&engine, fixture, task).await;
        assert_eq!(restarts, [0, 0, 1]);
    }

    #[tokio::test]
    async fn extended_a_kubernetes_pod_has_its_names_its_user_and_nested_mounts() {
        let engine = engine::start().await;
        let mut fixture = Fixture::new();
        let host = tempfile::tempdir().unwrap();
        // The domain is longer than the kernel's limit for one.
        let subdomain = "s".repeat(60);
        let script = format!(
            "set -ex; test $(busybox hostname) = $(POD)
             busybox grep -q '^10.91.78.10.web-0.{subdomain}.team.svc.cluster.local web-0' /etc/hosts
             busybox grep -q '^search team.svc.cluster.local svc.cluster.local' /etc/resolv.conf
             test \"$(busybox grep ^options /etc/resolv.conf | busybox grep -o 'ndots:.')\" = ndots:5
             test $(busybox id -u):$(busybox id -g) = 0:7
             test $(busybox cat /etc/app/name /etc/app/a/b/name) = web-0web-0
             : > /etc/app/host/written"
        );
        let path = host.path().join("new");
        let main = json!({
            "Image": engine::TOOLS, "Command": ["/bin/sh", "-c", script], "User": ":7",
            "Mounts": [{"Type": "bind", "Source": path, "Target": "/etc/app/host",
                        "BindOptions": {"CreateMountpoint": true}}],
        });
        let fields = json!([{"Path": "name", "Field": "Name"}]);
        let extension = json!({
            "Kubernetes": {"Subdomain": subdomain, "ClusterDns": true},
            "TaskVolumes": [{"Name": "outer", "Fields": fields}, {"Name": "inner", "Fields": fields}],
            "Container": {
                "PullPolicy": "Never",
                "Variables": [{"Name": "POD", "Value": {"Field": "Name"}}],
                "VolumeMounts": [
                    {"Name": "outer", "Target": "/etc/app"},
                    {"Name": "inner", "Target": "/etc/app/a/b"},
                ],
            },
        });
        let network = fixture.network(78);
        let service = fixture.pod(main, extension);
        let task = fixture.task(service, &[network]);
        fixture.tasks[0].pod = Some(Arc::new(AssignedPod {
            name: "web-0".to_owned(),
            hostname: "web-0".to_owned(),
            namespace: "team".to_owned(),
            ..AssignedPod::default()
        }));
        assert_eq!(run_to_completion(&engine, fixture, task).await, [0]);
        assert!(path.join("written").exists());
    }

    #[tokio::test]
    async fn extended_another_image_under_the_name_of_the_sandbox_is_replaced() {
        let engine = engine::start().await;
        let client = engine.client().await;
        let docker = Docker::new(&engine.socket());
        let (repository, tag) = SANDBOX_IMAGE.split_once(':').unwrap();
        let options = TagImageOptionsBuilder::default().repo(repository).tag(tag);
        client
            .tag_image(engine::TOOLS, Some(options.build()))
            .await
            .unwrap();
        let image_id = async || {
            client
                .inspect_image(
                    SANDBOX_IMAGE,
                    None::<bollard::query_parameters::InspectImageOptions>,
                )
                .await
                .unwrap()
                .id
        };
        let impostor = image_id().await;

        docker.ensure_sandbox_image().await.unwrap();
        let genuine = image_id().await;
        assert_ne!(genuine, impostor);
        docker.ensure_sandbox_image().await.unwrap();
        assert_eq!(image_id().await, genuine);
    }

    /// Runs and removes a task. Returns how often each of its containers was restarted.
    async fn run_to_completion(
        engine: &engine::Engine,
        mut fixture: Fixture,
        task: swarmr_spec::TaskId,
    ) -> Vec<u32> {
        let dir = tempfile::tempdir().unwrap();
        // The engine has its own mount namespace, and sees only mounts that existed before it started.
        let memory = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut config = fixture.config(dir.path());
        config.memory_dir = Some(memory.path().join("files"));
        let storage = TaskStorage::new(dir.path().join("scratch"), dir.path().join("mounts"));
        config.storage = Some(Arc::new(storage));
        let docker = Arc::new(Docker::new(&engine.socket()));
        let driver = Arc::new(FakeNetworkDriver::default());
        let agent = Agent::start(config, docker.clone(), driver).unwrap();
        agent.assign(fixture.assignment());
        let done = wait_for_state(&agent, task, TaskState::Complete).await;
        let containers = done.container.unwrap().detail.unwrap().containers;
        fixture.remove_task(task);
        agent.assign(fixture.assignment());
        WAIT.eventually("nothing is left", async || {
            let left = docker.list(fixture.cluster).await.unwrap();
            left.is_empty().then_some(())
        })
        .await;
        agent.close().await;
        containers.iter().map(|it| it.restarts).collect()
    }
}
