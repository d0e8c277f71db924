//! The part of a pod that all tasks of one spec share.

use serde_json::{Value, json};
use swarmr_kube_model::names::ROOT_CA;
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::{Kind, complete};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ContainerRef;
use swarmr_spec::service::Resources;

use super::swarm;
use crate::json::{self, items, push, text};

const TOKEN_VOLUME: &str = "kube-api-access";
const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const CONTAINER_LISTS: [&str; 2] = ["initContainers", "containers"];

/// Returns the pod template of a workload, or the equivalent of a Swarm service's spec.
pub(crate) fn pod_template(spec: &ServiceSpec, namespace: &str) -> Value {
    match spec.workload() {
        Some(workload) => serde_json::from_str(&workload.template).unwrap_or_default(),
        None => swarm::template(spec, namespace),
    }
}

/// A pod's spec, and the facts about it that its status needs.
#[derive(Debug, PartialEq)]
pub(super) struct Template {
    pub(super) spec: Value,
    pub(super) init_containers: Vec<Container>,
    /// Ordered by name, as their statuses are.
    pub(super) containers: Vec<Container>,
    pub(super) qos_class: &'static str,
    pub(super) grace_seconds: i64,
    pub(super) uses_host_network: bool,
}

#[derive(Debug, PartialEq)]
pub(super) struct Container {
    pub(super) name: String,
    pub(super) image: String,
    /// Whether it is an init container other than a sidecar.
    pub(super) completes: bool,
}

impl Template {
    /// Returns the spec of a task's pod, with the defaults that apply only to pods.
    pub(super) fn of_tasks(native: &ServiceSpec, namespace: &str) -> Self {
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {}});
        pod["spec"] = pod_template(native, namespace)["spec"].take();
        for_each_container(&mut pod["spec"], native, add_default_resources);
        if let Some(workload) = native
            .workload()
            .filter(|it| !it.service_account.is_empty())
        {
            pod["spec"]["serviceAccountName"] = workload.service_account.as_str().into();
        }
        complete(Kind::Pod.resource(), &mut pod, None);
        let mut spec = pod["spec"].take();
        spec["priority"] = native.priority().into();
        Self::new(spec, Some(native))
    }

    pub(super) fn new(mut spec: Value, native: Option<&ServiceSpec>) -> Self {
        if let Some(native) = native {
            add_token(&mut spec, native);
        }
        let [init_containers, mut containers] = CONTAINER_LISTS.map(|list| {
            let containers = items(&spec[list]).iter().map(|it| Container {
                name: text(&it["name"]).to_owned(),
                image: text(&it["image"]).to_owned(),
                completes: list == "initContainers" && it["restartPolicy"] != "Always",
            });
            containers.collect::<Vec<_>>()
        });
        containers.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            init_containers,
            containers,
            qos_class: qos_class(&spec),
            grace_seconds: spec["terminationGracePeriodSeconds"].as_i64().unwrap_or(30),
            uses_host_network: spec["hostNetwork"] == true,
            spec,
        }
    }
}

fn containers_mut(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = spec.as_object_mut().into_iter().flatten();
    let lists = fields.filter(|(key, _)| CONTAINER_LISTS.contains(&key.as_str()));
    lists.filter_map(|(_, it)| it.as_array_mut()).flatten()
}

fn for_each_container(
    spec: &mut Value,
    native: &ServiceSpec,
    mut change: impl FnMut(&mut Value, ContainerRef<'_>),
) {
    for container in containers_mut(spec) {
        if let Some(native) = native.containers().find(|it| container["name"] == it.name) {
            change(container, native);
        }
    }
}

/// Adds the native amounts that the template lacks, such as the defaults of a LimitRange.
fn add_default_resources(container: &mut Value, native: ContainerRef<'_>) {
    let limits = container["resources"]["limits"].clone();
    for (key, amounts) in [
        ("requests", native.reservations()),
        ("limits", native.limits()),
    ] {
        for (resource, amount) in amounts.into_iter().flat_map(quantities) {
            // A request defaults to the limit, in the limit's own notation.
            if limits[resource].is_null() && container["resources"][key][resource].is_null() {
                container["resources"][key][resource] = amount;
            }
        }
    }
}

pub(super) fn quantities(amounts: &Resources) -> impl Iterator<Item = (&'static str, Value)> {
    let cpu = (amounts.nano_cpus > 0).then(|| ("cpu", json::cpu(amounts.nano_cpus)));
    let memory = (amounts.memory_bytes > 0).then(|| ("memory", json::bytes(amounts.memory_bytes)));
    cpu.into_iter().chain(memory)
}

/// Shows the service account's files in the containers into which lowering mounted them.
fn add_token(spec: &mut Value, native: &ServiceSpec) {
    if !native.is_workload() || has_token_volume(spec) {
        return;
    }
    let mut is_mounted = false;
    for_each_container(spec, native, |container, native| {
        let mut own = items(&container["volumeMounts"]).iter();
        if (native.options.volume_mounts.iter()).any(|it| it.target == TOKEN_PATH)
            && !own.any(|it| it["mountPath"] == TOKEN_PATH)
        {
            let mount = json!({"name": TOKEN_VOLUME, "mountPath": TOKEN_PATH, "readOnly": true});
            push(&mut container["volumeMounts"], mount);
            is_mounted = true;
        }
    });
    if is_mounted {
        let namespace = json!({"apiVersion": "v1", "fieldPath": "metadata.namespace"});
        let sources = json!([
            {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
            {"configMap": {"name": ROOT_CA, "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": namespace}]}},
        ]);
        let projected = json!({"defaultMode": 0o644, "sources": sources});
        let volume = json!({"name": TOKEN_VOLUME, "projected": projected});
        push(&mut spec["volumes"], volume);
    }
}

pub(super) fn has_token_volume(spec: &Value) -> bool {
    (items(&spec["volumes"]).iter()).any(|it| it["name"] == TOKEN_VOLUME)
}

/// Reverses [`add_token`].
pub(super) fn remove_token(spec: &mut Value) {
    let remove = |object: &mut Value, list: &str| {
        let others = items(&object[list]).iter();
        let others = others.filter(|it| it["name"] != TOKEN_VOLUME).cloned();
        let others = others.collect();
        json::set(object, list, others);
    };
    remove(spec, "volumes");
    containers_mut(spec).for_each(|container| remove(container, "volumeMounts"));
}

fn qos_class(spec: &Value) -> &'static str {
    let mut has_any = false;
    let mut is_guaranteed = true;
    for container in CONTAINER_LISTS.iter().flat_map(|list| items(&spec[list])) {
        for resource in ["cpu", "memory"] {
            let [request, limit] = ["requests", "limits"].map(|key| {
                let amount = Quantity::from_json(&container["resources"][key][resource]);
                amount.map_or(0, |it| it.milli())
            });
            has_any |= request > 0 || limit > 0;
            is_guaranteed &= limit > 0 && request == limit;
        }
    }
    match (has_any, is_guaranteed) {
        (false, _) => "BestEffort",
        (true, false) => "Burstable",
        (true, true) => "Guaranteed",
    }
}
