//! Events: the stored ones, and those that describe the current state of pods and other objects.
//!
//! A computed event lasts as long as its cause is in the state.

pub(crate) mod object;
pub(crate) mod pod;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_spec::Timestamp;
use swarmr_state::State;

use crate::delta::{Delta, Key, key};
use crate::json::{self, computed, derived_uid, hash, stamp};
use crate::page::key_of;
use crate::pod::find;
use crate::{Change, kinds};

/// The object that some events are about.
struct Subject {
    kind: Kind,
    key: Key,
    uid: String,
    resource_version: String,
}

struct Event {
    is_warning: bool,
    reason: &'static str,
    /// Distinguishes the events of one object that have the same reason.
    id: String,
    message: String,
    first_at: Timestamp,
    last_at: Timestamp,
    count: u64,
    /// The part of the object, such as one container.
    field_path: String,
}

impl Event {
    fn normal(reason: &'static str, at: Timestamp, message: impl Into<String>) -> Self {
        Self {
            is_warning: false,
            reason,
            id: String::new(),
            message: message.into(),
            first_at: at,
            last_at: at,
            count: 1,
            field_path: String::new(),
        }
    }

    fn warning(reason: &'static str, at: Timestamp, message: impl Into<String>) -> Self {
        Self {
            is_warning: true,
            ..Self::normal(reason, at, message)
        }
    }

    fn with_id(self, id: impl ToString) -> Self {
        let id = id.to_string();
        Self { id, ..self }
    }

    fn render(self, subject: &Subject) -> Value {
        let (namespace, name) = &subject.key;
        let resource = subject.kind.resource();
        let parts = [&*subject.uid, self.reason, &self.id, &self.field_path];
        let event_name = format!("{name}.{:016x}", hash(&parts) >> 64);
        let uid = derived_uid(&parts);
        let mut object = computed(Kind::Event, namespace, &event_name, &uid, self.first_at);
        let mut event = k8s::Event::edit(&mut object);
        event
            .metadata()
            .resource_version()
            .set(subject.resource_version.as_str());
        event.involved_object().set(json!({
            "apiVersion": resource.api_version(),
            "kind": resource.kind_name,
            "namespace": namespace,
            "name": name,
            "uid": subject.uid,
        }));
        event
            .involved_object()
            .field_path()
            .set_unless_empty(self.field_path);
        event
            .type_()
            .set(if self.is_warning { "Warning" } else { "Normal" });
        event.reason().set(self.reason);
        event.message().set(self.message);
        event.count().set(self.count.clamp(1, i32::MAX as u64));
        event.first_timestamp().set(stamp(self.first_at));
        event.last_timestamp().set(stamp(self.last_at));
        event.source().component().set("swarmr");
        event.reporting_component().set("swarmr");
        event.reporting_instance().set("");
        object
    }
}

fn stored(state: &State, (namespace, name): &Key) -> Option<Value> {
    json::document(state, Kind::Event, namespace, name).map(json::stored)
}

/// Returns the computed events of all objects with one name.
pub(crate) fn events_for(state: &State, key: &Key) -> Vec<Value> {
    let mut events = Vec::from_iter(
        object::KINDS
            .into_iter()
            .flat_map(|it| object::events(state, it, key)),
    );
    events.extend(
        find::one(state, &key.0, &key.1)
            .into_iter()
            .flat_map(|it| pod::events(state, &it)),
    );
    events
}

pub(crate) fn get(state: &State, namespace: &str, name: &str) -> Option<Value> {
    stored(state, &key(namespace, name)).or_else(|| {
        let mut events = events_for(state, &key(namespace, name.rsplit_once('.')?.0)).into_iter();
        // As in a list, the last one wins if a clock jump gave two events one name.
        events.rfind(|it| k8s::metadata(it).name() == name)
    })
}

pub(crate) fn candidates(delta: &Delta<'_>) -> Vec<Change> {
    let pods = find::candidates(delta);
    let objects = object::KINDS.map(|kind| (kind, kinds::changed_keys(delta, kind.resource())));
    let written = delta.document_keys(Kind::Event.key());
    let mut pairs: BTreeMap<Key, [Option<Value>; 2]> = BTreeMap::new();
    for (side, state) in delta.states().into_iter().enumerate() {
        let pods = pods.iter().filter_map(|pair| pair[side].as_ref());
        let mut events = Vec::from_iter(pods.flat_map(|it| pod::events(state, it)));
        for (kind, keys) in &objects {
            events.extend(
                keys.iter()
                    .flat_map(|key| object::events(state, *kind, key)),
            );
        }
        events.extend(written.iter().filter_map(|key| get(state, &key.0, &key.1)));
        for event in events {
            let key = key_of(&event);
            let event = stored(state, &key).unwrap_or(event);
            pairs.entry(key).or_default()[side] = Some(event);
        }
    }
    let pairs = pairs.into_iter().map(|(key, [before, after])| Change {
        before: before.or_else(|| stored(delta.before, &key)),
        after: after.or_else(|| stored(delta.after, &key)),
    });
    pairs.collect()
}
