//! The part of a pod that all tasks of one spec share.

use serde_json::{Value, json};
use swarmr_kube_model::k8s::{self, Bound};
use swarmr_kube_model::names::ROOT_CA;
use swarmr_kube_model::{Kind, complete};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerRef, EphemeralContainer};

use super::swarm;
use crate::json::{self};

const TOKEN_VOLUME: &str = "kube-api-access";
const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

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
    /// Also ordered by name.
    pub(super) ephemeral_containers: Vec<Container>,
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
        let mut spec = k8s::PodTemplateSpec::edit(&mut pod_template(native, namespace))
            .spec()
            .take();
        for_each_container(&mut spec, native, add_default_resources);
        if let Some(workload) = native
            .workload()
            .filter(|it| !it.service_account.is_empty())
        {
            k8s::PodSpec::edit(&mut spec)
                .service_account_name()
                .set(workload.service_account.as_str());
            if k8s::PodSpec::new(&spec).image_pull_secrets().is_empty() {
                for name in &workload.pull_secrets {
                    k8s::PodSpec::edit(&mut spec)
                        .image_pull_secrets()
                        .push(json!({"name": name}));
                }
            }
        }
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {}});
        k8s::Pod::edit(&mut pod).spec().set(spec);
        complete(Kind::Pod.resource(), &mut pod, None);
        swarmr_kube_model::tolerations::add_defaults(&mut pod, None);
        let mut pod = k8s::Pod::edit(&mut pod);
        pod.spec().priority().set(native.priority());
        let preempts = native.swarmr.as_ref().and_then(|it| it.preempt) != Some(false);
        let policy = if preempts {
            "PreemptLowerPriority"
        } else {
            "Never"
        };
        pod.spec().preemption_policy().set(policy);
        if native.workload().is_some_and(|it| it.is_indexed()) {
            k8s::containers_mut(pod.spec().json()).for_each(add_completion_index);
        }
        Self::new(pod.spec().take(), Some(native))
    }

    pub(super) fn new(mut spec: Value, native: Option<&ServiceSpec>) -> Self {
        if let Some(native) = native {
            add_token(&mut spec, native);
        }
        let pod = k8s::PodSpec::new(&spec);
        let describe = |container: k8s::Container<'_>, completes| Container {
            name: container.name().to_owned(),
            image: container.image().to_owned(),
            completes,
        };
        let mut containers = Vec::from_iter(pod.containers().map(|it| describe(it, false)));
        containers.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            init_containers: pod
                .init_containers()
                .map(|it| describe(it, !it.is_sidecar()))
                .collect(),
            containers,
            ephemeral_containers: Vec::new(),
            qos_class: qos_class(pod),
            grace_seconds: pod.termination_grace_period_seconds().unwrap_or(30),
            uses_host_network: pod.host_network(),
            spec,
        }
    }

    /// Adds the containers that only one pod has.
    pub(super) fn with_ephemeral(mut self, added: &[EphemeralContainer]) -> Self {
        for ephemeral in added {
            let definition = serde_json::from_str(&ephemeral.definition).unwrap_or_default();
            k8s::PodSpec::edit(&mut self.spec)
                .ephemeral_containers()
                .push(definition);
            self.ephemeral_containers.push(Container {
                name: ephemeral.container.name.clone(),
                image: ephemeral.container.container_spec.image.clone(),
                completes: false,
            });
        }
        self.ephemeral_containers
            .sort_by(|a, b| a.name.cmp(&b.name));
        self
    }
}

fn add_completion_index(container: &mut Value) {
    const VARIABLE: &str = "JOB_COMPLETION_INDEX";
    if k8s::Container::new(container)
        .env()
        .all(|it| it.name() != VARIABLE)
    {
        let path = "metadata.labels['batch.kubernetes.io/job-completion-index']";
        let source = json!({"fieldRef": {"apiVersion": "v1", "fieldPath": path}});
        let variable = json!({"name": VARIABLE, "valueFrom": source});
        k8s::Container::edit(container).env().push(variable);
    }
}

fn for_each_container(
    spec: &mut Value,
    native: &ServiceSpec,
    mut change: impl FnMut(&mut Value, ContainerRef<'_>),
) {
    for container in k8s::containers_mut(spec) {
        if let Some(native) = native
            .containers()
            .find(|it| k8s::Container::new(container).name() == it.name)
        {
            change(container, native);
        }
    }
}

/// Adds the native amounts that the template lacks, such as the defaults of a LimitRange.
fn add_default_resources(container: &mut Value, native: ContainerRef<'_>) {
    let written = k8s::Container::new(container).resources();
    let mut missing = Vec::from_iter(quantities(native));
    // A request defaults to the limit, in the limit's own notation.
    missing.retain(|(bound, resource, _)| {
        !written
            .limits()
            .get(resource)
            .or(written.list(*bound).get(resource))
            .is_set()
    });
    for (bound, resource, amount) in missing {
        k8s::Container::edit(container)
            .resources()
            .list(bound)
            .insert(resource, amount);
    }
}

/// Returns a container's requests and limits, with the name of each resource.
pub(super) fn quantities(
    native: ContainerRef<'_>,
) -> impl Iterator<Item = (Bound, &'static str, Value)> {
    let lists = [
        (Bound::Request, native.reservations()),
        (Bound::Limit, native.limits()),
    ];
    let lists = lists
        .into_iter()
        .filter_map(|(bound, amounts)| Some((bound, amounts?)));
    lists.flat_map(|(bound, amounts)| {
        let cpu = (amounts.nano_cpus > 0).then(|| (bound, "cpu", json::cpu(amounts.nano_cpus)));
        let memory = (amounts.memory_bytes > 0)
            .then(|| (bound, "memory", json::bytes(amounts.memory_bytes)));
        cpu.into_iter().chain(memory)
    })
}

/// Shows the service account's files in the containers into which lowering mounted them.
fn add_token(spec: &mut Value, native: &ServiceSpec) {
    if !native.is_workload() || has_token_volume(k8s::PodSpec::new(spec)) {
        return;
    }
    let mut is_mounted = false;
    for_each_container(spec, native, |container, native| {
        let mut existing_mounts = k8s::Container::new(container).volume_mounts();
        if (native.options.volume_mounts.iter()).any(|it| it.target == TOKEN_PATH)
            && !existing_mounts.any(|it| it.mount_path() == TOKEN_PATH)
        {
            let mount = json!({"name": TOKEN_VOLUME, "mountPath": TOKEN_PATH, "readOnly": true});
            k8s::Container::edit(container).volume_mounts().push(mount);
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
        k8s::PodSpec::edit(spec).volumes().push(volume);
    }
}

pub(super) fn has_token_volume(spec: k8s::PodSpec<'_>) -> bool {
    spec.volumes().any(|it| it.name() == TOKEN_VOLUME)
}

/// Reverses [`add_token`].
pub(super) fn remove_token(spec: &mut Value) {
    k8s::PodSpec::edit(spec)
        .volumes()
        .retain(|it| it.name() != TOKEN_VOLUME);
    for container in k8s::containers_mut(spec) {
        k8s::Container::edit(container)
            .volume_mounts()
            .retain(|it| it.name() != TOKEN_VOLUME);
    }
}

fn qos_class(spec: k8s::PodSpec<'_>) -> &'static str {
    let mut has_any = false;
    let mut is_guaranteed = true;
    for container in spec.all_containers() {
        for resource in ["cpu", "memory"] {
            let request = container
                .resources()
                .requests()
                .get(resource)
                .milli()
                .unwrap_or(0);
            let limit = container
                .resources()
                .limits()
                .get(resource)
                .milli()
                .unwrap_or(0);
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
