//! Converts the difference between two states into Docker events. Performs no I/O. `hub` calls it
//! for published states.

use std::sync::Arc;

use swarmr_api_types::format::word;
use swarmr_api_types::{Actor, Event};
use swarmr_spec::Timestamp;
use swarmr_spec::service::Labels;
use swarmr_state::{
    Alert, Difference, File, FileSpec, LocalNetwork, Named, Network, Node, Service, State, Task,
};

/// Event types that Docker does not have.
pub const TASK: &str = "task";
pub const ALERT: &str = "alert";

/// The events between two states.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// In time order.
    pub(crate) events: Vec<Event>,
    /// The time of the newest task event that was left out, if there were too many.
    pub(crate) omitted_until: Option<Timestamp>,
}

/// Returns the events between two states, with only the latest `tasks_max` task events.
pub(crate) fn differences(former: &State, state: &State, tasks_max: usize) -> Batch {
    let cluster = |state: &State| state.cluster().map(|cluster| cluster.id);
    // If this node joined or left a cluster, the objects only appeared in or vanished from its
    // local state. They were not created or removed.
    if cluster(former) != cluster(state) {
        return Batch::default();
    }
    // Use the state's clock, so that all managers report the same times.
    let now = state.clock();
    let mut events = Vec::new();
    events.extend(state.changed_nodes(former).filter_map(|it| of(it, now)));
    events.extend(state.changed_networks(former).filter_map(|it| of(it, now)));
    events.extend(
        state
            .changed_local_networks(former)
            .filter_map(|it| of(it, now)),
    );
    events.extend(state.changed_secrets(former).filter_map(|it| of(it, now)));
    events.extend(state.changed_configs(former).filter_map(|it| of(it, now)));
    events.extend(state.changed_services(former).filter_map(|it| of(it, now)));
    events.extend(alerts(former, state));
    let tasks = tasks(former, state, tasks_max);
    events.extend(tasks.events);
    events.sort_by_key(|event| event.time_nano);
    Batch { events, ..tasks }
}

/// Returns events for alerts that were raised or resolved.
fn alerts(former: &State, state: &State) -> Vec<Event> {
    let event = |action, at, alert: &Alert| {
        let pairs = [
            ("name", alert.id.clone()),
            ("about", alert.about.clone()),
            ("severity", alert.severity.word().to_owned()),
            ("since", alert.since.to_string()),
            ("what", alert.what.clone()),
            ("next", alert.next.clone()),
        ];
        let pairs = pairs.into_iter().filter(|(_, value)| !value.is_empty());
        let attributes = pairs.map(|(key, value)| (key.to_owned(), value)).collect();
        new_event(ALERT, action, alert.id.clone(), at, attributes)
    };
    let begun = state
        .alerts()
        .filter(|it| former.alert(&it.key()).is_none());
    let begun = begun.map(|alert| event("begin", alert.raised_at, alert));
    let ended = former
        .alerts()
        .filter(|it| state.alert(&it.key()).is_none());
    let ended = ended.map(|alert| event("end", state.clock(), alert));
    begun.chain(ended).collect()
}

/// Returns events for tasks that were created, were removed or changed state.
fn tasks(former: &State, state: &State, most: usize) -> Batch {
    let mut changed: Vec<_> = state
        .changed_tasks(former)
        .into_iter()
        .filter_map(|change| match change {
            (None, Some(new)) => Some((new.meta.created_at, "create", None, new)),
            (Some(old), None) => Some((state.clock(), "remove", None, old)),
            (Some(old), Some(new)) if old.status.state != new.status.state => {
                Some((new.meta.updated_at, "update", Some(old), new))
            }
            _ => None,
        })
        .collect();
    changed.sort_by_key(|(at, ..)| *at);
    let too_many = changed.len().saturating_sub(most);
    let omitted_until = changed[..too_many].last().map(|(at, ..)| *at);
    let latest = changed.into_iter().skip(too_many);
    let event = |(at, action, old, task): (_, _, Option<&Arc<Task>>, &Arc<Task>)| {
        // A service stays in the state as long as it has tasks, so look up names in the state that
        // contains the task.
        let names = if action == "remove" { former } else { state };
        let attributes = of_task(old.map(|old| &**old), task, names);
        new_event(TASK, action, task.id.to_string(), at, attributes)
    };
    Batch {
        events: latest.map(event).collect(),
        omitted_until,
    }
}

/// Returns the attributes of a task event: what changed, and the service and node under the same
/// keys as in the container's labels.
fn of_task(former: Option<&Task>, task: &Task, state: &State) -> Labels {
    let mut attributes = Labels::new();
    let mut set = |key: &str, value: String| {
        if !value.is_empty() {
            attributes.insert(key.to_owned(), value);
        }
    };
    let service = state.service(task.service);
    let service = service.map(|service| service.name().to_owned());
    let service = service.unwrap_or_else(|| task.service.to_string());
    set("name", format!("{service}.{}", task.slot));
    set("com.docker.swarm.service.id", task.service.to_string());
    set("com.docker.swarm.service.name", service);
    if let Some(node) = task.node {
        set("com.docker.swarm.node.id", node.to_string());
        let node = state.node(node).map(|node| node.name_text().to_owned());
        set("node", node.unwrap_or_default());
    }
    let status = &task.status;
    if task.has_ended()
        && let Some(container) = &status.container
    {
        set("exitCode", container.exit_code.to_string());
    }
    set("error", status.err.to_string());
    let state = |task: &Task| word(&task.status.state);
    let before = former.map(state).unwrap_or_default();
    note(&mut attributes, "state", &before, &state(task));
    attributes
}

/// An object that events are generated for.
trait Observed: Named {
    fn kind(&self) -> &'static str;
    fn written(&self) -> (u64, Timestamp);
    /// Returns the attributes that an update changed, apart from the name.
    fn changes(&self, former: &Self) -> Labels;
}

/// Returns the event for a changed object. Changes that do not increase the object's version
/// produce no event.
fn of<T: Observed>((old, new): Difference<'_, T>, now: Timestamp) -> Option<Event> {
    match (old, new) {
        (Some(old), None) => Some(event(&**old, "remove", now, Labels::new())),
        (None, Some(new)) => Some(event(&**new, "create", new.written().1, Labels::new())),
        (Some(old), Some(new)) if old.written().0 != new.written().0 => {
            Some(event(&**new, "update", new.written().1, new.changes(old)))
        }
        _ => None,
    }
}

fn event<T: Observed>(object: &T, action: &str, at: Timestamp, mut attributes: Labels) -> Event {
    attributes.insert("name".to_owned(), object.name_text().to_owned());
    new_event(object.kind(), action, object.id_text(), at, attributes)
}

fn new_event(kind: &str, action: &str, id: String, at: Timestamp, attributes: Labels) -> Event {
    Event {
        kind: kind.to_owned(),
        action: action.to_owned(),
        actor: Actor { id, attributes },
        scope: "swarm".to_owned(),
        time: at.0.div_euclid(1_000_000_000),
        time_nano: at.0,
    }
}

/// Adds `key.old` and `key.new` if they differ. An empty value is omitted.
fn note(changes: &mut Labels, key: &str, old: &str, new: &str) {
    if old == new {
        return;
    }
    for (side, value) in [("old", old), ("new", new)] {
        if !value.is_empty() {
            changes.insert(format!("{key}.{side}"), value.to_owned());
        }
    }
}

impl Observed for Node {
    fn kind(&self) -> &'static str {
        "node"
    }
    fn written(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, former: &Self) -> Labels {
        let mut changes = Labels::new();
        note(
            &mut changes,
            "availability",
            &former.spec.availability.to_string(),
            &self.spec.availability.to_string(),
        );
        note(
            &mut changes,
            "role",
            &former.spec.role.to_string(),
            &self.spec.role.to_string(),
        );
        note(
            &mut changes,
            "state",
            &word(&former.status.state),
            &word(&self.status.state),
        );
        // Lets subscribers see that the node went down on purpose.
        if (self.goes_down() || self.was_shut_down()) && self.reason() != former.reason() {
            changes.insert("reason".to_owned(), self.reason().to_owned());
        }
        changes
    }
}

impl Observed for Service {
    fn kind(&self) -> &'static str {
        "service"
    }
    fn written(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, former: &Self) -> Labels {
        let mut changes = Labels::new();
        let replicas = |service: &Self| {
            service
                .spec
                .replicas()
                .map(|replicas| replicas.to_string())
                .unwrap_or_default()
        };
        note(&mut changes, "replicas", &replicas(former), &replicas(self));
        let step = self.scaling.steps.last();
        if let Some(step) = step.filter(|step| step.version > former.meta.version) {
            changes.insert("replicas.reason".to_owned(), step.why.clone());
        }
        note(
            &mut changes,
            "image",
            &former.spec.task_template.container_spec.image,
            &self.spec.task_template.container_spec.image,
        );
        let update = |service: &Self| {
            service
                .rollout
                .as_ref()
                .map(|rollout| word(&rollout.shown_state()))
                .unwrap_or_default()
        };
        note(&mut changes, "updatestate", &update(former), &update(self));
        changes
    }
}

impl Observed for Network {
    fn kind(&self) -> &'static str {
        "network"
    }
    fn written(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, _: &Self) -> Labels {
        Labels::new()
    }
}

impl Observed for LocalNetwork {
    fn kind(&self) -> &'static str {
        "network"
    }
    fn written(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, _: &Self) -> Labels {
        Labels::new()
    }
}

impl<S: FileSpec> Observed for File<S> {
    fn kind(&self) -> &'static str {
        S::KIND.word()
    }
    fn written(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, _: &Self) -> Labels {
        Labels::new()
    }
}

/// The types of cluster events.
pub const OURS: [&str; 7] = [
    ALERT, "config", "network", "node", "secret", "service", TASK,
];
