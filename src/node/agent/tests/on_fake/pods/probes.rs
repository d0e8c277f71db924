//! Tests of probes and hooks.

use super::*;

fn probe(mut action: Value) -> Value {
    action["Period"] = json!(10_000_000);
    action["FailureThreshold"] = json!(2);
    action
}

fn probe_count(node: &Node, name: &str) -> usize {
    let history = node.engine.history();
    history.iter().filter(|it| it.ends_with(name)).count()
}

#[tokio::test]
async fn readiness_changes_without_a_sandbox_or_a_restart() {
    let options = json!({"ReadinessProbe": probe(json!({"Tcp": 80}))});
    let (mut node, task) = with_pod(json!({"Image": "unready:1"}), json!({"Container": options}));
    let agent = started(&mut node);
    let reason = "readiness probe failed: cannot connect to port 80: connection refused";
    let mut last = detail(&agent, task, |it| it.reason == reason).await;
    let waiting = report_of(&agent, task).unwrap();
    assert_eq!(
        (waiting.state, &*waiting.err),
        (TaskState::Starting, reason)
    );
    for ready in [true, false, true] {
        node.engine.set_responsive(task, "main", ready);
        let now = detail(&agent, task, |it| it.ready == ready).await;
        assert!(now.sequence > last.sequence);
        assert_eq!(
            wait_for_state(&agent, task, TaskState::Running).await.err,
            ""
        );
        last = now;
    }
    assert_eq!(node.engine.created(), 1);
    assert_eq!(node.engine.containers()[0].addresses.len(), 1);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn failed_checks_end_a_task_that_does_not_restart_in_place() {
    let command = probe(json!({"Command": ["echo", "not", "yet"]}));
    for (options, cause) in [
        (
            json!({"StartupProbe": command}),
            "startup probe failed: exit code 1: not yet",
        ),
        (
            json!({"LivenessProbe": command}),
            "liveness probe failed: exit code 1: not yet",
        ),
        (hooks("main"), "postStart hook failed: exit code 1"),
    ] {
        let main = json!({"Image": "unready:1"});
        let (mut node, task) = with_pod(main, json!({"Container": options}));
        let agent = started(&mut node);
        let failed = wait_for_state(&agent, task, TaskState::Failed).await;
        assert_eq!(failed.err, format!("task: non-zero exit (143): {cause}"));
        assert!(matches!(probe_count(&node, "yet"), 0 | 2));
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn liveness_waits_for_startup_and_then_restarts_in_place() {
    let mut startup = probe(json!({"Command": ["startup"]}));
    startup["FailureThreshold"] = json!(100_000);
    let options =
        json!({"StartupProbe": startup, "LivenessProbe": probe(json!({"Command": ["live"]}))});
    let extension = json!({"Restart": {"InPlace": true}, "Container": options});
    let (mut node, task) = with_pod(json!({"Image": "unready:1"}), extension);
    let agent = started(&mut node);
    WAIT.eventually("startup is probed", async || {
        (probe_count(&node, "startup") > 3).then_some(())
    })
    .await;
    assert_eq!(probe_count(&node, "live"), 0);
    node.engine.set_responsive(task, "main", true);
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.set_responsive(task, "main", false);
    let restarted = detail(&agent, task, |it| member(it, "main").restarts == 1).await;
    let previous = member(&restarted, "main").previous.clone().unwrap();
    assert!(
        previous.reason.contains("liveness probe failed"),
        "{previous:?}"
    );
    assert!(!restarted.ready);
    assert_eq!(report_of(&agent, task).unwrap().state, TaskState::Running);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_paused_container_is_not_ready_but_is_not_killed() {
    let mut readiness = probe(json!({"Tcp": 80}));
    readiness["FailureThreshold"] = json!(10);
    let options = json!({"ReadinessProbe": readiness, "LivenessProbe": probe(json!({"Tcp": 80}))});
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), json!({"Container": options}));
    let agent = started(&mut node);
    let running = wait_for_state(&agent, task, TaskState::Running).await;
    let id = running.container.unwrap().id.to_string();
    for paused in [true, false] {
        node.engine.set_paused(&id, paused).await.unwrap();
        detail(&agent, task, |it| it.ready != paused).await;
    }
    assert_eq!(node.engine.history(), ["start main"]);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_hook_that_outlasts_the_grace_period_does_not_prevent_the_stop() {
    let main = json!({"Image": "web:1", "StopGracePeriod": 50_000_000});
    let options = json!({"PreStop": [{"Sleep": 3_600_000_000_000_i64}]});
    let (mut node, task) = with_pod(main, json!({"Container": options}));
    let agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    remove(&mut node, agent, task).await;
}
