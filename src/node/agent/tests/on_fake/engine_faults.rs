//! Tests with an engine that hangs or is unavailable.

use std::sync::Arc;
use std::time::Duration;

use swarmr_agent::Agent;
use swarmr_runtime::deadlines::Deadlines;
use swarmr_spec::{ContainerSpec, Nanos, TaskId};
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::TaskState;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

#[tokio::test]
async fn cluster_version_is_reported_before_the_engine_responds() {
    let node = Node::new();
    let agent = Agent::start(
        node.fixture.config(node.dir.path()),
        Arc::new(node.engine.clone()),
        Arc::new(node.driver.clone()),
    )
    .unwrap();
    let description = agent.describe();
    assert_eq!(description.engine_version, "");
    assert_eq!(description.level(), ClusterVersion::NEWEST);
}

#[tokio::test]
async fn hung_engine_call_blocks_only_its_task() {
    let mut node = Node::new();
    let hanging: Vec<TaskId> = (0..12)
        .map(|_| {
            let service = node.fixture.service("hang-create:1", &[]);
            node.fixture.task(service, &[])
        })
        .collect();
    let service = node.fixture.service("web:1", &[]);
    let running: Vec<TaskId> = (0..12).map(|_| node.fixture.task(service, &[])).collect();
    let mut config = node.fixture.config(node.dir.path());
    config.concurrent_starts = 2;
    config.deadlines = Deadlines {
        change: Duration::from_millis(200),
        ..Deadlines::default()
    };
    let agent = Agent::start(
        config,
        Arc::new(node.engine.clone()),
        Arc::new(node.driver.clone()),
    )
    .unwrap();
    agent.assign(node.fixture.assignment());
    for task in running {
        wait_for_state(&agent, task, TaskState::Running).await;
    }
    for task in hanging {
        let rejected = wait_for_state(&agent, task, TaskState::Rejected).await;
        assert!(
            rejected.err.contains("create container timed out"),
            "{}",
            rejected.err
        );
    }
    agent.close().await;
}

#[tokio::test]
async fn tasks_survive_an_engine_outage_that_keeps_containers() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let before = wait_for_state(&agent, task, TaskState::Running).await;
    let mut engine = agent.engine();
    node.engine.go_down(true);
    engine.wait_for(|engine| !engine.up).await.unwrap();
    // While the engine is down, the agent still accepts assignments and updates its tables.
    node.fixture.set_serving(task);
    agent.assign(node.fixture.assignment());
    let mut applied = agent.applied();
    applied.wait_for(|stamp| stamp.revision == 2).await.unwrap();
    node.engine.come_back();
    engine.wait_for(|engine| engine.up).await.unwrap();
    let service = node.fixture.service("web:1", &[]);
    let later = node.fixture.task(service, &[]);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, later, TaskState::Running).await;
    assert_eq!(report_of(&agent, task), Some(before));
    agent.close().await;
}

#[tokio::test]
async fn containers_that_die_with_the_engine_fail_on_reconnect() {
    let (mut node, task) = Node::with_task("web:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.go_down(false);
    let mut engine = agent.engine();
    engine.wait_for(|engine| !engine.up).await.unwrap();
    assert_eq!(report_of(&agent, task).unwrap().state, TaskState::Running);
    node.engine.come_back();
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(failed.err, "task: non-zero exit (137)");
    agent.close().await;
}

#[tokio::test]
async fn task_reports_an_absent_engine_and_runs_when_it_appears() {
    let (mut node, task) = Node::with_task("web:1");
    node.engine.go_down(true);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    let waiting = WAIT
        .eventually("the reason is reported", async || {
            report_of(&agent, task).filter(|report| report.err.contains("is not responding"))
        })
        .await;
    assert_eq!(waiting.state, TaskState::Accepted);
    node.engine.come_back();
    wait_for_state(&agent, task, TaskState::Running).await;
    agent.close().await;
}

#[tokio::test(start_paused = true)]
async fn refused_stop_backs_off_and_keeps_its_error() {
    let (mut node, task) = Node::with_task("unkillable:1");
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    let stops = || {
        node.engine
            .history()
            .iter()
            .filter(|it| it.starts_with("stop"))
            .count()
    };
    WAIT.until("the stop is repeated", || stops() >= 2).await;
    let before = stops();
    sleep(Duration::from_secs(60)).await;
    assert!(stops() - before < 40, "{} attempts", stops());
    assert!(
        report_of(&agent, task)
            .unwrap()
            .err
            .contains("permission denied")
    );
    agent.close().await;
}

#[tokio::test(start_paused = true)]
async fn engine_outage_does_not_use_up_the_stop_grace_period() {
    let mut node = Node::new();
    let service = node.fixture.service_of(ContainerSpec {
        image: "stubborn:1".to_owned(),
        stop_grace_period: Some(Nanos::from_secs(10)),
        ..ContainerSpec::default()
    });
    let task = node.fixture.task(service, &[]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.go_down(true);
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    sleep(Duration::from_secs(60)).await;
    node.engine.come_back();
    WAIT.until("the container is signalled", || {
        node.engine
            .history()
            .iter()
            .any(|it| it.starts_with("stop"))
    })
    .await;
    let signalled = Instant::now();
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    assert!(signalled.elapsed() > Duration::from_secs(9));
    agent.close().await;
}
