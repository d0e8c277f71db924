//! Tests of termination messages, replaced sandboxes and ephemeral containers.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::EphemeralContainer;
use swarmr_spec::kubernetes::{Workload, WorkloadKind};
use swarmr_spec::policy::RestartCondition;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::task::ContainerPhase;

use super::kubernetes::workload;
use super::storage::{main_spec, source, start};
use super::*;

fn workload_mut(spec: &mut ServiceSpec) -> &mut Workload {
    spec.swarmr.as_mut().unwrap().kubernetes.as_mut().unwrap()
}

fn with_template(node: &mut Node, container: &Value) -> Assignment {
    let mut assignment = node.fixture.assignment();
    let template = json!({"spec": {"containers": [container]}}).to_string();
    workload_mut(Arc::make_mut(&mut assignment.specs[0].spec)).template = template.into();
    assignment
}

fn as_bare_pod(node: &mut Node, condition: RestartCondition) -> Assignment {
    let mut assignment = node.fixture.assignment();
    let spec = Arc::make_mut(&mut assignment.specs[0].spec);
    workload_mut(spec).kind = WorkloadKind::Pod;
    let policy = spec.task_template.restart_policy.get_or_insert_default();
    policy.condition = Some(condition);
    let restart = spec.swarmr.as_mut().unwrap().restart.as_mut().unwrap();
    restart.in_place = condition != RestartCondition::None;
    assignment
}

fn add_ephemeral(node: &mut Node, name: &str, image: &str, target: &str) {
    let pod = Arc::make_mut(node.fixture.tasks[0].pod.as_mut().unwrap());
    pod.ephemeral_containers.push(EphemeralContainer {
        container: serde_json::from_value(container(name, "peer", image, json!({}))).unwrap(),
        target: target.to_owned(),
        ..EphemeralContainer::default()
    });
}

async fn ephemeral(
    agent: &Agent,
    task: TaskId,
    predicate: impl Fn(&ContainerReport) -> bool,
) -> TaskDetail {
    detail(agent, task, |it| {
        it.ephemeral_containers.last().is_some_and(&predicate)
    })
    .await
}

fn is_running(container: &ContainerReport) -> bool {
    container.phase == ContainerPhase::Running
}

async fn previous_message(agent: &Agent, task: TaskId) -> String {
    let found = detail(agent, task, |it| member(it, "main").previous.is_some()).await;
    member(&found, "main").previous.clone().unwrap().message
}

#[tokio::test]
async fn the_end_of_the_termination_log_is_reported_and_the_next_container_gets_an_empty_one() {
    let (mut node, task) = workload(json!({"Image": "web:1"}), json!({}));
    let dir = tempfile::tempdir().unwrap();
    let agent = start(&node, dir.path());
    agent.assign(with_template(
        &mut node,
        &json!({"name": "main", "terminationMessagePath": "/tmp/why"}),
    ));
    let file = source(&main_spec(&node, &agent, task, 0).await, "/tmp/why");
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o666);
    fs::write(&file, "x".repeat(5_000) + "42 rows").unwrap();
    node.engine.exit_container(task, "main", 0);
    let message = previous_message(&agent, task).await;
    assert_eq!(message.len(), 4096);
    assert!(message.ends_with("42 rows"));
    let next = source(&main_spec(&node, &agent, task, 1).await, "/tmp/why");
    assert_eq!(fs::read(next).unwrap(), b"");
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn the_log_is_the_termination_message_only_by_policy_and_after_a_failure() {
    for (policy, code, expected) in [
        ("FallbackToLogsOnError", 1, "output of chatty:1\n"),
        ("FallbackToLogsOnError", 0, ""),
        ("File", 1, ""),
    ] {
        let (mut node, task) = workload(json!({"Image": "chatty:1"}), json!({}));
        let agent = node.start();
        agent.assign(with_template(
            &mut node,
            &json!({"name": "main", "terminationMessagePolicy": policy}),
        ));
        wait_for_state(&agent, task, TaskState::Running).await;
        node.engine.exit_container(task, "main", code);
        assert_eq!(previous_message(&agent, task).await, expected);
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn a_bare_pod_starts_over_in_a_new_sandbox_after_a_restart_of_the_engine_or_the_host() {
    for is_reboot in [false, true] {
        let containers = [
            container("side", "sidecar", "side:1", json!({})),
            container("setup", "init", "once:1", json!({})),
        ];
        let (mut node, task) =
            workload(json!({"Image": "web:1"}), json!({"Containers": containers}));
        let mut agent = node.start();
        agent.assign(as_bare_pod(&mut node, RestartCondition::Any));
        wait_for_state(&agent, task, TaskState::Running).await;
        let first_sandbox = sandbox(&node).id;
        if is_reboot {
            agent.close().await;
            node.engine.go_down(false);
            agent = node.start();
        } else {
            node.engine.shut_down();
            let is_dead = async || agent.dead().contains(&task).then_some(());
            WAIT.eventually("the pod is out of load balancing", is_dead)
                .await;
        }
        node.engine.come_back();
        agent.assign(as_bare_pod(&mut node, RestartCondition::Any));
        let has_restarted =
            |it: &TaskDetail| it.ready && it.containers.iter().all(|it| it.restarts == 1);
        detail(&agent, task, has_restarted).await;
        let starts = ["start sandbox", "start side", "start setup", "start main"];
        assert_eq!(node.engine.history(), [starts, starts].concat());
        assert_ne!(sandbox(&node).id, first_sandbox);
        assert!(agent.dead().is_empty());
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn a_new_sandbox_restarts_only_the_unfinished_containers_of_an_on_failure_pod() {
    let containers = [container("done", "peer", "forever:1", json!({}))];
    let (mut node, task) = workload(
        json!({"Image": "forever:1"}),
        json!({"Containers": containers}),
    );
    let agent = node.start();
    agent.assign(as_bare_pod(&mut node, RestartCondition::OnFailure));
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.exit_container(task, "done", 0);
    detail(&agent, task, |it| member(it, "done").exit_code == Some(0)).await;
    node.engine.exit_container(task, "sandbox", 137);
    let has_restarted = |it: &ContainerReport| it.restarts == 1 && is_running(it);
    let after = detail(&agent, task, |it| has_restarted(member(it, "main"))).await;
    assert_eq!(member(&after, "done").restarts, 0);
    assert_eq!(
        node.engine.history()[3..],
        ["stop main", "start sandbox", "start main"]
    );
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_disconnected_bare_pod_gets_a_new_sandbox() {
    let (mut node, task) = workload(json!({"Image": "web:1"}), json!({}));
    let agent = node.start();
    agent.assign(as_bare_pod(&mut node, RestartCondition::Any));
    wait_for_state(&agent, task, TaskState::Running).await;
    let first_sandbox = sandbox(&node).id;
    node.engine.disconnect(task);
    tokio::time::pause();
    detail(&agent, task, |it| {
        it.ready && member(it, "main").restarts == 1
    })
    .await;
    assert_ne!(sandbox(&node).id, first_sandbox);
    WAIT.until("it is a backend again", || agent.dead().is_empty())
        .await;
}

#[tokio::test]
async fn a_bare_pod_that_never_restarts_fails_with_its_sandbox() {
    let (mut node, task) = workload(json!({"Image": "forever:1"}), json!({}));
    let agent = node.start();
    agent.assign(as_bare_pod(&mut node, RestartCondition::None));
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.go_down(false);
    node.engine.come_back();
    wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(node.engine.history(), ["start sandbox", "start main"]);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn an_ephemeral_container_is_adopted_and_never_restarted() {
    let (mut node, task) = workload(json!({"Image": "web:1"}), json!({}));
    let mut agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    add_ephemeral(&mut node, "debug", "tools:1", "main");
    agent.assign(node.fixture.assignment());
    ephemeral(&agent, task, is_running).await;
    for loses_files in [false, true] {
        agent.close().await;
        if loses_files {
            node.dir = tempfile::tempdir().unwrap();
        }
        agent = started(&mut node);
        ephemeral(&agent, task, is_running).await;
    }
    node.engine.exit_container(task, "debug", 3);
    let after = ephemeral(&agent, task, |it| it.phase == ContainerPhase::Exited).await;
    assert!(after.ready && after.containers.len() == 1, "{after:?}");
    assert_eq!(after.ephemeral_containers[0].exit_code, Some(3));
    assert_eq!(
        node.engine.history(),
        ["start sandbox", "start main", "start debug"]
    );
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn an_ephemeral_container_runs_during_an_init_container_and_stops_with_the_pod() {
    let containers = [container("setup", "init", "forever:1", json!({}))];
    let (mut node, task) = workload(json!({"Image": "web:1"}), json!({"Containers": containers}));
    add_ephemeral(&mut node, "debug", "tools:1", "");
    let agent = started(&mut node);
    ephemeral(&agent, task, is_running).await;
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    assert_eq!(node.engine.running(), 0);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn the_pull_of_an_ephemeral_container_delays_no_restart() {
    let (mut node, task) = workload(json!({"Image": "web:1"}), json!({}));
    let agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    add_ephemeral(&mut node, "slow", "pulls-for-3600:1", "");
    add_ephemeral(&mut node, "typo", "missing:1", "");
    agent.assign(node.fixture.assignment());
    ephemeral(&agent, task, |it| it.code == "ErrImagePull").await;
    node.engine.exit_container(task, "main", 1);
    detail(&agent, task, |it| {
        it.ready && member(it, "main").restarts == 1
    })
    .await;
    remove(&mut node, agent, task).await;
}
