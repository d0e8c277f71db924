//! Tests of tasks with several containers, and of restarts in place.

mod kubernetes;
mod lifecycle;
mod probes;
mod storage;

use serde_json::{Value, json};
use swarmr_agent::Agent;
use swarmr_runtime::{ContainerView, Health, Phase, Runtime as _};
use swarmr_spec::TaskId;
use swarmr_spec::container::{LABEL_CONTAINER, LABEL_SANDBOX};
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::{ContainerReport, TaskDetail, TaskState};

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

fn container(name: &str, role: &str, image: &str, options: Value) -> Value {
    json!({"Name": name, "Role": role, "ContainerSpec": {"Image": image}, "Options": options})
}

fn hooks(name: &str) -> Value {
    let hook = |when| json!([{"Command": [when, name]}]);
    json!({"PostStart": hook("post"), "PreStop": hook("pre")})
}

fn with_pod(main: Value, extension: Value) -> (Node, TaskId) {
    let mut node = Node::new();
    let network = node.fixture.network(1);
    let service = node.fixture.pod(main, extension);
    let task = node.fixture.task(service, &[network]);
    (node, task)
}

fn started(node: &mut Node) -> Agent {
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    agent
}

fn detail_of(agent: &Agent, task: TaskId) -> Option<TaskDetail> {
    Some(*report_of(agent, task)?.container?.detail?)
}

async fn detail(
    agent: &Agent,
    task: TaskId,
    predicate: impl Fn(&TaskDetail) -> bool,
) -> TaskDetail {
    let poll = async || detail_of(agent, task).filter(&predicate);
    WAIT.eventually("the task has the expected detail", poll)
        .await
}

fn member<'a>(detail: &'a TaskDetail, name: &str) -> &'a ContainerReport {
    detail.containers.iter().find(|it| it.name == name).unwrap()
}

fn sandbox(node: &Node) -> ContainerView {
    let mut containers = node.engine.containers().into_iter();
    let found = containers.find(|it| it.labels.contains_key(LABEL_SANDBOX));
    found.unwrap()
}

async fn remove(node: &mut Node, agent: Agent, task: TaskId) {
    node.fixture.remove_task(task);
    agent.assign(node.fixture.assignment());
    WAIT.eventually("nothing is left", async || {
        (node.engine.containers().is_empty() && agent.full_report().is_empty()).then_some(())
    })
    .await;
    agent.close().await;
}

fn ordered() -> (Node, TaskId) {
    let containers = [
        container("first", "sidecar", "proxy:1", hooks("first")),
        container("setup", "init", "once:1", json!({})),
        container("second", "sidecar", "log:1", json!({})),
    ];
    with_pod(
        json!({"Image": "web:1", "Hostname": "box", "Hosts": ["10.0.0.1 db"]}),
        json!({"Containers": containers, "Container": {"PreStop": [{"Command": ["pre"]}]}}),
    )
}

const STARTS: [&str; 6] = [
    "start sandbox",
    "start first",
    "exec first post first",
    "start setup",
    "start second",
    "start main",
];

#[tokio::test]
async fn containers_start_and_stop_in_order_around_their_sandbox() {
    let (mut node, task) = ordered();
    let agent = started(&mut node);
    let running = wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.engine.history(), STARTS);
    let status = running.container.unwrap();
    let seen = status.detail.unwrap();
    assert!(seen.ready && member(&seen, "main").id == status.id);
    assert_eq!(member(&seen, "setup").exit_code, Some(0));
    for view in node.engine.containers() {
        let is_sandbox = !view.labels.contains_key(LABEL_CONTAINER);
        let hostname = node.engine.spec_of(&view.id).unwrap().hostname;
        assert_eq!(
            (hostname == "box", view.addresses.len() == 1),
            (is_sandbox, is_sandbox)
        );
        assert!(view.name.split('.').any(|part| part == task.to_string()));
    }
    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    let stops = [
        "exec main pre",
        "stop main",
        "stop second",
        "exec first pre first",
        "stop first",
        "stop sandbox",
    ];
    assert_eq!(node.engine.history()[STARTS.len()..], stops);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_restarted_agent_repeats_nothing_and_never_reports_a_ready_task_as_unready() {
    let (mut node, task) = ordered();
    let mut agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    for loses_files in [false, true] {
        let before = detail_of(&agent, task).unwrap();
        agent.close().await;
        if loses_files {
            node.dir = tempfile::tempdir().unwrap();
        }
        agent = started(&mut node);
        let mut is_adopted = false;
        while !is_adopted {
            for report in agent.next_reports().await {
                let Some(now) = report.container.and_then(|it| it.detail) else {
                    continue;
                };
                assert!(now.ready && now.sequence > before.sequence, "{now:?}");
                is_adopted = report.state == TaskState::Running;
            }
        }
        assert_eq!(node.engine.history(), STARTS);
    }
    agent.close().await;
    // Without an assignment, it is removed as an orphan.
    node.fixture.remove_task(task);
    node.dir = tempfile::tempdir().unwrap();
    let agent = started(&mut node);
    remove(&mut node, agent, task).await;
    assert_eq!(node.engine.history().last().unwrap(), "stop sandbox");
}

#[tokio::test]
async fn a_container_restarts_in_place_and_only_its_last_predecessor_is_kept() {
    let extension = json!({"Restart": {"InPlace": true}, "Container": hooks("main")});
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), extension);
    let mut agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    let first_sandbox = sandbox(&node);
    for restarts in 1..=3 {
        let before = detail_of(&agent, task).unwrap();
        if restarts == 3 {
            agent.close().await;
            node.dir = tempfile::tempdir().unwrap();
        }
        node.engine.exit_container(task, "main", 7);
        if restarts == 3 {
            agent = started(&mut node);
        }
        let has_restarted = |it: &TaskDetail| it.ready && member(it, "main").restarts == restarts;
        let after = detail(&agent, task, has_restarted).await;
        let previous = member(&after, "main").previous.clone().unwrap();
        assert_eq!(
            (&previous.id, previous.exit_code),
            (&member(&before, "main").id, 7)
        );
        assert_eq!(
            (node.engine.containers().len(), node.engine.running()),
            (3, 2)
        );
        assert!(agent.dead().is_empty());
    }
    assert_eq!(sandbox(&node), first_sandbox);
    let history = node.engine.history();
    assert_eq!(history.iter().filter(|it| it.contains("post")).count(), 4);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_sidecar_restarts_but_a_failed_peer_ends_the_task() {
    let containers = [
        container("side", "sidecar", "side:1", json!({})),
        container("peer", "peer", "peer:1", json!({})),
    ];
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), json!({"Containers": containers}));
    let agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.exit_container(task, "side", 0);
    detail(&agent, task, |it| {
        it.ready && member(it, "side").restarts == 1
    })
    .await;
    node.engine.exit_container(task, "peer", 3);
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(failed.err, "container peer: task: non-zero exit (3)");
    assert_eq!(node.engine.running(), 0);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn task_state_follows_container_exits_and_none_keeps_running() {
    use TaskState::{Complete, Failed, Rejected};
    for (main, init, state, err) in [
        ("once:1", "once:1", Complete, ""),
        (
            "web:1",
            "broken:1",
            Failed,
            "init container setup: task: non-zero exit (1)",
        ),
        (
            "unstartable:1",
            "once:1",
            Failed,
            "OCI runtime create failed",
        ),
        ("missing:1", "once:1", Rejected, "cannot pull image"),
    ] {
        let containers = [
            container("side", "sidecar", "side:1", json!({})),
            container("setup", "init", init, json!({})),
        ];
        let (mut node, task) = with_pod(json!({"Image": main}), json!({"Containers": containers}));
        let agent = started(&mut node);
        let ended = wait_for_state(&agent, task, state).await;
        assert!(ended.err.starts_with(err), "{ended:?}");
        assert_eq!(node.engine.running(), 0);
        remove(&mut node, agent, task).await;
    }
}

#[tokio::test]
async fn a_dead_sandbox_ends_the_task_without_hooks() {
    let extension = json!({"Restart": {"InPlace": true}, "Container": hooks("main")});
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), extension);
    let agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    node.engine.exit_container(task, "sandbox", 137);
    let failed = wait_for_state(&agent, task, TaskState::Failed).await;
    assert_eq!(failed.err, "the task's sandbox container stopped");
    assert_eq!(node.engine.history()[3..], ["stop main"]);
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_sidecar_with_a_health_check_has_started_once_it_is_healthy() {
    let mut side = container("side", "sidecar", "starting:1", json!({}));
    side["ContainerSpec"]["Healthcheck"] = json!({"Test": ["CMD", "true"]});
    let (mut node, task) = with_pod(json!({"Image": "web:1"}), json!({"Containers": [side]}));
    let agent = started(&mut node);
    let reason = "container side: waiting for its health check to pass";
    detail(&agent, task, |it| it.reason == reason).await;
    assert_eq!(node.engine.created(), 2);
    node.engine.set_health(task, Health::Healthy);
    wait_for_state(&agent, task, TaskState::Running).await;
    remove(&mut node, agent, task).await;
}

#[tokio::test]
async fn a_held_task_starts_nothing_and_pruned_containers_are_not_run_again() {
    let (mut node, task) = ordered();
    node.fixture.want(task, DesiredPhase::Ready);
    let agent = started(&mut node);
    WAIT.eventually("the sandbox is created", async || {
        (node.engine.created() == 1).then_some(())
    })
    .await;
    node.engine.remove(&sandbox(&node).id).await.unwrap();
    WAIT.eventually("it is created again", async || {
        (node.engine.created() == 2).then_some(())
    })
    .await;
    assert_eq!(sandbox(&node).phase, Phase::Created);
    node.fixture.want(task, DesiredPhase::Running);
    agent.assign(node.fixture.assignment());
    let ready = detail(&agent, task, |it| it.ready).await;
    agent.close().await;
    let setup = member(&ready, "setup").id.to_string();
    node.engine.remove(&setup).await.unwrap();
    node.dir = tempfile::tempdir().unwrap();
    let agent = started(&mut node);
    wait_for_state(&agent, task, TaskState::Running).await;
    assert_eq!(node.engine.history(), STARTS);
    remove(&mut node, agent, task).await;
}
