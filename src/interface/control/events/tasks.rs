//! The events of tasks: changes of state and readiness, restarts in place and preemption.

use swarmr_api_types::format::word;
use swarmr_spec::Timestamp;
use swarmr_spec::namespace::{DEFAULT, NAME_LABEL};
use swarmr_spec::service::Labels;
use swarmr_state::objects::task::{ContainerReport, TaskState};
use swarmr_state::{Difference, Named as _, State, Task};

use super::changes::{Batch, TASK, add_if_changed, new_event};
use super::conceal::conceal;

/// The attribute with the name of the service for which a task was preempted.
pub(super) const PREEMPTED_BY: &str = "preemptedBy";

#[derive(Clone, Copy)]
enum TaskChange<'a> {
    Create,
    Remove,
    /// The task has left this state.
    Update(TaskState),
    Ready,
    Unready,
    Restart(&'a ContainerReport),
    Preempt,
}

/// Returns the latest `limit` events of the tasks that differ between two states.
pub(super) fn between(previous: &State, state: &State, limit: usize) -> Batch {
    let mut changed = Vec::new();
    for difference in state.changed_tasks(previous) {
        collect(difference, state.clock(), &mut changed);
    }
    changed.sort_by_key(|(at, ..)| *at);
    let too_many = changed.len().saturating_sub(limit);
    let omitted_until = changed[..too_many].last().map(|(at, ..)| *at);
    let latest = changed.into_iter().skip(too_many);
    let event = |(at, change, task): (_, _, &Task)| {
        // A service stays in the state as long as it has tasks, so look up names in the state that
        // contains the task.
        let (action, names) = match change {
            TaskChange::Create => ("create", state),
            TaskChange::Remove => ("remove", previous),
            TaskChange::Update(_) => ("update", state),
            TaskChange::Ready => ("ready", state),
            TaskChange::Unready => ("unready", state),
            TaskChange::Restart(_) => ("restart", state),
            TaskChange::Preempt => ("preempt", state),
        };
        let attributes = attributes(change, task, names);
        new_event(TASK, action, task.id.to_string(), at, attributes)
    };
    Batch {
        events: latest.map(event).collect(),
        omitted_until,
    }
}

fn collect<'a>(
    difference: Difference<'a, Task>,
    now: Timestamp,
    changed: &mut Vec<(Timestamp, TaskChange<'a>, &'a Task)>,
) {
    let (old, new): (&Task, &Task) = match difference {
        (None, Some(new)) => return changed.push((new.meta.created_at, TaskChange::Create, new)),
        (Some(old), None) => return changed.push((now, TaskChange::Remove, old)),
        (Some(old), Some(new)) => (old, new),
        (None, None) => return,
    };
    let mut add = |change| changed.push((new.meta.updated_at, change, new));
    if old.preempted_by.is_none() && new.preempted_by.is_some() {
        add(TaskChange::Preempt);
    }
    for container in containers(new) {
        let before = containers(old).iter().find(|it| it.name == container.name);
        if container.restarts > before.map_or(0, |it| it.restarts) {
            add(TaskChange::Restart(container));
        }
    }
    if old.status.state != new.status.state {
        add(TaskChange::Update(old.status.state));
    }
    // A task is running from its first readiness, which therefore needs no event of its own.
    let was_ready = old.status.state != TaskState::Running || old.is_ready();
    match (new.status.state, was_ready, new.is_ready()) {
        (TaskState::Running, false, true) => add(TaskChange::Ready),
        (TaskState::Running, true, false) => add(TaskChange::Unready),
        _ => {}
    }
}

fn containers(task: &Task) -> &[ContainerReport] {
    task.detail().map_or(&[], |it| &it.containers)
}

/// Returns what changed, and the service and node under the same keys as in the container's labels.
fn attributes(change: TaskChange<'_>, task: &Task, state: &State) -> Labels {
    let mut attributes = Labels::new();
    let mut set = |key: &str, value: String| {
        if !value.is_empty() {
            attributes.insert(key.to_owned(), value);
        }
    };
    let name_of = |id| {
        let service = state.service(id);
        service.map_or_else(|| id.to_string(), |it| it.name().to_owned())
    };
    let service = name_of(task.service);
    set("name", format!("{service}.{}", task.slot));
    set("com.docker.swarm.service.id", task.service.to_string());
    set("com.docker.swarm.service.name", service);
    let namespace = state.namespace_of_service(task.service);
    if namespace != DEFAULT {
        set(NAME_LABEL, namespace.to_owned());
    }
    if let Some(node) = task.node {
        set("com.docker.swarm.node.id", node.to_string());
        let node = state.node(node).map(|node| node.name_text().to_owned());
        set("node", node.unwrap_or_default());
    }
    let status = &task.status;
    match change {
        TaskChange::Ready => {}
        TaskChange::Unready => {
            let reason = task.detail().map(|it| it.reason.clone());
            set("reason", reason.unwrap_or_default());
        }
        TaskChange::Restart(container) => {
            set("container", container.name.clone());
            set("restarts", container.restarts.to_string());
            if let Some(previous) = &container.previous {
                set("exitCode", previous.exit_code.to_string());
                set("reason", previous.reason.clone());
            }
        }
        TaskChange::Preempt => {
            let by = task.preempted_by.as_deref().map(|id| name_of(*id));
            set(PREEMPTED_BY, by.unwrap_or_default());
        }
        TaskChange::Create | TaskChange::Remove | TaskChange::Update(_) => {
            if task.has_ended()
                && let Some(container) = &status.container
            {
                set("exitCode", container.exit_code.to_string());
            }
            if !status.err.is_empty() {
                let spec = state.spec_of(task).map(|it| &**it);
                set("error", conceal(&status.err, spec.as_slice(), state));
            }
            let before = match change {
                TaskChange::Update(before) => word(&before),
                _ => String::new(),
            };
            add_if_changed(&mut attributes, "state", &before, &word(&status.state));
        }
    }
    attributes
}
