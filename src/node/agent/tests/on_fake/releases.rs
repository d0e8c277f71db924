//! Tests of the agent's answers to the leader's queries about a release.

use swarmr_protocol::release::{ReleaseFacts, ReleaseQuery};
use swarmr_state::objects::task::TaskState;

use super::Node;
use crate::fixture::wait_for_state;

#[tokio::test]
async fn an_exit_is_found_before_the_engine_reports_it() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    let exits = || agent.release_facts(ReleaseQuery::Exits(vec![task]));
    assert_eq!(exits().await, ReleaseFacts::Exited(Vec::new()));
    node.engine.exit_unnoticed(task, 1);
    assert_eq!(exits().await, ReleaseFacts::Exited(vec![task]));
    agent.close().await;
}

#[tokio::test]
async fn nothing_is_confirmed_without_the_engine() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.go_down(true);
    let facts = agent.release_facts(ReleaseQuery::Exits(vec![task])).await;
    assert_eq!(facts, ReleaseFacts::Pending);
    agent.close().await;
}
