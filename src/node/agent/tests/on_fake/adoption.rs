//! Tests of how a restarted agent adopts existing containers.

use swarmr_runtime::fake::Delays;
use swarmr_runtime::fake::FakeRuntime;
use swarmr_state::objects::task::TaskState;

use super::Node;
use crate::fixture::{WAIT, wait_for_state};

#[tokio::test]
async fn new_agent_adopts_running_containers_without_a_manager() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let before = wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
    assert_eq!(node.engine.running(), 1);

    // `close` persisted everything, so the new agent gets no assignment.
    let agent = node.start();
    let after = wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(after, before);
    let mut applied = agent.applied();
    applied.wait_for(|stamp| stamp.revision == 1).await.unwrap();
    assert_eq!(node.engine.created(), 1);
    // The agent monitors the adopted container.
    node.engine.exit(task, 7);
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(failed.err, "task: non-zero exit (7)");
    agent.close().await;
}

#[tokio::test]
async fn container_is_adopted_after_local_state_is_lost() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    // Drop the agent without closing it, so that nothing more is written.
    drop(agent);
    node.dir = tempfile::tempdir().unwrap();
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.engine.created(), 1);
    agent.close().await;
}

#[tokio::test]
async fn container_that_died_while_the_agent_was_down_fails_without_restart() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
    node.engine.remove_behind_our_back(task);
    let agent = node.start();
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(failed.err, "the container was removed");
    assert_eq!(node.engine.created(), 1);
    agent.close().await;
}

#[tokio::test]
async fn orphaned_containers_are_removed() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
    // The node returns to an assignment without the task.
    node.dir = tempfile::tempdir().unwrap();
    node.fixture.remove_task(task);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the orphan is removed", async || {
        node.engine.containers().is_empty().then_some(())
    })
    .await;
    agent.close().await;
}

#[tokio::test]
async fn unknown_container_is_kept_until_a_fresh_assignment_arrives() {
    let (mut node, first) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, first, TaskState::Running).await;
    agent.close().await;
    let old_disk = tempfile::tempdir().unwrap();
    copy(
        &node.dir.path().join("agent"),
        &old_disk.path().join("agent"),
    );

    // Start a second task, then crash before its assignment is persisted.
    let service = node.fixture.service("web:1", &[]);
    let second = node.fixture.task(service, &[]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, second, TaskState::Running).await;
    drop(agent);
    node.dir = old_disk;

    let agent = node.start();
    // The agent adopts and monitors its known tasks, and leaves the other container alone.
    wait_for_state(&agent, first, TaskState::Running).await;
    node.engine.exit(first, 7);
    wait_for_state(&agent, first, TaskState::Failed).await;
    assert_eq!(node.engine.containers().len(), 2);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, second, TaskState::Running).await;
    assert_eq!(node.engine.created(), 2);
    // After an assignment from a manager, containers that it does not list are removed.
    node.fixture.remove_task(second);
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the second container is removed", async || {
        (node.engine.containers().len() == 1).then_some(())
    })
    .await;
    agent.close().await;
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

#[tokio::test]
async fn an_engine_kept_in_a_file_survives_the_process() {
    let (mut node, task) = Node::with_task("web:1");
    let file = node.dir.path().join("engine.json");
    let open = || FakeRuntime::open(file.clone(), Delays::default()).unwrap();
    node.engine = open();
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    drop(agent);
    node.engine = open();
    assert_eq!(node.engine.running(), 1);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.engine.created(), 1);
    agent.close().await;
}
