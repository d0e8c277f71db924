//! The events of namespaces and of tasks with several containers, and who may see them.

use serde_json::{Value, json};
use swarmr_api_types::Event;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::command::{NewTask, NodeObservation, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{
    ContainerPhase, ContainerReport, ContainerStatus, DesiredState, Slot, TaskDetail, TaskState,
};
use swarmr_state::{Change, Op, State};

use super::audience::visible;
use super::changes::differences;
use crate::certificates::testing::{apply, at, cluster, create_service};

const NODE: NodeId = NodeId::from_bits(1);

fn step(state: &mut State, op: Op) -> Vec<Event> {
    let previous = state.clone();
    apply(state, op);
    differences(&previous, state, usize::MAX).events
}

fn namespace(name: &str) -> Op {
    Op::WriteNamespace {
        version: None,
        spec: serde_json::from_value(json!({"Name": name})).unwrap(),
    }
}

fn viewer_of(namespace: &str) -> NamespaceRoles {
    serde_json::from_value(json!({namespace: "viewer"})).unwrap()
}

/// Returns which of the namespaces `default`, `lab` and `team` see an event.
fn audience(event: &Event, state: &State) -> Vec<&'static str> {
    let mut all = vec!["default", "lab", "team"];
    all.retain(|name| visible(event, &viewer_of(name), state).is_some());
    all
}

/// Returns a state with the namespace `team`, and a task of its service `team_web`.
fn with_task() -> (State, TaskId) {
    let mut state = cluster();
    apply(&mut state, namespace("team"));
    let mut create = create_service(&state, "team_web", &[]);
    if let Op::CreateService { spec, .. } = &mut create {
        spec.task_template
            .container_spec
            .env
            .push("KEY=hunter2".to_owned());
    }
    apply(&mut state, create);
    let ready = NodeObservation {
        node: NODE,
        state: Some((NodeState::Ready, String::new())),
        description: None,
        addr: None,
    };
    apply(&mut state, Op::ObserveNodes(vec![ready]));
    let service = state.find_service("team_web").unwrap().clone();
    let id = TaskId::of(service.id, 1);
    let new = NewTask {
        id,
        service: service.id,
        slot: Slot::Replica(1),
        spec_version: service.spec_version,
        node: Some(NODE),
        desired: DesiredState::Running,
        gate: DefaultBox::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
        restarts: DefaultBox::default(),
    };
    apply(&mut state, Op::Plan(vec![Change::CreateTask(new)]));
    (state, id)
}

fn report(task: TaskId, sequence: u64, (ready, restarts): (bool, u32)) -> Op {
    let main = ContainerReport {
        name: "main".to_owned(),
        role: ContainerRole::Main,
        id: "c".into(),
        phase: ContainerPhase::Running,
        ready,
        reason: String::new(),
        restarts,
        started_at: None,
        exit_code: None,
        previous: None,
        ..ContainerReport::default()
    };
    let detail = TaskDetail {
        sequence,
        ready,
        reason: if ready { "" } else { "probe failed" }.to_owned(),
        containers: vec![main],
        ..TaskDetail::default()
    };
    Op::Report(vec![TaskReport {
        node: NODE,
        task,
        state: TaskState::Running,
        at: at(0),
        message: String::new(),
        err: String::new(),
        container: Some(ContainerStatus {
            id: "c".into(),
            pid: 1,
            exit_code: 0,
            takes_ipv6: false,
            open_ports: Vec::new(),
            detail: Some(Box::new(detail)),
        }),
    }])
}

#[test]
fn readiness_and_restarts_in_place_are_events() {
    let (mut state, task) = with_task();
    for (sequence, (status, expected)) in (1..).zip([
        ((true, 0), &["update"][..]),
        ((true, 0), &[]),
        ((false, 1), &["restart", "unready"]),
        ((true, 1), &["ready"]),
    ]) {
        let events = step(&mut state, report(task, sequence, status));
        let actions: Vec<&str> = events.iter().map(|it| it.action.as_str()).collect();
        assert_eq!(actions, expected);
        if let [restart, unready] = events.as_slice() {
            assert_eq!(restart.actor.attributes["container"], "main");
            assert_eq!(unready.actor.attributes["reason"], "probe failed");
            assert_eq!(audience(restart, &state), ["team"]);
        }
    }
}

#[test]
fn the_error_of_a_task_is_masked() {
    let (mut state, task) = with_task();
    let failed = TaskReport {
        node: NODE,
        task,
        state: TaskState::Failed,
        at: at(0),
        message: String::new(),
        err: "wrong key hunter2".to_owned(),
        container: None,
    };
    let events = step(&mut state, Op::Report(vec![failed]));
    let error = events
        .iter()
        .find_map(|it| it.actor.attributes.get("error"));
    assert_eq!(error.unwrap(), "wrong key <redacted>");
}

#[test]
fn preemption_event_hides_services_of_other_namespaces() {
    let (mut state, task) = with_task();
    apply(&mut state, report(task, 1, (true, 0)));
    let create = create_service(&state, "urgent", &[]);
    assert_eq!(audience(&step(&mut state, create)[0], &state), ["default"]);
    let by = state.find_service("urgent").unwrap().id;
    let events = step(&mut state, Op::Plan(vec![Change::Preempt { task, by }]));
    let event = events.iter().find(|it| it.action == "preempt").unwrap();
    assert_eq!(event.actor.attributes["preemptedBy"], "urgent");
    let visible_event = visible(event, &viewer_of("team"), &state).unwrap();
    assert!(
        !format!("{visible_event:?}").contains("urgent"),
        "{visible_event:?}"
    );
}

#[test]
fn an_event_keeps_its_namespace_when_that_is_removed() {
    let mut state = cluster();
    let mut events = step(&mut state, namespace("lab"));
    let spec = json!({"Name": "lab_deny", "Ingress": []});
    let version = None;
    let spec = serde_json::from_value(spec).unwrap();
    events.extend(step(&mut state, Op::WriteNetworkPolicy { version, spec }));
    let name = "lab_deny".to_owned();
    events.extend(step(&mut state, Op::RemoveNetworkPolicy { name }));
    let name = "lab".to_owned();
    events.extend(step(&mut state, Op::RemoveNamespace { name }));
    let message = events.iter().map(|it| format!("{} {}", it.kind, it.action));
    assert_eq!(
        message.collect::<Vec<_>>(),
        [
            "namespace create",
            "network-policy create",
            "network-policy remove",
            "namespace remove"
        ]
    );
    assert!(events.iter().all(|it| audience(it, &state) == ["lab"]));

    let again = swarmr_state::Command::new(at(1_000), namespace("lab"));
    state.apply(state.index() + 1, again);
    assert!(
        events
            .iter()
            .all(|event| audience(event, &state).is_empty())
    );
}

#[test]
fn only_task_container_events_are_visible_to_namespace_roles() {
    let (state, task) = with_task();
    let event = |kind: &str, name: &str| -> Value {
        json!({"Type": kind, "Action": "start", "scope": "local", "Actor": {"Attributes": {
            "name": name, "com.docker.swarm.task.id": task, "com.docker.swarm.service.name": "team_web",
            "io.swarmr.cluster": state.cluster().unwrap().id}}})
    };
    let seen_by =
        |kind, name| audience(&serde_json::from_value(event(kind, name)).unwrap(), &state);
    let name = format!("team_web.1.{task}");
    assert_eq!(seen_by("container", &name), ["team"]);
    // A container from an image that was committed from the task has the same labels.
    assert!(seen_by("container", "debugging").is_empty());
    assert!(seen_by("image", &name).is_empty());
}
