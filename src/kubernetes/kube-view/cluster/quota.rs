//! The usage of ResourceQuotas, and the errors of pods that wait for one.

use serde_json::{Value, json};
use swarmr_kube_model::quota::{self, Demand, Tracked};
use swarmr_kube_model::{Kind, Status, k8s};
use swarmr_state::objects::task::Waiting;
use swarmr_state::{Document, NamespaceUsage, State, Task};

use crate::delta::{Delta, Key, key_of};
use crate::json::{self};

/// Returns the resource whose documents count against a quota's entry, if any do.
fn counted_resource(entry: &str) -> Option<&str> {
    match Tracked::of(entry) {
        Tracked::Documents { resource, .. } => Some(resource),
        _ => None,
    }
}

fn used(state: &State, namespace: &str, usage: &NamespaceUsage, entry: &str) -> String {
    match Tracked::of(entry) {
        Tracked::Native(resource) => {
            quota::format_native(resource, usage.amount(resource).unwrap_or(0))
        }
        Tracked::Documents {
            resource,
            class,
            measure,
        } => {
            let built_in = quota::built_in_name(resource);
            let documents = state.documents(resource, Some(namespace));
            let others = documents.filter(|it| built_in != Some(&it.key.name));
            measure
                .format(measure.sum(others, |it| it.json(), class) + i64::from(built_in.is_some()))
        }
        _ => "0".to_owned(),
    }
}

/// Returns the error with which Kubernetes would refuse the pod of a task that waits for quota.
pub(crate) fn refusal(state: &State, task: &Task) -> Option<String> {
    let Waiting::Quota(wait) = task.waiting.as_deref()? else {
        return None;
    };
    let recorded = Demand {
        resource: wait.resource,
        requested: wait.needed,
        used: wait.used,
    };
    let used = state.namespace_usage(&wait.namespace);
    let requested = NamespaceUsage::of_task(state.spec_of(task)?);
    let demand = |resource| {
        if resource == recorded.resource {
            return Some(recorded);
        }
        Some(Demand {
            resource,
            requested: requested.amount(resource)?,
            used: used.amount(resource)?,
        })
    };
    let mut quotas = state.documents(Kind::ResourceQuota.key(), Some(&wait.namespace));
    let why = quotas
        .find_map(|it| quota::exceeded_by_pod(k8s::ResourceQuota::new(&it.json()), demand))
        .unwrap_or_else(|| recorded.exceeded(&wait.namespace, wait.limit));
    Some(Status::forbidden(Kind::Pod.resource(), &state.pod_name(task), why).message)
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
