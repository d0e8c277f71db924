//! Workloads: their documents with a status, and Swarm's services in the same form.

pub(crate) mod autoscaler;
pub(crate) mod budget;
pub(crate) mod job;
mod replicas;
pub(crate) mod revision;
pub(crate) mod scale;
mod swarm;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_spec::kubernetes::{self, WorkloadKind};
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::{Document, Service, State, Task, run_job_name, run_job_uid};

use crate::delta::{Delta, Key, key};
use crate::json::{self, controlled_by};

pub(crate) const REVISION_ANNOTATION: &str = "deployment.kubernetes.io/revision";

/// Returns the kind and the name of the object that represents a service.
fn identity<'a>(spec: &'a ServiceSpec, namespace: &str) -> (Kind, &'a str) {
    let Some(workload) = spec.workload() else {
        let kind = match spec.mode {
            Mode::Replicated(_) => Kind::Deployment,
            Mode::Global(_) => Kind::DaemonSet,
            Mode::ReplicatedJob(_) | Mode::GlobalJob(_) => Kind::Job,
        };
        return (kind, short_name(namespace, &spec.name));
    };
    let kind = match workload.kind {
        WorkloadKind::Deployment => Kind::Deployment,
        WorkloadKind::StatefulSet => Kind::StatefulSet,
        WorkloadKind::DaemonSet => Kind::DaemonSet,
        WorkloadKind::Job => Kind::Job,
        WorkloadKind::CronJob => Kind::CronJob,
        WorkloadKind::Pod => Kind::Pod,
    };
    (kind, &workload.name)
}

/// Returns a document's service. It is gone while the document waits for its finalizers.
fn service_of<'a>(state: &'a State, document: &Document) -> Option<&'a Service> {
    state.service(document.content.service?).map(AsRef::as_ref)
}

fn swarm_service<'a>(state: &'a State, kind: Kind, key: (&str, &str)) -> Option<&'a Service> {
    let (namespace, name) = key;
    let qualified = qualify(namespace, name);
    // The prefix in a service's name may differ from its namespace in case.
    let service = state.service_named(&qualified).or_else(|| {
        let similar = state.services_that_may_own_pod(namespace, name).into_iter();
        let mut services = similar.filter_map(|service| state.service(service.id));
        services.find(|it| it.name().eq_ignore_ascii_case(&qualified) && it.name().ends_with(name))
    })?;
    let is_match = !service.spec.is_workload()
        && state.namespace_of(service.name()) == namespace
        && identity(&service.spec, namespace) == (kind, name);
    is_match.then_some(service)
}

/// Returns the service behind the workload of that kind and name.
pub(crate) fn find<'a>(state: &'a State, kind: Kind, key: (&str, &str)) -> Option<&'a Service> {
    match json::document(state, kind, key.0, key.1) {
        Some(document) => service_of(state, document),
        None => swarm_service(state, kind, key),
    }
}

pub(crate) fn get(state: &State, kind: Kind, key: (&str, &str)) -> Option<Value> {
    let (mut object, service, written) = match json::document(state, kind, key.0, key.1) {
        Some(document) => (
            document.json(),
            service_of(state, document),
            document.meta.version,
        ),
        None => match swarm_service(state, kind, key) {
            Some(service) => (swarm::object(state, service, kind, key), Some(service), 0),
            None if kind == Kind::Job => return job::of_cron_job(state, key),
            None => return None,
        },
    };
    if let Some(replicas) = service.and_then(|it| it.spec.replicas()) {
        k8s::Workload::edit(&mut object)
            .spec()
            .replicas()
            .set(replicas);
    }
    let started = service.filter(|it| {
        kind == Kind::Deployment
            && !replicas::is_unstarted(k8s::Deployment::new(&object).spec(), it)
    });
    if let Some(workload) = started.and_then(|it| it.spec.workload()) {
        k8s::Workload::edit(&mut object)
            .metadata()
            .annotations()
            .insert(REVISION_ANNOTATION, workload.revision.to_string());
    }
    let status = match kind {
        Kind::Deployment => replicas::deployment(state, k8s::Deployment::new(&object), service),
        Kind::StatefulSet => replicas::stateful_set(state, k8s::StatefulSet::new(&object), service),
        Kind::DaemonSet => replicas::daemon_set(state, k8s::DaemonSet::new(&object), service),
        Kind::Job => job::status(
            state,
            k8s::Job::new(&object),
            service.and_then(job::newest_run),
        ),
        _ => job::cron_job_status(service, key.0),
    };
    k8s::Workload::edit(&mut object).status().set(status);
    let mut version = written.max(service.map_or(0, |it| state.service_changed(it.id)));
    if kind == Kind::DaemonSet {
        version = state
            .nodes()
            .map(|it| it.meta.version)
            .fold(version, u64::max);
    }
    json::set_version(&mut object, version);
    Some(object)
}

/// Returns the keys of the objects of a kind that a service may implement.
fn keys_of(state: &State, service: &Service, kind: Kind) -> Vec<Key> {
    let namespace = state.namespace_of(service.name());
    match (identity(&service.spec, namespace), service.spec.workload()) {
        ((service_kind, name), _) if service_kind == kind => vec![key(namespace, name)],
        ((Kind::CronJob, _), Some(workload)) if kind == Kind::Job => {
            let runs = service.job.iter().flat_map(|job| job.runs());
            let names = runs.map(|run| run_job_name(workload, run.number));
            names.map(|name| (namespace.to_owned(), name)).collect()
        }
        _ => Vec::new(),
    }
}

pub(crate) fn keys(state: &State, kind: Kind, scope: Option<&str>) -> Vec<Key> {
    let services: Vec<_> = match scope {
        Some(namespace) => state.services_in(namespace).collect(),
        None => state.services().collect(),
    };
    services
        .into_iter()
        .flat_map(|it| keys_of(state, it, kind))
        .collect()
}

pub(crate) fn affected(delta: &Delta<'_>, kind: Kind) -> Vec<Key> {
    let mut services = delta.touched_services();
    let mut affected = Vec::new();
    if kind == Kind::Job {
        let cron_jobs = delta.documents(Kind::CronJob.key());
        services.extend(cron_jobs.iter().filter_map(|it| it.1.content.service));
    }
    if kind == Kind::DaemonSet && delta.changes_any_node() {
        affected = keys(delta.after, kind, delta.scope);
    }
    for state in delta.states() {
        let services = services.iter().filter_map(|id| state.service(*id));
        affected.extend(services.flat_map(|it| keys_of(state, it, kind)));
    }
    affected
}

/// Returns the owner references of a task's pod, or null for a bare or orphaned pod.
pub(crate) fn owners_of_pod(
    state: &State,
    task: &Task,
    spec: &ServiceSpec,
    namespace: &str,
) -> Value {
    let (kind, name) = identity(spec, namespace);
    let Some(workload) = spec.workload() else {
        return controlled_by(kind, name, &kubernetes::uid(task.service.bits()));
    };
    // The task's own spec may be from before an adoption.
    let service = state.service_or_departed(task.service);
    let owner = service
        .and_then(|service| service.spec.workload())
        .unwrap_or(workload);
    match (kind, task.slot.run()) {
        _ if owner.orphaned => Value::Null,
        (Kind::Pod, _) => Value::Null,
        (Kind::Deployment, _) => {
            let name = revision::name(workload);
            let uid = revision::uid(owner, workload);
            controlled_by(Kind::ReplicaSet, &name, &uid)
        }
        (Kind::CronJob, Some(run)) => {
            let name = run_job_name(workload, run);
            let uid = run_job_uid(workload, run);
            controlled_by(Kind::Job, &name, &uid)
        }
        _ => controlled_by(kind, name, &owner.uid),
    }
}
