//! Containers that are frozen or disconnected from outside.

use std::time::Duration;

use swarmr_agent::Agent;
use swarmr_runtime::Runtime as _;
use swarmr_spec::TaskId;
use swarmr_state::objects::task::TaskState;

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

async fn running() -> (Node, Agent, TaskId, String) {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let report = wait_for_state(&agent, task, TaskState::Running).await;
    (node, agent, task, report.container.unwrap().id.to_string())
}

async fn wait_for_balancing(agent: &Agent, task: TaskId, is_backend: bool) {
    let is_as_expected = || agent.dead().contains(&task) != is_backend;
    WAIT.until("load balancing follows", is_as_expected).await;
}

#[tokio::test]
async fn a_paused_container_leaves_load_balancing_until_it_is_unpaused() {
    let (node, agent, task, container) = running().await;
    for paused in [true, false] {
        node.engine.set_paused(&container, paused).await.unwrap();
        wait_for_balancing(&agent, task, !paused).await;
        let shows_reason = || report_of(&agent, task).unwrap().err.contains("paused") == paused;
        WAIT.until("the task's error follows", shows_reason).await;
    }
    assert_eq!(node.engine.history(), ["start main"]);
    agent.close().await;
}

#[tokio::test]
async fn a_container_that_stays_paused_is_reported_and_then_resumed() {
    let (node, agent, task, container) = running().await;
    node.engine.set_paused(&container, true).await.unwrap();
    tokio::time::pause();
    let faults = || agent.describe().condition.network_faults;
    WAIT.until("the node reports it", || !faults().is_empty())
        .await;
    assert_eq!(node.engine.paused(), 1);
    WAIT.until("it is resumed", || node.engine.paused() == 0)
        .await;
    WAIT.until("the report ends", || faults().is_empty()).await;
    assert!(agent.dead().is_empty());
    assert_eq!(report_of(&agent, task).unwrap().state, TaskState::Running);
}

#[tokio::test]
async fn a_disconnected_task_fails() {
    let (node, agent, task, _) = running().await;
    node.engine.disconnect(task);
    tokio::time::pause();
    wait_for_balancing(&agent, task, false).await;
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert!(failed.err.contains("disconnected"), "{}", failed.err);
}

#[tokio::test]
async fn a_task_that_is_paused_because_it_is_idle_stays_a_backend() {
    let (node, agent, _) = super::idle_tasks::paused_plain().await;
    tokio::time::pause();
    for _ in 0..60 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(agent.dead().is_empty());
        assert_eq!(node.engine.paused(), 1);
    }
}
