//! The events of a pod.

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::objects::task::{ContainerPhase, ContainerReport, Waiting};
use swarmr_state::{State, Task};

use super::{Event, Subject};
use crate::delta::key;
use crate::json;
use crate::pod::find::Pod;

pub(crate) fn events(state: &State, pod: &Pod<'_>) -> Vec<Value> {
    let Some(task) = pod.task else {
        return Vec::new();
    };
    let created_at = task.meta.created_at;
    let updated_at = task.meta.updated_at;
    let mut events = Vec::new();
    if let Some(node) = task.node.and_then(|id| state.node(id)) {
        let namespace = pod.namespace;
        let name = &pod.name;
        let node = state.kubernetes_node_name(node);
        let message = format!("Successfully assigned {namespace}/{name} to {node}");
        events.push(Event::normal("Scheduled", created_at, message));
        if node_is_down(state, task) {
            events.push(Event::warning(
                "NodeNotReady",
                updated_at,
                "Node is not ready",
            ));
        }
    }
    events.extend(task.waiting.as_deref().map(|waiting| {
        let message = waiting.to_string();
        match waiting {
            _ if task.node.is_none() => Event::warning("FailedScheduling", updated_at, message),
            Waiting::CrashLoop(_) => Event::warning("BackOff", updated_at, message),
            _ => Event::normal("Waiting", updated_at, message),
        }
    }));
    match (task.detail(), task.running_since) {
        (Some(detail), _) => events.extend(
            detail
                .containers
                .iter()
                .flat_map(|it| container_events(task, it)),
        ),
        (None, Some(since)) => events.push(Event::normal("Started", since, "Started container")),
        (None, None) => {}
    }
    // While a pod lives, its error only repeats what its containers report.
    if !task.status.err.is_empty() && (task.has_ended() || task.detail().is_none()) {
        events.push(Event::warning(
            "Failed",
            task.status.at,
            task.status.err.as_str(),
        ));
    }
    if task.preempted_by.is_some() {
        events.push(Event::normal(
            "Preempted",
            updated_at,
            "Preempted by a pod of higher priority",
        ));
    }
    if !task.is_wanted() && task.occupies_node() {
        events.push(Event::normal(
            "Killing",
            updated_at,
            "Stopping the pod's containers",
        ));
    }
    let subject = Subject {
        kind: Kind::Pod,
        key: key(pod.namespace, &pod.name),
        uid: state.pod_uid(task),
        resource_version: json::version(crate::pod::version(state, pod)),
    };
    events.into_iter().map(|it| it.render(&subject)).collect()
}

fn node_is_down(state: &State, task: &Task) -> bool {
    !task.has_ended() && !state.is_on_live_node(task)
}

fn container_events(task: &Task, report: &ContainerReport) -> Vec<Event> {
    let name = &report.name;
    let at = task.meta.updated_at;
    let restarts = u64::from(report.restarts);
    let mut events = Vec::new();
    let started_at = report
        .started_at
        .or(report.previous.as_ref().and_then(|it| it.started_at));
    if let Some(last_at) = started_at {
        let event = Event::normal("Started", last_at, format!("Started container {name}"));
        events.push(Event {
            first_at: if restarts > 0 {
                task.meta.created_at
            } else {
                last_at
            },
            count: restarts + 1,
            ..event
        });
    }
    let why = report.reason.as_str();
    events.extend(match (report.phase, report.code.as_str()) {
        (ContainerPhase::Waiting, "" | "ContainerCreating" | "PodInitializing") => None,
        (ContainerPhase::Waiting, "CrashLoopBackOff") => {
            let message = format!("Back-off restarting failed container {name}: {why}");
            Some(Event::warning("BackOff", at, message))
        }
        (ContainerPhase::Waiting, code) => {
            Some(Event::warning("Failed", at, format!("{code}: {why}")))
        }
        // No probe has failed yet.
        (ContainerPhase::Running, _) if why.starts_with("waiting for ") => {
            Some(Event::normal("Waiting", at, why))
        }
        (ContainerPhase::Running, _) if !report.ready && !why.is_empty() => {
            Some(Event::warning("Unhealthy", at, why))
        }
        (ContainerPhase::Running | ContainerPhase::Exited, _) => None,
    });
    let list = match report.role {
        ContainerRole::Init | ContainerRole::Sidecar => "initContainers",
        ContainerRole::Main | ContainerRole::Peer => "containers",
    };
    for event in &mut events {
        event.field_path = format!("spec.{list}{{{name}}}");
    }
    events
}
