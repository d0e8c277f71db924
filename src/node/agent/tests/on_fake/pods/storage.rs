//! Tests of variables from secrets, directories, scratch volumes and subpaths.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarmr_agent::TaskStorage;
use swarmr_runtime::EngineVolume;
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::LABEL_SECRET_ENV;
use swarmr_spec::file::FileKind;

use super::*;

const CANARY: &str = "correct-horse-battery";

/// Starts an agent that keeps its tasks' files below `dir`.
pub(super) fn start(node: &Node, dir: &Path) -> Agent {
    let mut config = node.fixture.config(node.dir.path());
    config.memory_dir = Some(dir.join("memory"));
    let storage = TaskStorage::new(dir.join("scratch"), dir.join("mounts"));
    config.storage = Some(Arc::new(storage));
    let engine = node.engine.clone();
    let driver = node.driver.clone();
    Agent::start(config, Arc::new(engine), Arc::new(driver)).unwrap()
}

pub(super) async fn main_spec(
    node: &Node,
    agent: &Agent,
    task: TaskId,
    restarts: u32,
) -> ContainerSpec {
    let is_ready = |it: &TaskDetail| it.ready && member(it, "main").restarts == restarts;
    let ready = detail(agent, task, is_ready).await;
    let id = member(&ready, "main").id.to_string();
    node.engine.spec_of(&id).unwrap()
}

pub(super) fn source(spec: &ContainerSpec, target: &str) -> PathBuf {
    let mount = spec.mounts.iter().find(|it| it.target == target).unwrap();
    mount.source.clone().into()
}

#[tokio::test]
async fn a_variable_waits_for_its_secret_and_survives_restarts_without_a_manager() {
    let sources = json!([
        {"Name": "PASSWORD", "From": {"Name": "login", "Key": "password"}},
        {"Name": "EXTRA", "From": {"Name": "absent", "Optional": true}},
    ]);
    let extension = json!({"Restart": {"InPlace": true}, "Container": {"EnvFrom": sources}});
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), extension);
    let dir = tempfile::tempdir().unwrap();
    let agent = start(&node, dir.path());
    agent.assign(node.fixture.assignment());
    let reason = "waiting for secret login: it does not exist";
    detail(&agent, task, |it| it.reason == reason).await;
    let login = format!("user=app\npassword={CANARY}\n");
    node.fixture.set_named(FileKind::Secret, "login", &login);
    agent.assign(node.fixture.assignment());
    let expected = [format!("PASSWORD={CANARY}")];
    assert_eq!(main_spec(&node, &agent, task, 0).await.env, expected);
    let main = node.engine.containers().pop().unwrap();
    assert_eq!(main.labels[LABEL_SECRET_ENV], "PASSWORD");
    agent.close().await;
    for file in ["agent/assignment", "agent/tasks"] {
        let saved = fs::read(node.dir.path().join(file)).unwrap();
        assert!(!String::from_utf8_lossy(&saved).contains(CANARY), "{file}");
    }
    let agent = start(&node, dir.path());
    node.engine.exit_container(task, "main", 1);
    assert_eq!(main_spec(&node, &agent, task, 1).await.env, expected);
    remove(&mut node, agent, task).await;
    assert!(!dir.path().join("memory").exists());
}

#[tokio::test]
async fn task_volumes_track_configs_and_are_removed_with_the_task() {
    let file = json!({"Path": "site.conf", "From": {"Kind": "config", "Name": "site"}});
    let extension = json!({
        "TaskVolumes": [{"Name": "etc", "Files": [file]}, {"Name": "work"}],
        "Container": {"VolumeMounts": [
            {"Name": "etc", "Target": "/etc/app"},
            {"Name": "work", "Target": "/work"},
            {"Name": "work", "Target": "/logs", "SubPath": "a/logs"},
        ]},
    });
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), extension);
    let dir = tempfile::tempdir().unwrap();
    node.fixture.set_named(FileKind::Config, "site", "one");
    let agent = start(&node, dir.path());
    agent.assign(node.fixture.assignment());
    let spec = main_spec(&node, &agent, task, 0).await;
    assert!(
        spec.mounts
            .iter()
            .map(|it| it.read_only)
            .eq([true, false, false])
    );
    fs::write(source(&spec, "/logs").join("line"), "").unwrap();
    assert!(source(&spec, "/work").join("a/logs/line").exists());
    let site = source(&spec, "/etc/app").join("site.conf");
    assert_eq!(fs::read(&site).unwrap(), b"one");
    node.fixture.set_named(FileKind::Config, "site", "two");
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the file changes", async || {
        (fs::read(&site).unwrap() == b"two").then_some(())
    })
    .await;
    assert_eq!(node.engine.created(), 1);
    // The task and its container are removed while no agent runs.
    agent.close().await;
    node.engine.remove_behind_our_back(task);
    node.fixture.remove_task(task);
    let agent = start(&node, dir.path());
    agent.assign(node.fixture.assignment());
    WAIT.eventually("its storage is removed", async || {
        let mut sources = spec.mounts.iter().map(|it| Path::new(&it.source));
        sources.all(|it| !it.exists()).then_some(())
    })
    .await;
    agent.close().await;
}

#[tokio::test]
async fn a_sub_path_stays_in_its_volume_which_counts_as_in_use() {
    for (path, state) in [
        ("new/logs", TaskState::Running),
        ("link", TaskState::Rejected),
    ] {
        let mount =
            json!({"Source": "data", "Target": "/part", "VolumeOptions": {"Subpath": path}});
        let main = json!({"Image": "web:1", "Mounts": [mount]});
        let (mut node, task) = with_pod(main, json!({"FsGroup": 2000}));
        let dir = tempfile::tempdir().unwrap();
        let data = EngineVolume::local("data");
        let root = node.engine.create_volume(&data).await.unwrap().mountpoint;
        symlink(dir.path(), root.join("link")).unwrap();
        let agent = start(&node, dir.path());
        agent.assign(node.fixture.assignment());
        let report = wait_for_state(&agent, task, state).await;
        if state == TaskState::Running {
            let spec = main_spec(&node, &agent, task, 0).await;
            fs::write(source(&spec, "/part").join("line"), "").unwrap();
            assert_eq!(
                fs::metadata(root.join("new/logs/line")).unwrap().gid(),
                2000
            );
            assert_eq!(spec.groups, ["2000"]);
            assert!(agent.remove_volume("data").await.is_err());
            assert!(sandbox(&node).addresses.is_empty());
        } else {
            assert!(report.err.contains("leads out of the volume"), "{report:?}");
        }
        remove(&mut node, agent, task).await;
        assert_eq!(
            root.join("new/logs/line").exists(),
            state == TaskState::Running
        );
    }
}

#[tokio::test]
async fn fs_group_preserves_modes_set_by_the_task() {
    let main = json!({"Image": "web:1", "Mounts": [{"Source": "data", "Target": "/data"}]});
    let (mut node, task) = with_pod(main, json!({"FsGroup": 2000, "Restart": {"InPlace": true}}));
    let dir = tempfile::tempdir().unwrap();
    let data = EngineVolume::local("data");
    let root = node.engine.create_volume(&data).await.unwrap().mountpoint;
    let agent = start(&node, dir.path());
    agent.assign(node.fixture.assignment());
    main_spec(&node, &agent, task, 0).await;
    assert_eq!(fs::metadata(&root).unwrap().mode() & 0o2770, 0o2770);
    fs::set_permissions(&root, fs::Permissions::from_mode(0o700)).unwrap();
    node.engine.exit_container(task, "main", 1);
    main_spec(&node, &agent, task, 1).await;
    let found = fs::metadata(&root).unwrap();
    assert_eq!((found.gid(), found.mode() & 0o7777), (2000, 0o700));
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_job_runs_without_the_health_check_of_its_image() {
    let mut node = Node::new();
    let extension = json!({"Restart": {"InPlace": true}});
    let service = node.fixture.pod(json!({"Image": "web:1"}), extension);
    let mode = serde_json::from_value(json!({"ReplicatedJob": {}})).unwrap();
    node.fixture.set_mode(service, mode);
    let network = node.fixture.network(1);
    let task = node.fixture.task(service, &[network]);
    let agent = started(&mut node);
    let spec = main_spec(&node, &agent, task, 0).await;
    assert_eq!(spec.healthcheck.unwrap().test, ["NONE"]);
}
