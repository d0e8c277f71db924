//! Converts the difference between two states into Docker events. Performs no I/O. `hub` calls it
//! for published states.

use swarmr_api_types::format::word;
use swarmr_api_types::{Actor, Event};
use swarmr_spec::namespace::{DEFAULT, NAME_LABEL};
use swarmr_spec::service::Labels;
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::{
    Alert, Difference, File, FileSpec, LocalNetwork, Meta, Named, Network, Node, Service, State,
};

use super::conceal::conceal;
use super::{backups, builds, outcomes, tasks};

/// Event types that Docker does not have.
pub const TASK: &str = "task";
pub const ALERT: &str = "alert";
pub const BACKUP: &str = "backup";
pub const BUILD: &str = "build";
pub const JOB: &str = "job";
pub const OPERATION: &str = "operation";
pub const RELEASE: &str = "release";
pub const NAMESPACE: &str = "namespace";
pub const NETWORK_POLICY: &str = "network-policy";
pub const SELECTOR_SERVICE: &str = "selector-service";

/// The types that a webhook receives unless it names others.
pub const DEFAULT_TYPES: [&str; 4] = [ALERT, JOB, OPERATION, RELEASE];

/// The events between two states.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// In time order.
    pub(crate) events: Vec<Event>,
    /// The time of the newest task event that was left out, if there were too many.
    pub(crate) omitted_until: Option<Timestamp>,
}

/// Returns the events between two states, with only the latest `tasks_max` task events.
pub(crate) fn differences(previous: &State, state: &State, tasks_max: usize) -> Batch {
    let cluster = |state: &State| state.cluster().map(|cluster| cluster.id);
    // If this node joined or left a cluster, the objects only appeared in or vanished from its
    // local state. They were not created or removed.
    if cluster(previous) != cluster(state) {
        return Batch::default();
    }
    // Use the state's clock, so that all managers report the same times.
    let now = state.clock();
    let mut events = Vec::new();
    events.extend(state.changed_nodes(previous).filter_map(|it| of(it, now)));
    events.extend(
        state
            .changed_networks(previous)
            .filter_map(|it| of(it, now)),
    );
    events.extend(
        state
            .changed_local_networks(previous)
            .filter_map(|it| of(it, now)),
    );
    events.extend(state.changed_secrets(previous).filter_map(|it| of(it, now)));
    events.extend(state.changed_configs(previous).filter_map(|it| of(it, now)));
    events.extend(
        state
            .changed_services(previous)
            .filter_map(|it| of(it, now)),
    );
    let namespaces = state.changed_namespaces(previous);
    events
        .extend(namespaces.filter_map(|it| {
            named_object_event(NAMESPACE, it, now, |it| (&it.spec.name, it.meta))
        }));
    let selectors = state.changed_selector_services(previous);
    events.extend(selectors.filter_map(|it| {
        named_object_event(SELECTOR_SERVICE, it, now, |it| (&it.spec.name, it.meta))
    }));
    let policies = state.changed_network_policies(previous);
    events.extend(policies.filter_map(|it| {
        named_object_event(NETWORK_POLICY, it, now, |it| (&it.spec.name, it.meta))
    }));
    events.extend(failovers(previous, state));
    events.extend(backups::between(previous, state));
    events.extend(outcomes::between(previous, state));
    for event in &mut events {
        let has_object = if event.action == "remove" {
            previous
        } else {
            state
        };
        add_namespace(event, has_object);
    }
    events.extend(evicted_volumes(previous, state));
    events.extend(alerts(previous, state));
    events.extend(builds::between(previous, state));
    let tasks = tasks::between(previous, state, tasks_max);
    events.extend(tasks.events);
    events.sort_by_key(|event| event.time_nano);
    Batch { events, ..tasks }
}

/// Adds the namespace of an object outside `default`. A subscriber cannot derive it from the name,
/// because the namespace may be gone by then.
fn add_namespace(event: &mut Event, state: &State) {
    let attributes = &mut event.actor.attributes;
    let namespace = match (event.kind.as_str(), attributes.get("name")) {
        ("node", _) | (_, None) => return,
        (NAMESPACE, Some(name)) => name.as_str(),
        (RELEASE, Some(stack)) => state.namespace_of(&format!("{stack}_")),
        (_, Some(name)) => state.namespace_of(name),
    };
    if namespace != DEFAULT {
        let namespace = namespace.to_owned();
        attributes.insert(NAME_LABEL.to_owned(), namespace);
    }
}

/// Like [`of`], for an object whose name is also its ID.
fn named_object_event<T>(
    kind: &str,
    (old, new): Difference<'_, T>,
    now: Timestamp,
    identify: impl Fn(&T) -> (&String, Meta),
) -> Option<Event> {
    let (name, action, at) = match (old.map(|it| identify(it)), new.map(|it| identify(it))) {
        (Some((name, _)), None) => (name, "remove", now),
        // `default` exists before it is first written.
        (None, Some((name, meta))) if (kind, name.as_str()) != (NAMESPACE, DEFAULT) => {
            (name, "create", meta.updated_at)
        }
        (old, Some((name, meta))) if old.is_none_or(|(_, old)| old.version != meta.version) => {
            (name, "update", meta.updated_at)
        }
        _ => return None,
    };
    let attributes = [("name".to_owned(), name.clone())].into();
    Some(new_event(kind, action, name.clone(), at, attributes))
}

/// Returns an event for each deleted volume that a node has purged early because its disk was low.
fn evicted_volumes(previous: &State, state: &State) -> Vec<Event> {
    let mut events = Vec::new();
    for (old, new) in state.changed_nodes(previous) {
        let (Some(old), Some(new)) = (old, new) else {
            continue;
        };
        let known = &old.description.deleted_volumes.evicted;
        let evicted = &new.description.deleted_volumes.evicted;
        for volume in evicted.iter().filter(|it| !known.contains(it)) {
            let mut attributes = Labels::from([
                ("name".to_owned(), volume.name.clone()),
                ("node".to_owned(), new.description.hostname.clone()),
                ("reason".to_owned(), "low disk space".to_owned()),
            ]);
            let present = state.namespace_of(&volume.name);
            let has_adopted = state
                .namespace(present)
                .is_some_and(|stored| stored.spec.adopt);
            let namespace = match &volume.namespace {
                Some(namespace) if !has_adopted => namespace.name.as_str(),
                _ => present,
            };
            if namespace != DEFAULT {
                attributes.insert(NAME_LABEL.to_owned(), namespace.to_owned());
            }
            let id = volume.id.clone();
            events.push(new_event("volume", "purge", id, state.clock(), attributes));
        }
    }
    events
}

/// Returns an event for each volume that has failed over. An automatic failover has no audit record.
fn failovers(previous: &State, state: &State) -> Vec<Event> {
    let mut events = Vec::new();
    for (old, new) in state.changed_protections(previous) {
        // A clock jump changes only `at`.
        let known = old.and_then(|it| it.last_failover);
        let known = known.map(|it| (it.to, it.snapshot_at));
        let Some((name, failover)) = new
            .and_then(|it| Some((&it.name, it.last_failover?)))
            .filter(|(_, failover)| Some((failover.to, failover.snapshot_at)) != known)
        else {
            continue;
        };
        let attributes = [
            ("name", name.clone()),
            ("node.old", previous.volume_host(name, failover.from)),
            ("node.new", state.volume_host(name, failover.to)),
            ("snapshot", failover.snapshot_at.to_string()),
            ("automatic", failover.is_automatic.to_string()),
        ];
        let attributes = attributes.map(|(key, value)| (key.to_owned(), value));
        let id = name.clone();
        events.push(new_event(
            "volume",
            "failover",
            id,
            failover.at,
            attributes.into(),
        ));
    }
    events
}

/// Returns events for alerts that were raised or resolved.
fn alerts(previous: &State, state: &State) -> Vec<Event> {
    let event = |action, at, alert: &Alert| {
        let spec = state.find_service_named(&alert.about).map(|it| &*it.spec);
        let stack = spec.and_then(ServiceSpec::stack).unwrap_or_default();
        let page = spec.map_or_else(Vec::new, |_| vec!["services", alert.about.as_str()]);
        let pairs = [
            ("name", alert.id.clone()),
            ("about", alert.about.clone()),
            ("severity", alert.severity.word().to_owned()),
            ("since", alert.since.to_string()),
            ("stack", stack.to_owned()),
            ("what", conceal(&alert.what, spec.as_slice(), state)),
            ("next", alert.next.clone()),
            ("link", outcomes::ui_link(&page, state).unwrap_or_default()),
        ];
        let pairs = pairs.into_iter().filter(|(_, value)| !value.is_empty());
        let attributes = pairs.map(|(key, value)| (key.to_owned(), value)).collect();
        new_event(ALERT, action, alert.id.clone(), at, attributes)
    };
    let begun = state
        .alerts()
        .filter(|it| previous.alert(&it.key()).is_none());
    let begun = begun.map(|alert| event("begin", alert.raised_at, alert));
    let ended = previous
        .alerts()
        .filter(|it| state.alert(&it.key()).is_none());
    let ended = ended.map(|alert| event("end", state.clock(), alert));
    begun.chain(ended).collect()
}

/// An object that events are generated for.
trait EventSource: Named {
    fn kind(&self) -> &'static str;
    fn last_write(&self) -> (u64, Timestamp);
    /// Returns the attributes that an update changed, apart from the name.
    fn changes(&self, previous: &Self) -> Labels;
}

/// Returns the event for a changed object. Changes that do not increase the object's version
/// produce no event.
fn of<T: EventSource>((old, new): Difference<'_, T>, now: Timestamp) -> Option<Event> {
    match (old, new) {
        (Some(old), None) => Some(event(&**old, "remove", now, Labels::new())),
        (None, Some(new)) => Some(event(&**new, "create", new.last_write().1, Labels::new())),
        (Some(old), Some(new)) if old.last_write().0 != new.last_write().0 => Some(event(
            &**new,
            "update",
            new.last_write().1,
            new.changes(old),
        )),
        _ => None,
    }
}

fn event<T: EventSource>(object: &T, action: &str, at: Timestamp, mut attributes: Labels) -> Event {
    attributes.insert("name".to_owned(), object.name_text().to_owned());
    new_event(object.kind(), action, object.id_text(), at, attributes)
}

pub(crate) fn new_event(
    kind: &str,
    action: &str,
    id: String,
    at: Timestamp,
    attributes: Labels,
) -> Event {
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
pub(super) fn add_if_changed(changes: &mut Labels, key: &str, old: &str, new: &str) {
    if old == new {
        return;
    }
    for (side, value) in [("old", old), ("new", new)] {
        if !value.is_empty() {
            changes.insert(format!("{key}.{side}"), value.to_owned());
        }
    }
}

impl EventSource for Node {
    fn kind(&self) -> &'static str {
        "node"
    }
    fn last_write(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, previous: &Self) -> Labels {
        let mut changes = Labels::new();
        add_if_changed(
            &mut changes,
            "availability",
            &previous.spec.availability.to_string(),
            &self.spec.availability.to_string(),
        );
        add_if_changed(
            &mut changes,
            "role",
            &previous.spec.role.to_string(),
            &self.spec.role.to_string(),
        );
        add_if_changed(
            &mut changes,
            "state",
            &word(&previous.status.state),
            &word(&self.status.state),
        );
        // Lets subscribers see that the node went down on purpose.
        if (self.goes_down() || self.was_shut_down()) && self.reason() != previous.reason() {
            changes.insert("reason".to_owned(), self.reason().to_owned());
        }
        changes
    }
}

impl EventSource for Service {
    fn kind(&self) -> &'static str {
        "service"
    }
    fn last_write(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, previous: &Self) -> Labels {
        let mut changes = Labels::new();
        let replicas = |service: &Self| {
            service
                .spec
                .replicas()
                .map(|replicas| replicas.to_string())
                .unwrap_or_default()
        };
        add_if_changed(
            &mut changes,
            "replicas",
            &replicas(previous),
            &replicas(self),
        );
        let step = self.scaling.steps.last();
        if let Some(step) = step.filter(|step| step.version > previous.meta.version) {
            changes.insert("replicas.reason".to_owned(), step.why.clone());
        }
        add_if_changed(
            &mut changes,
            "image",
            &previous.spec.task_template.container_spec.image,
            &self.spec.task_template.container_spec.image,
        );
        let update = |service: &Self| {
            service
                .rollout
                .as_ref()
                .map(|rollout| word(&rollout.shown_state()))
                .unwrap_or_default()
        };
        add_if_changed(
            &mut changes,
            "updatestate",
            &update(previous),
            &update(self),
        );
        changes
    }
}

impl EventSource for Network {
    fn kind(&self) -> &'static str {
        "network"
    }
    fn last_write(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, _: &Self) -> Labels {
        Labels::new()
    }
}

impl EventSource for LocalNetwork {
    fn kind(&self) -> &'static str {
        "network"
    }
    fn last_write(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, _: &Self) -> Labels {
        Labels::new()
    }
}

impl<S: FileSpec> EventSource for File<S> {
    fn kind(&self) -> &'static str {
        S::KIND.word()
    }
    fn last_write(&self) -> (u64, Timestamp) {
        (self.meta.version, self.meta.updated_at)
    }
    fn changes(&self, _: &Self) -> Labels {
        Labels::new()
    }
}

/// The types of cluster events.
pub const OURS: [&str; 16] = [
    ALERT,
    BACKUP,
    BUILD,
    "config",
    JOB,
    NAMESPACE,
    "network",
    NETWORK_POLICY,
    "node",
    OPERATION,
    RELEASE,
    "secret",
    SELECTOR_SERVICE,
    "service",
    TASK,
    "volume",
];
