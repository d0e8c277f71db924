//! Networks that are kept after the node's last task on them.

use swarmr_agent::Agent;
use swarmr_state::assignment::{AssignedNetwork, Assignment};
use swarmr_state::objects::task::TaskState;

use super::Node;
use crate::fixture::{WAIT, wait_for_state};

/// Runs a task, and then takes the task and its network out of the assignment.
async fn with_idle_network(name: &str) -> (Node, Agent, AssignedNetwork) {
    let (mut node, task) = Node::with_task("web:1");
    name.clone_into(&mut node.fixture.networks[0].name);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.fixture.remove_task(task);
    let network = node.fixture.networks.remove(0);
    let assignment = Assignment {
        former_networks: vec![network.id],
        ..node.fixture.assignment()
    };
    let stamp = assignment.stamp;
    agent.assign(assignment);
    WAIT.eventually("the container is removed", async || {
        let is_applied = *agent.applied().borrow() >= stamp;
        (is_applied && node.engine.containers().is_empty()).then_some(())
    })
    .await;
    (node, agent, network)
}

#[tokio::test]
async fn an_idle_network_stays_installed_for_the_next_task() {
    let (mut node, agent, network) = with_idle_network("back").await;
    assert_eq!(node.engine.networks().len(), 1);
    let applied = node.driver.applied().unwrap();
    assert_eq!(applied.overlay.networks.len(), 1);
    assert!(applied.balance.vips.is_empty());

    let id = network.id;
    node.fixture.networks.push(network);
    let service = node.fixture.service("web:2", &[]);
    let task = node.fixture.task(service, &[id]);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.driver.applied().unwrap().overlay.networks.len(), 1);
    agent.close().await;
}

#[tokio::test]
async fn idle_network_is_removed_when_the_cluster_deletes_it() {
    let (mut node, agent, _) = with_idle_network("back").await;
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the network is removed", async || {
        let applied = node.driver.applied()?.overlay.networks;
        (applied.is_empty() && node.engine.networks().is_empty()).then_some(())
    })
    .await;
    agent.close().await;
}

#[tokio::test]
async fn a_network_is_no_drift_while_it_is_idle_or_being_removed() {
    let (mut node, agent, _) = with_idle_network("hang-remove").await;
    assert_eq!(agent.examine(false).await.found, []);

    agent.assign(node.fixture.assignment());
    WAIT.eventually("the overlay is removed", async || {
        let applied = node.driver.applied()?.overlay.networks;
        applied.is_empty().then_some(())
    })
    .await;
    assert_eq!(node.engine.networks().len(), 1);
    assert_eq!(agent.examine(false).await.found, []);
    agent.close().await;
}

#[tokio::test]
async fn a_network_that_cannot_be_removed_is_drift() {
    let (mut node, agent, _) = with_idle_network("in-use").await;
    agent.assign(node.fixture.assignment());
    let found = WAIT
        .eventually("the network is reported", async || {
            agent.examine(false).await.found.pop()
        })
        .await;
    let name = &node.engine.networks()[0];
    assert_eq!(found.what, format!("remove the engine's network {name}"));
    agent.close().await;
}
