//! Tests of the agent on the fake engine.

mod adoption;
mod disruptions;
mod engine_faults;
mod idle_networks;
mod idle_tasks;
mod init_containers;
mod pods;
mod readiness;
mod releases;
mod restarts;
mod routes;
mod volumes;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_agent::{Agent, AssignOutcome, FakeNetworkDriver, remove_everything};
use swarmr_runtime::Runtime as _;
use swarmr_runtime::fake::FakeRuntime;
use swarmr_spec::TaskId;
use swarmr_state::assignment::{DesiredPhase, Stamp};
use swarmr_state::objects::task::TaskState;

use crate::fixture::{Fixture, WAIT, report_of, wait_for_state};

struct Node {
    fixture: Fixture,
    engine: FakeRuntime,
    driver: FakeNetworkDriver,
    dir: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        Self {
            fixture: Fixture::new(),
            engine: FakeRuntime::default(),
            driver: FakeNetworkDriver::default(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn start(&self) -> Agent {
        self.fixture
            .start(self.dir.path(), self.engine.clone(), &self.driver)
    }

    /// Creates a node with one service, one task and one network.
    fn with_task(image: &str) -> (Self, TaskId) {
        let mut node = Self::new();
        let network = node.fixture.network(1);
        let service = node.fixture.service(image, &[]);
        let task = node.fixture.task(service, &[network]);
        (node, task)
    }
}

#[tokio::test]
async fn a_task_is_created_on_its_networks_and_runs() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    assert_eq!(
        agent.assign(node.fixture.assignment()),
        AssignOutcome::Newest
    );
    let report = wait_for_state(&agent, task, TaskState::Running).await;
    let container = report.container.unwrap();
    let containers = node.engine.containers();
    assert_eq!(containers.len(), 1);
    assert_eq!(containers[0].id, container.id.to_string());
    assert_eq!(containers[0].pid, container.pid);
    assert_eq!(containers[0].name, format!("s0.1.{task}"));
    assert_eq!(
        containers[0].addresses.values().collect::<Vec<_>>(),
        ["10.91.1.10".parse::<Ipv4Addr>().unwrap()]
            .iter()
            .collect::<Vec<_>>()
    );
    let label = |name: &str| containers[0].labels.get(name).cloned();
    assert_eq!(label("com.docker.swarm.task.id"), Some(task.to_string()));
    assert_eq!(
        label("io.swarmr.cluster"),
        Some(node.fixture.cluster.to_string())
    );
    assert_eq!(agent.describe().hostname, "h1");
    agent.close().await;
}

#[tokio::test]
async fn process_usage_is_not_fabricated() {
    let me = std::process::id();
    let (mut node, task) = Node::with_task(&format!("process-{me}:1"));
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let report = wait_for_state(&agent, task, TaskState::Running).await;
    let container = report.container.unwrap();
    assert_eq!(container.pid, i64::from(me));
    // Counters come from a container's cgroups, and this process is in none of them.
    let counted = node.engine.counters(&[container]).await;
    assert!(matches!(counted[..], [None]), "{counted:?}");
    agent.close().await;
}

#[tokio::test]
async fn states_are_reported_or_superseded_in_order() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let mut states = Vec::new();
    while states.last() != Some(&TaskState::Running) {
        for report in agent.next_reports().await {
            assert_eq!(report.task, task);
            states.push(report.state);
        }
    }
    assert!(states.is_sorted(), "{states:?}");
    agent.close().await;
}

#[tokio::test]
async fn data_path_is_applied_before_a_task_is_reported_running() {
    let (mut node, task) = Node::with_task("web:1");
    node.driver.set_failing(true);
    let agent = node.start();
    let assignment = node.fixture.assignment();
    agent.assign(assignment.clone());
    let waiting = WAIT
        .eventually("the reason is reported", async || {
            report_of(&agent, task).filter(|report| report.err.contains("simulated failure"))
        })
        .await;
    assert_eq!(waiting.state, TaskState::Ready);
    assert_eq!(node.engine.running(), 0);
    assert_eq!(*agent.applied().borrow(), Stamp::default());
    node.driver.set_failing(false);
    let running = wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(running.err, "");
    assert_eq!(*agent.applied().borrow(), assignment.stamp);
    agent.close().await;
}

/// Simulates a node that was disconnected while its task was replaced, and receives the drain and
/// the stop at once.
#[tokio::test]
async fn task_stops_only_after_local_traffic_is_withdrawn() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.driver.set_busy(true);
    let before = node.driver.applies();
    node.fixture.want(task, DesiredPhase::Stopped);
    // Add a network, so that the tables have to be rewritten.
    node.fixture.network(2);
    agent.assign(node.fixture.assignment());
    // Without the wait for the tables, the task would stop within this time.
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(node.engine.running(), 1);
    node.driver.set_busy(false);
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    assert!(node.driver.applies() > before);
    agent.close().await;
}

#[tokio::test]
async fn an_older_assignment_and_another_nodes_are_ignored() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    let older = node.fixture.assignment();
    node.fixture.want(task, DesiredPhase::Ready);
    let newer = node.fixture.assignment();
    assert_eq!(agent.assign(newer.clone()), AssignOutcome::Newest);
    assert_eq!(agent.assign(older), AssignOutcome::Stale);
    assert_eq!(agent.assign(newer), AssignOutcome::Stale);
    assert_eq!(
        agent.assign(Fixture::new().assignment()),
        AssignOutcome::NotOurs
    );
    wait_for_state(&agent, task, TaskState::Ready).await;
    assert_eq!(node.engine.running(), 0);
    agent.close().await;
}

#[tokio::test]
async fn prepared_task_starts_when_desired_running() {
    let (mut node, task) = Node::with_task("web:1");
    node.fixture.want(task, DesiredPhase::Ready);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Ready).await;
    node.fixture.want(task, DesiredPhase::Running);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.engine.created(), 1);
    agent.close().await;
}

#[tokio::test]
async fn stopped_task_keeps_its_container_until_unassigned() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.fixture.want(task, DesiredPhase::Draining);
    agent.assign(node.fixture.assignment());
    let mut applied = agent.applied();
    applied.wait_for(|stamp| stamp.revision == 2).await.unwrap();
    assert_eq!(node.engine.running(), 1);
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    assert_eq!(node.engine.containers().len(), 1);
    node.fixture.remove_task(task);
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the container is removed", async || {
        node.engine.containers().is_empty().then_some(())
    })
    .await;
    WAIT.eventually("the task is no longer reported", async || {
        agent.full_report().is_empty().then_some(())
    })
    .await;
    agent.close().await;
}

#[tokio::test]
async fn removed_task_reports_shutdown_and_loses_its_container() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.fixture.want(task, DesiredPhase::Removed);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    WAIT.eventually("the container is removed", async || {
        node.engine.containers().is_empty().then_some(())
    })
    .await;
    agent.close().await;
}

#[tokio::test]
async fn a_network_that_leaves_the_assignment_is_removed_after_its_last_container() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.engine.networks().len(), 1);
    node.fixture.remove_task(task);
    node.fixture.networks.clear();
    agent.assign(node.fixture.assignment());
    WAIT.eventually("the network is removed", async || {
        node.engine.networks().is_empty().then_some(())
    })
    .await;
    assert!(node.driver.applied().unwrap().overlay.networks.is_empty());
    agent.close().await;
}

#[tokio::test]
async fn immediate_exit_fails_and_missing_image_rejects_the_task() {
    let mut node = Node::new();
    let states = [
        ("broken:1", TaskState::Failed, "task: non-zero exit (1)"),
        ("once:1", TaskState::Complete, ""),
        (
            "missing:1",
            TaskState::Rejected,
            "cannot pull image: registry docker.io: manifest for missing:1 not found",
        ),
        (
            "unstartable:1",
            TaskState::Failed,
            "executable file not found",
        ),
    ];
    let tasks: Vec<TaskId> = states
        .iter()
        .map(|(image, _, _)| {
            let service = node.fixture.service(image, &[]);
            node.fixture.task(service, &[])
        })
        .collect();
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    for (task, (image, state, err)) in tasks.into_iter().zip(states) {
        let report = wait_for_state(&agent, task, state).await;
        assert!(report.err.contains(err), "{image}: {}", report.err);
    }
    agent.close().await;
}

#[tokio::test]
async fn invalid_container_spec_is_rejected_with_the_reason() {
    let mut node = Node::new();
    let service = node.fixture.service_of(swarmr_spec::ContainerSpec {
        image: "web:1".to_owned(),
        env: vec!["SLOT={{.Task.Nope}}".to_owned()],
        ..Default::default()
    });
    let task = node.fixture.task(service, &[]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let rejected = wait_for_state(&agent, task, TaskState::Rejected).await;
    assert!(rejected.err.contains(".Task.Nope"), "{}", rejected.err);
    agent.close().await;
}

#[tokio::test]
async fn dead_container_leaves_local_load_balancing_before_managers_know() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.fixture.set_serving(task);
    agent.assign(node.fixture.assignment());
    let backends = || {
        node.driver.applied().unwrap().balance.vips[0]
            .backends
            .clone()
    };
    let address: Ipv4Addr = "10.91.1.10".parse().unwrap();
    WAIT.eventually("it is a load balancer backend", async || {
        (backends() == [address]).then_some(())
    })
    .await;
    node.engine.exit(task, 1);
    WAIT.eventually("it is not a load balancer backend", async || {
        backends().is_empty().then_some(())
    })
    .await;
    // The task keeps its address, but its existing connections are cut.
    let held = node.driver.applied().unwrap().balance.held;
    assert!(!held.contains(address));
    agent.close().await;
}

#[tokio::test]
async fn local_subnet_conflict_blocks_the_task_with_the_reason() {
    let (mut node, task) = Node::with_task("web:1");
    node.engine.occupy("10.91.0.0/16".parse().unwrap());
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let waiting = WAIT
        .eventually("the reason is reported", async || {
            report_of(&agent, task).filter(|report| report.err.contains("overlaps 10.91.0.0/16"))
        })
        .await;
    assert_eq!(waiting.state, TaskState::Preparing);
    // No container is created while its network is missing.
    assert_eq!(node.engine.created(), 0);
    agent.close().await;
}

#[tokio::test]
async fn a_node_that_leaves_keeps_nothing_of_the_cluster() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
    remove_everything(
        Arc::new(node.engine.clone()),
        &node.driver,
        node.fixture.cluster,
    )
    .await
    .unwrap();
    assert!(node.engine.containers().is_empty());
    assert!(node.engine.networks().is_empty());
    assert_eq!(
        node.driver.applied(),
        Some(swarmr_agent::network_driver::NetworkWants::default())
    );
}

#[tokio::test]
async fn hundreds_of_tasks_start_and_are_removed() {
    let mut node = Node::new();
    let service = node.fixture.service("web:1", &[]);
    let tasks: Vec<TaskId> = (0..200).map(|_| node.fixture.task(service, &[])).collect();
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    WAIT.eventually("all run", async || {
        let reports = agent.full_report();
        let running = reports
            .iter()
            .filter(|report| report.state == TaskState::Running)
            .count();
        (running == tasks.len()).then_some(())
    })
    .await;
    assert_eq!(node.engine.created(), 200);
    for task in tasks {
        node.fixture.remove_task(task);
    }
    agent.assign(node.fixture.assignment());
    WAIT.eventually("all are gone", async || {
        (node.engine.containers().is_empty() && agent.full_report().is_empty()).then_some(())
    })
    .await;
    agent.close().await;
}
