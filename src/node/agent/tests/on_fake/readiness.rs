//! Tests that a task is reported as running only once it is healthy and listens on its ports.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use swarmr_agent::Agent;
use swarmr_runtime::Health;
use swarmr_spec::TaskId;
use swarmr_state::objects::task::TaskState;

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

#[tokio::test]
async fn a_task_with_a_health_check_runs_once_it_is_healthy_and_is_stopped_when_it_is_not() {
    let mut node = Node::new();
    let network = node.fixture.network(1);
    let service = node.fixture.checked_service("starting:1");
    let task = node.fixture.task(service, &[network]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Starting).await;
    WAIT.eventually("it is started", async || {
        (node.engine.running() == 1).then_some(())
    })
    .await;
    node.engine.set_health(task, Health::Healthy);
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.set_health(task, Health::Unhealthy);
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    let reason = "unhealthy container: its check exited with 1: connection refused";
    assert!(failed.err.contains(reason), "{}", failed.err);
    assert_eq!(node.engine.running(), 0);
    agent.close().await;
}

/// Creates a node with a task that publishes container port 80.
fn node_with_published_port() -> (Node, TaskId) {
    let mut node = Node::new();
    let service = node.fixture.service("web:1", &[]);
    node.fixture.publish(service, 80);
    let network = node.fixture.network(1);
    let task = node.fixture.task(service, &[network]);
    (node, task)
}

#[tokio::test]
async fn task_reports_what_it_waits_for_and_runs_once_listening() {
    let (mut node, task) = node_with_published_port();
    node.engine.listen([8080]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let reason = "waiting for the application to listen on its published port 80";
    WAIT.eventually("the task reports what it is waiting for", async || {
        let report = report_of(&agent, task)?;
        (report.state == TaskState::Starting && report.err == reason).then_some(())
    })
    .await;
    node.engine.listen([80, 8080]);
    let report = wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(report.err, "");
    agent.close().await;
}

#[tokio::test]
async fn ipv6_listening_is_reported() {
    for over_ipv6 in [true, false] {
        let (mut node, task) = node_with_published_port();
        if over_ipv6 {
            node.engine.listen([80])
        } else {
            node.engine.listen_over_ipv4([80])
        }
        let agent = node.start();
        agent.assign(node.fixture.assignment());
        let report = wait_for_state(&agent, task, TaskState::Running).await;
        assert_eq!(report.container.unwrap().takes_ipv6, over_ipv6);
        agent.close().await;
        // The result survives an agent restart.
        let agent = node.start();
        let report = wait_for_state(&agent, task, TaskState::Running).await;
        assert_eq!(report.container.unwrap().takes_ipv6, over_ipv6);
        agent.close().await;
    }
}

#[tokio::test]
async fn task_that_exits_before_listening_is_never_reported_running() {
    let (mut node, task) = node_with_published_port();
    node.engine.end_before_listening(task);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let mut states = Vec::new();
    while states.last() != Some(&TaskState::Failed) {
        states.extend(agent.next_reports().await.iter().map(|report| report.state));
    }
    assert!(!states.contains(&TaskState::Running), "{states:?}");
    agent.close().await;
}

#[tokio::test]
async fn task_that_never_listens_is_eventually_reported_running() {
    let (mut node, task) = node_with_published_port();
    node.engine.listen([]);
    let mut config = node.fixture.config(node.dir.path());
    config.deadlines.listen = Duration::from_millis(100);
    let engine = Arc::new(node.engine.clone());
    let agent = Agent::start(config, engine, Arc::new(node.driver.clone())).unwrap();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
}

/// Creates a node with a task that has the rules of `swarmr deploy`.
fn deployed(main: Value, mut extension: Value) -> (Node, TaskId) {
    let mut node = Node::new();
    extension["Readiness"] = json!({"WaitsForPort": true, "Expose": [8000, 9000]});
    let service = node.fixture.pod(main, extension);
    let network = node.fixture.network(1);
    let task = node.fixture.task(service, &[network]);
    (node, task)
}

fn checked(image: &str) -> Value {
    json!({"Image": image, "Healthcheck": {"Test": ["CMD", "check"]}})
}

async fn wait_until_starting(agent: &Agent, task: TaskId, reason: &str) {
    WAIT.eventually(reason, async || {
        let report = report_of(agent, task)?;
        (report.state == TaskState::Starting && report.err.contains(reason)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_deployed_task_waits_for_one_exposed_port_without_a_limit() {
    let (mut node, task) = deployed(json!({"Image": "web:1"}), json!({}));
    node.engine.listen([80]);
    let mut config = node.fixture.config(node.dir.path());
    config.deadlines.listen = Duration::from_nanos(1);
    let engine = Arc::new(node.engine.clone());
    let agent = Agent::start(config, engine, Arc::new(node.driver.clone())).unwrap();
    agent.assign(node.fixture.assignment());
    wait_until_starting(&agent, task, "listen on its port 8000 or 9000").await;
    node.engine.listen([9000]);
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
}

#[tokio::test]
async fn a_deployed_task_is_checked_before_the_engine_does_so_once_it_has_a_port() {
    let (mut node, task) = deployed(checked("starting-passes-early:1"), json!({}));
    node.engine.listen([]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_until_starting(&agent, task, "health check").await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    let has_checked = || {
        node.engine
            .history()
            .iter()
            .any(|it| it == "exec main check")
    };
    assert!(!has_checked());
    node.engine.listen([5432]);
    wait_for_state(&agent, task, TaskState::Running).await;
    assert!(has_checked());
    agent.close().await;
}

#[tokio::test]
async fn a_task_that_may_recover_is_stopped_only_after_it_has_been_healthy() {
    // With a hook, the task is not plain.
    let with_hook = json!({"Container": {"PreStop": [{"Command": ["true"]}]}});
    for extension in [json!({}), with_hook] {
        let (mut node, task) = deployed(checked("unhealthy:1"), extension);
        node.fixture.tasks[0].may_recover = true;
        let agent = node.start();
        agent.assign(node.fixture.assignment());
        wait_until_starting(&agent, task, "connection refused").await;
        assert_eq!(node.engine.running(), 1);
        node.engine.set_health(task, Health::Healthy);
        wait_for_state(&agent, task, TaskState::Running).await;
        node.engine.set_health(task, Health::Unhealthy);
        wait_for_state(&agent, task, TaskState::Failed).await;
        agent.close().await;
    }
}
