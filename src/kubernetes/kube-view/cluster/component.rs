//! ComponentStatuses. A manager does the work of all these components, so they are healthy whenever
//! it answers a read.

use serde_json::{Value, json};
use swarmr_kube_model::{Kind, k8s};
use swarmr_state::State;

use crate::delta::{Key, key};
use crate::json;

const NAMES: [&str; 3] = ["controller-manager", "etcd-0", "scheduler"];

pub(crate) fn keys() -> Vec<Key> {
    NAMES.into_iter().map(|name| key("", name)).collect()
}

pub(crate) fn get(state: &State, name: &str) -> Option<Value> {
    let cluster = state.cluster().filter(|_| NAMES.contains(&name))?;
    let kind = Kind::ComponentStatus;
    let uid = json::derived_uid(&[kind.key(), name]);
    let mut object = json::computed(kind, "", name, &uid, cluster.meta.created_at);
    k8s::ComponentStatus::edit(&mut object)
        .conditions()
        .push(json!({"type": "Healthy", "status": "True", "message": "ok"}));
    json::set_version(&mut object, 1);
    Some(object)
}
