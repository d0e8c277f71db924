//! Pods, which are views of tasks.

pub(crate) mod find;
mod status;
pub(crate) mod swarm;
pub(crate) mod template;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;

use serde::Serialize;
use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::TASK_ANNOTATION;
use swarmr_kube_model::selector::Filter;
use swarmr_spec::kubernetes::{self, WorkloadKind};
use swarmr_spec::redact::{redact_kubernetes, redacted_json};
use swarmr_spec::service::Labels;
use swarmr_spec::template::ORDINAL;
use swarmr_spec::{Nanos, NetworkId, NodeId, ServiceId, ServiceSpec};
use swarmr_state::{State, Task};

use self::find::Pod;
use self::status::{Host, Status, Time};
use self::template::Template;
use crate::delta::Delta;
use crate::json::{self};
use crate::{Change, Redaction, workload};

const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

pub(crate) fn get(state: &State, namespace: &str, name: &str) -> Option<Value> {
    Renderer::new(state).object(&find::one(state, namespace, name)?)
}

/// Writes the pods that pass a filter without fields. Most are serialized without building values.
pub(crate) fn write_items(
    state: &State,
    scope: Option<&str>,
    filter: &Filter,
    redaction: Redaction,
    out: &mut Vec<u8>,
) {
    let mut renderer = Renderer::new(state);
    renderer.redaction = redaction;
    out.push(b'[');
    let start = out.len();
    for pod in find::all(state, scope) {
        renderer.write(&pod, filter, out);
    }
    if out.len() > start {
        out.pop();
    }
    out.push(b']');
}

pub(crate) fn candidates(delta: &Delta<'_>) -> Vec<Change> {
    let [mut before, mut after] = delta.states().map(Renderer::new);
    let changes = find::candidates(delta)
        .into_iter()
        .map(|[old, new]| Change {
            before: old.and_then(|pod| before.object(&pod)),
            after: new.and_then(|pod| after.object(&pod)),
        });
    changes.collect()
}

/// Removes what the view of a bare pod adds to its `stored` document.
pub(crate) fn remove_computed(pod: &mut Value, stored: &Value) {
    json::remove_annotation(pod, TASK_ANNOTATION);
    let stored = k8s::Pod::new(stored).spec();
    let mut pod = k8s::Pod::edit(pod);
    pod.spec().ephemeral_containers().take();
    if stored.node_name().is_empty() {
        pod.spec().node_name().take();
    }
    if !template::has_token_volume(stored) {
        template::remove_token(pod.spec().json());
    }
}

/// Returns the last log index at which anything changed that a pod shows.
pub(crate) fn version(state: &State, pod: &Pod<'_>) -> u64 {
    let stored = pod.document.map_or(0, |it| it.meta.version);
    let Some(task) = pod.task else {
        // A bare pod may have lost its task.
        let service = pod.document.and_then(|it| it.content.service);
        return stored.max(service.map_or(0, |it| state.service_changed(it)));
    };
    let node = task.node.and_then(|node| state.node(node));
    let service = state.service_or_departed(task.service);
    (stored.max(task.meta.version))
        .max(node.map_or(0, |it| it.meta.version))
        .max(service.map_or(0, |it| it.spec_written))
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Metadata<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    generate_name: Option<&'a str>,
    namespace: &'a str,
    uid: String,
    resource_version: String,
    generation: u8,
    creation_timestamp: Time,
    #[serde(skip_serializing_if = "Option::is_none")]
    deletion_timestamp: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deletion_grace_period_seconds: Option<i64>,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    annotations: Labels,
    #[serde(skip_serializing_if = "Value::is_null")]
    owner_references: &'a Value,
}

/// What the pods of one spec version and job run have in common.
struct Shared {
    template: Template,
    owners: Value,
    /// The spec as JSON, without `nodeName` and the closing brace. `None` if more than the node
    /// differs between the pods.
    open_spec: Option<Vec<u8>>,
}

/// Renders the pods of one state, and caches what they share.
pub(crate) struct Renderer<'a> {
    state: &'a State,
    shared: BTreeMap<(ServiceId, u64, Option<u64>), Rc<Shared>>,
    hosts: BTreeMap<NodeId, Rc<Host>>,
    /// Only for [`Self::write`], whose pods cannot be redacted afterwards.
    redaction: Redaction,
}

impl<'a> Renderer<'a> {
    pub(crate) const fn new(state: &'a State) -> Self {
        Self {
            state,
            shared: BTreeMap::new(),
            hosts: BTreeMap::new(),
            redaction: Redaction::Nothing,
        }
    }

    /// Renders a pod, unless its labels or its node show that the filter excludes it.
    pub(crate) fn unless_excluded(&mut self, pod: &Pod<'_>, filter: &Filter) -> Option<Value> {
        if let Some(task) = pod
            .task
            .filter(|_| pod.document.is_none() && !filter.is_empty())
        {
            let node = filter
                .field("spec.nodeName")
                .filter(|name| !name.is_empty());
            let host = node.and_then(|_| self.host(task));
            // A pod that is not placed yet may still name its node.
            let is_other_node = host.is_some_and(|host| Some(host.name.as_str()) != node);
            if is_other_node || !filter.matches_labels(&self.state.pod_labels(task)) {
                return None;
            }
        }
        self.object(pod)
    }

    fn object(&mut self, pod: &Pod<'_>) -> Option<Value> {
        let host = pod.task.and_then(|task| self.host(task));
        let native = pod.task.and_then(|task| self.state.spec_of(task));
        let mut object;
        if let Some(document) = pod.document {
            object = document.json();
            let service = document
                .content
                .service
                .and_then(|it| self.state.service(it));
            let native = native.or(service.map(|it| &it.spec));
            let template = Template::new(
                k8s::Pod::edit(&mut object).spec().take(),
                native.map(AsRef::as_ref),
            );
            let ephemeral = pod.task.map(|it| self.state.ephemeral_containers(it.id));
            let template = template.with_ephemeral(ephemeral.unwrap_or_default());
            k8s::Pod::edit(&mut object).status().set(json!(self.status(
                pod,
                &template,
                host.as_deref()
            )));
            k8s::Pod::edit(&mut object).spec().set(template.spec);
            json::set_version(&mut object, version(self.state, pod));
            if let Some(task) = pod.task {
                k8s::Pod::edit(&mut object)
                    .metadata()
                    .annotations()
                    .insert(TASK_ANNOTATION, task.id.to_string());
            }
        } else {
            let (task, native) = pod.task.zip(native)?;
            let shared = self.shared(pod.namespace, task, native);
            object = json!({
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": self.metadata(pod, task, &shared, self.state.pod_labels(task)),
                "status": self.status(pod, &shared.template, host.as_deref()),
            });
            k8s::Pod::edit(&mut object)
                .spec()
                .set(shared.template.spec.clone());
            if has_identity(native) {
                self.add_identity(k8s::Pod::edit(&mut object).spec().json(), task, native);
            }
        }
        if let Some(host) = host {
            k8s::Pod::edit(&mut object)
                .spec()
                .node_name()
                .set(host.name.as_str());
        }
        Some(object)
    }

    /// Writes a pod and a comma, if it passes the filter.
    fn write(&mut self, pod: &Pod<'_>, filter: &Filter, out: &mut Vec<u8>) {
        let task = pod.task.filter(|_| pod.document.is_none());
        if let Some((task, native)) = task.and_then(|it| Some((it, self.state.spec_of(it)?))) {
            let labels = self.state.pod_labels(task);
            if !filter.matches_labels(&labels) {
                return;
            }
            let shared = self.shared(pod.namespace, task, native);
            let host = self.host(task);
            if let Some(spec) = &shared.open_spec {
                out.extend_from_slice(br#"{"apiVersion":"v1","kind":"Pod","metadata":"#);
                json::write(out, &self.metadata(pod, task, &shared, labels));
                out.extend_from_slice(br#","spec":"#);
                out.extend_from_slice(spec);
                if let Some(host) = &host {
                    out.extend_from_slice(br#","nodeName":"#);
                    json::write(out, &host.name);
                }
                out.extend_from_slice(br#"},"status":"#);
                json::write(out, &self.status(pod, &shared.template, host.as_deref()));
                out.extend_from_slice(b"},");
                return;
            }
        }
        if let Some(mut object) = self.object(pod).filter(|it| filter.matches(it)) {
            self.redaction.apply(&mut object);
            json::write(out, &object);
            out.push(b',');
        }
    }

    fn shared(&mut self, namespace: &str, task: &Task, native: &ServiceSpec) -> Rc<Shared> {
        let key = (task.service, task.spec_version, task.slot.run());
        let ephemeral = self.state.ephemeral_containers(task.id);
        let is_redacted = self.redaction.covers(native);
        let render = || {
            let mut template = Template::of_tasks(native, namespace).with_ephemeral(ephemeral);
            if is_redacted {
                redact_kubernetes(&mut template.spec);
            }
            let is_uniform =
                !has_identity(native) && k8s::PodSpec::new(&template.spec).node_name().is_empty();
            let open_spec = is_uniform.then(|| {
                let mut spec = Vec::new();
                json::write(&mut spec, &template.spec);
                spec.pop();
                spec
            });
            Rc::new(Shared {
                template,
                owners: workload::owners_of_pod(self.state, task, native, namespace),
                open_spec,
            })
        };
        if ephemeral.is_empty() {
            self.shared.entry(key).or_insert_with(render).clone()
        } else {
            render()
        }
    }

    fn host(&mut self, task: &Task) -> Option<Rc<Host>> {
        let id = task.node?;
        let host = self.hosts.entry(id).or_insert_with(|| {
            let node = self.state.node(id);
            Rc::new(Host {
                name: node.map_or_else(|| id.to_string(), |it| self.state.kubernetes_node_name(it)),
                address: node.map(|it| it.data_path_addr),
                node: node.cloned(),
            })
        });
        Some(host.clone())
    }

    fn metadata<'b>(
        &self,
        pod: &'b Pod<'_>,
        task: &Task,
        shared: &'b Shared,
        labels: Labels,
    ) -> Metadata<'b> {
        let mut annotations = self.state.pod_annotations(task);
        if self.redaction == Redaction::Everything {
            for text in annotations.values_mut() {
                *text = redacted_json(text);
            }
        }
        annotations.insert(TASK_ANNOTATION.to_owned(), task.id.to_string());
        let template = &shared.template;
        if template.containers.len() > 1
            && let Some(native) = self.state.spec_of(task).filter(|it| !it.is_workload())
        {
            let main = native.main_container().name.to_owned();
            annotations
                .entry(DEFAULT_CONTAINER.to_owned())
                .or_insert(main);
        }
        let is_terminating = !task.is_wanted() && !task.has_ended();
        let grace = is_terminating.then_some(template.grace_seconds);
        let workload = self.state.workload_of(task);
        let is_bare = workload.is_some_and(|workload| workload.kind == WorkloadKind::Pod);
        let prefix = pod.name.rfind('-').filter(|_| !is_bare);
        Metadata {
            name: &pod.name,
            generate_name: prefix.map(|dash| &pod.name[..=dash]),
            namespace: pod.namespace,
            uid: self.state.pod_uid(task),
            resource_version: json::version(version(self.state, pod)),
            generation: 1,
            creation_timestamp: Time(task.meta.created_at),
            deletion_timestamp: grace.map(|it| Time(task.meta.updated_at + Nanos::from_secs(it))),
            deletion_grace_period_seconds: grace,
            labels,
            annotations,
            owner_references: &shared.owners,
        }
    }

    fn status<'b>(&self, pod: &Pod<'b>, template: &'b Template, host: Option<&Host>) -> Status<'b> {
        match pod.task {
            Some(task) => {
                let stored = pod.document.map(|it| it.json());
                let generation = stored.and_then(|it| k8s::metadata(&it).generation());
                Status::of(task, template, host, self.address(task)).at(generation.unwrap_or(1))
            }
            None => Status::pending(template),
        }
    }

    /// Returns a task's address on the pods' network, or else on its first network.
    fn address(&self, task: &Task) -> Option<Ipv4Addr> {
        let is_for_pods = |id: NetworkId| {
            let network = self.state.network(id);
            network.is_some_and(|it| it.name() == kubernetes::NETWORK)
        };
        let mut attachments = task.attachments.iter();
        let preferred = attachments.find(|it| is_for_pods(it.network));
        Some(preferred.or(task.attachments.first())?.address)
    }

    /// Adds the host name and the claims that belong to a task's slot.
    fn add_identity(&self, spec: &mut Value, task: &Task, native: &ServiceSpec) {
        let Some(workload) = native.workload() else {
            return;
        };
        let mut spec = k8s::PodSpec::edit(spec);
        spec.hostname().set(self.state.pod_hostname(task));
        spec.subdomain()
            .set_unless_empty(workload.subdomain.as_str());
        let ordinal = task.slot.number().unwrap_or(0).saturating_sub(1);
        let suffix = format!("-{}-{ORDINAL}", workload.name);
        for name in workload
            .claims
            .iter()
            .rev()
            .filter_map(|it| it.strip_suffix(&suffix))
        {
            let claim = json!({"claimName": format!("{name}-{}-{ordinal}", workload.name)});
            spec.volumes().retain(|it| it.name() != name);
            let mut volumes = vec![json!({"name": name, "persistentVolumeClaim": claim})];
            volumes.extend_from_slice(swarmr_kube_model::json::items(&spec.volumes().take()));
            spec.volumes().set(volumes);
        }
    }
}

fn has_identity(native: &ServiceSpec) -> bool {
    let workload = native.workload();
    workload.is_some_and(|it| it.kind == WorkloadKind::StatefulSet || it.is_indexed())
}
