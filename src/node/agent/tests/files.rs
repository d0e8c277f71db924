//! Tests that secrets and configs are in the container before its process starts, and never on
//! disk.

use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_agent::{Agent, FakeNetworkDriver};
use swarmr_runtime::fake::FakeRuntime;
use swarmr_runtime_docker::Docker;
use swarmr_spec::file::FileId;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ConfigId, ContainerSpec, SecretId};
use swarmr_state::assignment::AssignedFile;
use swarmr_state::objects::task::TaskState;

use crate::engine;
use crate::fixture::{Fixture, WAIT, report_of, wait_for_state};

const CANARY: &str = "correct-horse-battery";

/// Adds a file to the node's assignment and returns a reference to it.
fn file(fixture: &mut Fixture, kind: &str, target: &str, mode: u32, data: &str) -> Value {
    let bits = rand::random();
    let id = match kind {
        "Secret" => FileId::from(SecretId::from_bits(bits)),
        _ => ConfigId::from_bits(bits).into(),
    };
    fixture.files.push(AssignedFile {
        id,
        is_template: data.contains("{{"),
        data: Some(SecretPayload::new(data.to_owned())),
    });
    json!({
        "File": {"Name": target, "UID": "7", "GID": "8", "Mode": mode},
        format!("{kind}ID"): id.to_string(), format!("{kind}Name"): "it"
    })
}

/// Lists the files below `dir` that contain the canary.
fn with_canary(dir: &Path) -> String {
    let found = std::process::Command::new("grep")
        .args(["-rlF", CANARY])
        .arg(dir)
        .output()
        .unwrap();
    String::from_utf8(found.stdout).unwrap()
}

#[tokio::test]
async fn a_node_that_lost_its_files_waits_for_a_manager_to_send_them() {
    let mut fixture = Fixture::new();
    let dir = tempfile::tempdir().unwrap();
    let driver = FakeNetworkDriver::default();
    let secret = file(&mut fixture, "Secret", "db", 0o400, CANARY);
    let service = fixture.service_of(ContainerSpec {
        image: "web:1".to_owned(),
        secrets: vec![secret],
        ..ContainerSpec::default()
    });
    let task = fixture.task(service, &[]);
    let engine = FakeRuntime::default();
    engine.go_down(true);
    let agent = fixture.start(dir.path(), engine.clone(), &driver);
    agent.assign(fixture.assignment());
    agent.close().await;
    assert!(dir.path().join("agent/assignment").exists());
    assert_eq!(with_canary(dir.path()), "");

    engine.come_back();
    let agent = fixture.start(dir.path(), engine, &driver);
    let waiting = WAIT
        .eventually("the task reports what it waits for", async || {
            report_of(&agent, task).filter(|report| {
                report
                    .err
                    .contains("waiting for a manager to send secret it")
            })
        })
        .await;
    assert_eq!(waiting.state, TaskState::Preparing);
    agent.assign(fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;

    // A task whose secret was removed is rejected instead of waiting.
    fixture.files.clear();
    let task = fixture.task(service, &[]);
    agent.assign(fixture.assignment());
    let rejected = wait_for_state(&agent, task, TaskState::Rejected).await;
    assert_eq!(rejected.err, "secret it was removed");
    agent.close().await;
}

mod real {
    use super::*;

    #[tokio::test]
    async fn files_have_their_content_owner_and_mode_before_the_process_starts() {
        let engine = engine::start().await;
        let mut fixture = Fixture::new();
        let dir = tempfile::tempdir().unwrap();
        // The engine has its own mount namespace, and sees only mounts that existed before it started.
        let memory = tempfile::tempdir_in("/dev/shm").unwrap();
        let root = memory.path().join("files");
        let secrets = vec![
            file(&mut fixture, "Secret", "db", 0o440, CANARY),
            file(&mut fixture, "Secret", "/etc/deep/key", 0o400, "key"),
        ];
        let template = "{{.Service.Name}} {{env \"A\"}} {{secret \"/etc/deep/key\"}}";
        let configs = vec![
            file(
                &mut fixture,
                "Config",
                "/site",
                0o555,
                "#!/bin/sh\necho served",
            ),
            file(&mut fixture, "Config", "filled", 0o444, template),
        ];
        // The arguments are stored on disk, so they must not contain the secret in one piece.
        let (begins, ends) = CANARY.split_at(CANARY.len() / 2);
        let script = format!(
            "set -ex; is() {{ test \"$1\" = \"$2\"; }}; look() {{ busybox stat -c '%u %g %a' $1; }}
         is \"$(busybox cat /run/secrets/db)\" '{begins}''{ends}'
         is \"$(look /run/secrets/db)\" '7 8 440'
         is \"$(look /etc/deep/key)\" '7 8 400'
         is \"$(/site)\" served
         is \"$(busybox cat /filled)\" 's0 b key'
         if echo more >> /run/secrets/db; then exit 9; fi"
        );
        let service = fixture.service_of(ContainerSpec {
            image: engine::TOOLS.to_owned(),
            args: vec!["/bin/sh".to_owned(), "-c".to_owned(), script],
            env: vec!["A=b".to_owned()],
            secrets,
            configs,
            ..ContainerSpec::default()
        });
        let secret = file(&mut fixture, "Secret", "db", 0o400, CANARY);
        let waiting = fixture.service_of(ContainerSpec {
            image: engine::SERVE.to_owned(),
            secrets: vec![secret],
            ..ContainerSpec::default()
        });
        let task = fixture.task(service, &[]);
        let long_running = fixture.task(waiting, &[]);
        let start = |fixture: &Fixture| {
            let mut config = fixture.config(dir.path());
            config.memory_dir = Some(root.clone());
            let driver = Arc::new(FakeNetworkDriver::default());
            Agent::start(config, Arc::new(Docker::new(&engine.socket())), driver).unwrap()
        };
        let agent = start(&fixture);
        agent.assign(fixture.assignment());
        let done = wait_for_state(&agent, task, TaskState::Complete).await;
        assert_eq!(done.err, "");
        wait_for_state(&agent, long_running, TaskState::Running).await;
        // A finished task keeps its container, but not its files.
        assert!(!root.join(task.to_string()).exists());
        assert_ne!(with_canary(&root), "");
        assert_eq!(with_canary(dir.path()), "");
        agent.close().await;

        // A task that was removed while no agent was running leaves no files behind.
        let agent = start(&fixture);
        for task in [task, long_running] {
            fixture.remove_task(task);
        }
        agent.assign(fixture.assignment());
        WAIT.eventually("its files are gone", async || {
            (!root.exists()).then_some(())
        })
        .await;
        agent.close().await;
    }
}
