//! Tests of a task of several containers on a real engine.

mod real {
    use std::sync::Arc;

    use serde_json::json;
    use swarmr_agent::{Agent, FakeNetworkDriver, TaskStorage};
    use swarmr_runtime::Runtime as _;
    use swarmr_runtime_docker::Docker;
    use swarmr_spec::file::FileKind;
    use swarmr_state::objects::task::TaskState;

    use crate::engine;
    use crate::fixture::{Fixture, eventually, reaches};

    #[tokio::test]
    async fn containers_share_namespaces_and_volumes_across_a_restart() {
        let engine = engine::engine().await;
        let (mut fixture, dir) = (Fixture::new(), tempfile::tempdir().unwrap());
        // The engine has its own mount namespace, and sees only mounts that existed before it started.
        let memory = tempfile::tempdir_in("/dev/shm").unwrap();
        let namespaces =
            "$(busybox readlink /proc/self/ns/net; busybox readlink /proc/self/ns/ipc)";
        let setup = format!("echo {namespaces} > /work/namespaces; : > /dev/shm/shared");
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
        let mut config = fixture.config(dir.path());
        config.memory_dir = Some(memory.path().join("files"));
        let storage = TaskStorage::new(dir.path().join("scratch"), dir.path().join("mounts"));
        config.storage = Some(Arc::new(storage));
        let docker = Arc::new(Docker::new(&engine.socket()));
        let driver = Arc::new(FakeNetworkDriver::default());
        let agent = Agent::start(config, docker.clone(), driver).unwrap();
        agent.assign(fixture.assignment());
        let done = reaches(&agent, task, TaskState::Complete).await;
        let containers = done.container.unwrap().detail.unwrap().containers;
        assert!(containers.iter().map(|it| it.restarts).eq([0, 0, 1]));
        fixture.forget(task);
        agent.assign(fixture.assignment());
        eventually("nothing is left", async || {
            let left = docker.list(fixture.cluster).await.unwrap();
            left.is_empty().then_some(())
        })
        .await;
        agent.close().await;
    }
}
