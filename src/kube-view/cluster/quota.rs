//! The usage of ResourceQuotas.

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_state::{Document, NamespaceUsage, State};

use crate::delta::{Delta, Key, key_of};
use crate::json::{self};

/// Returns the resource whose documents count against a quota's entry, if any do.
fn counted_resource(entry: &str) -> Option<&str> {
    match entry.strip_prefix("count/").unwrap_or(entry) {
        "pods" => None,
        "requests.storage" => Some(Kind::PersistentVolumeClaim.key()),
        "services.loadbalancers" | "services.nodeports" => Some(Kind::Service.key()),
        resource => Some(resource),
    }
}

fn used(state: &State, namespace: &str, usage: &NamespaceUsage, entry: &str) -> Value {
    let documents = counted_resource(entry).into_iter();
    let documents = documents.flat_map(|it| state.documents(it, Some(namespace)));
    let count = match entry {
        "cpu" | "requests.cpu" => return json::cpu(usage.nano_cpus),
        "limits.cpu" => return json::cpu(usage.limit_nano_cpus),
        "memory" | "requests.memory" => return json::bytes(usage.memory_bytes),
        "limits.memory" => return json::bytes(usage.limit_memory_bytes),
        "pods" | "count/pods" => return usage.tasks.to_string().into(),
        "requests.storage" => {
            let sizes = documents.filter_map(|it| {
                let claim = it.json();
                k8s::PersistentVolumeClaim::new(&claim)
                    .spec()
                    .resources()
                    .requests()
                    .get("storage")
                    .whole()
            });
            return json::bytes(sizes.fold(0, i64::saturating_add));
        }
        "services.loadbalancers" => documents
            .filter(|it| k8s::Service::new(&it.json()).spec().type_() == "LoadBalancer")
            .count(),
        "services.nodeports" => documents.map(|it| node_ports(&it.json())).sum(),
        _ => documents.count(),
    };
    count.to_string().into()
}

fn node_ports(service: &Value) -> usize {
    let ports = k8s::Service::new(service).spec().ports();
    ports.filter(|it| it.node_port().is_some()).count()
}

/// Returns the last log index at which any of the documents changed that a quota counts.
fn last_counted_change(state: &State, quota: &Value) -> u64 {
    let resources = k8s::ResourceQuota::new(quota)
        .spec()
        .hard()
        .iter()
        .filter_map(|it| counted_resource(it.0));
    resources
        .map(|it| state.documents_written(it))
        .max()
        .unwrap_or(0)
}

pub(crate) fn view(state: &State, document: &Document) -> Value {
    let mut quota = document.json();
    let namespace = &document.key.namespace;
    let usage = state.namespace_usage(namespace);
    let hard = k8s::ResourceQuota::new(&quota).spec().hard();
    let used = hard
        .iter()
        .map(|(entry, _)| (entry, used(state, namespace, &usage, entry)));
    let status = json::compact(
        json!({"hard": hard.json(), "used": Value::from_iter(used)}),
        &[],
    );
    k8s::ResourceQuota::edit(&mut quota).status().set(status);
    let changed = last_counted_change(state, &quota).max(state.touched().assignments());
    json::set_version(&mut quota, document.meta.version.max(changed));
    quota
}

pub(crate) fn affected(delta: &Delta<'_>) -> Vec<Key> {
    let quotas = delta
        .after
        .documents(Kind::ResourceQuota.key(), delta.scope);
    let affected = quotas.filter(|quota| {
        let [old, new] = delta
            .states()
            .map(|it| it.namespace_usage(&quota.key.namespace));
        old != new || last_counted_change(delta.after, &quota.json()) > delta.before.index()
    });
    affected.map(|it| key_of(it)).collect()
}
