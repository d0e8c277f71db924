//! Tests of pausing a service's last task while it is idle.

use serde_json::{Value, json};
use swarmr_agent::Agent;
use swarmr_runtime::Runtime as _;
use swarmr_spec::TaskId;
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::command::TaskReport;
use swarmr_state::objects::task::{PAUSED, TaskState};

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

/// Runs a task with these settings until it is paused.
async fn paused(main: Value, mut extension: Value) -> (Node, Agent, TaskId) {
    extension["Autoscale"] = json!({"Min": 0, "Max": 1, "Idle": "pause", "ScaleDownAfter": 0});
    let mut node = Node::new();
    let network = node.fixture.network(1);
    let service = node.fixture.pod(main, extension);
    let task = node.fixture.task(service, &[network]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    message(&agent, task, PAUSED).await;
    (node, agent, task)
}

pub(super) async fn paused_plain() -> (Node, Agent, TaskId) {
    paused(json!({"Image": "web:1"}), json!({})).await
}

async fn message(agent: &Agent, task: TaskId, message: &str) -> TaskReport {
    let poll = async || report_of(agent, task).filter(|it| it.message == message);
    WAIT.eventually(&format!("the task is {message}"), poll)
        .await
}

/// Takes the permission to pause away, as scaling up does.
fn scale_up(node: &mut Node, agent: &Agent) {
    let mut assignment = node.fixture.assignment();
    assignment.specs[0].pause_policy = None;
    agent.assign(assignment);
}

#[tokio::test]
async fn a_paused_pod_is_not_probed_and_stays_ready() {
    let probe = json!({"Command": ["probe"], "Period": 50_000_000, "FailureThreshold": 1});
    let sidecar = json!({"Name": "log", "Role": "sidecar", "ContainerSpec": {"Image": "log:1"}});
    let extension = json!({"Containers": [sidecar], "Container": {"ReadinessProbe": probe}});
    let main = json!({"Image": "web:1", "Healthcheck": {"Test": ["CMD", "true"]}});
    let (node, agent, task) = paused(main, extension).await;
    let is_ready = |report: TaskReport| report.container.unwrap().detail.unwrap().ready;
    assert_eq!(node.engine.paused(), 2, "all but the sandbox");
    assert!(is_ready(report_of(&agent, task).unwrap()));

    let calls = node.engine.history().len();
    node.engine.connect_client();
    let is_probed = async || (node.engine.history().len() > calls).then_some(());
    WAIT.eventually("the probes continue", is_probed).await;
    message(&agent, task, PAUSED).await;

    // A real engine resets the health status like this. The task is paused again only if it is ready.
    let before = report_of(&agent, task).unwrap().sequence();
    node.engine.reset_health(task, "main");
    let is_paused_again = async || {
        report_of(&agent, task).filter(|it| it.message == PAUSED && it.sequence() > before)
    };
    let report = WAIT.eventually("it is paused again", is_paused_again).await;
    assert!(is_ready(report));
    assert_eq!(node.engine.created(), 3);
}

#[tokio::test]
async fn a_paused_task_is_resumed_before_it_stops() {
    let hook = json!({"Container": {"PreStop": [{"Command": ["pre"]}]}});
    let (mut node, agent, task) = paused(json!({"Image": "web:1"}), hook).await;
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    let calls = ["start main", "exec main pre", "stop main"];
    assert_eq!(node.engine.history(), calls);
}

#[tokio::test]
async fn a_paused_task_is_resumed_when_its_service_scales_up() {
    let (mut node, agent, task) = paused_plain().await;
    scale_up(&mut node, &agent);
    message(&agent, task, "started").await;
    assert_eq!(node.engine.paused(), 0);
}

#[tokio::test]
async fn a_paused_task_is_resumed_for_a_command() {
    let (node, agent, _) = paused_plain().await;
    agent
        .wake_for_command(&node.engine.containers()[0].id)
        .await;
    assert_eq!(node.engine.paused(), 0);
}

#[tokio::test]
async fn a_paused_task_that_is_killed_has_failed() {
    let (node, agent, task) = paused_plain().await;
    node.engine.exit(task, 137);
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(failed.err, "task: non-zero exit (137)");
}

#[tokio::test]
async fn no_task_stays_paused_across_a_restart_of_the_agent() {
    let (mut node, agent, task) = paused_plain().await;
    agent.close().await;
    assert_eq!(node.engine.paused(), 0);
    drop(agent);

    // This is what a killed agent leaves behind.
    let container = node.engine.containers().remove(0).id;
    node.engine.set_paused(&container, true).await.unwrap();
    let agent = node.start();
    scale_up(&mut node, &agent);
    message(&agent, task, "started").await;
    assert_eq!((node.engine.paused(), node.engine.created()), (0, 1));
}
