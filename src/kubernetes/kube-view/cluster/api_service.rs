//! APIServices, one for each version of a built-in API group.

use serde_json::{Value, json};
use swarmr_kube_model::{Kind, Registry, Resource, k8s};
use swarmr_state::State;

use crate::delta::{Key, key};
use crate::json;

fn name_of(resource: &Resource) -> String {
    format!("{}.{}", resource.version, resource.group)
}

pub(crate) fn keys() -> Vec<Key> {
    let registry = Registry::default();
    let resources = registry.resources();
    resources.map(|it| key("", &name_of(it))).collect()
}

pub(crate) fn get(state: &State, name: &str) -> Option<Value> {
    let registry = Registry::default();
    let resource = registry.resources().find(|it| name_of(it) == name)?;
    let created_at = state.cluster()?.meta.created_at;
    let uid = json::derived_uid(&[Kind::APIService.key(), name]);
    let mut object = json::computed(Kind::APIService, "", name, &uid, created_at);
    let mut service = k8s::APIService::edit(&mut object);
    let mut spec = service.spec();
    spec.group().set_unless_empty(resource.group.as_str());
    spec.version().set(resource.version.as_str());
    spec.group_priority_minimum().set(17_000);
    spec.version_priority().set(15);
    service.status().conditions().push(json!({
        "type": "Available",
        "status": "True",
        "lastTransitionTime": json::stamp(created_at),
        "reason": "Local",
        "message": "Local APIServices are always available",
    }));
    json::set_version(&mut object, 1);
    Some(object)
}
