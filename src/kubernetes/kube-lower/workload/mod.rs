//! Translation of workloads to services.

pub(crate) mod autoscaler;
pub(crate) mod bare_pod;
pub(crate) mod budget;
pub(crate) mod claims;
pub(crate) mod ephemeral;
pub(crate) mod job;
pub(crate) mod orphans;
pub(crate) mod references;
mod rollout;
mod snapshot;
pub(crate) mod swarm;
pub(crate) mod task;
mod template;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::namespace::qualify;
use swarmr_spec::service::{GlobalMode, Replicated};
use swarmr_spec::validate::validate;
use swarmr_spec::{Mode, ServiceId, ServiceSpec};
use swarmr_state::command::ServiceChange;
use swarmr_state::{Document, DocumentKey, Op, Service, State};

use crate::json::{name_of, namespace_of};
use crate::lowering::Lowering;
use crate::problems;

const KINDS: [(Kind, WorkloadKind); 6] = [
    (Kind::Deployment, WorkloadKind::Deployment),
    (Kind::StatefulSet, WorkloadKind::StatefulSet),
    (Kind::DaemonSet, WorkloadKind::DaemonSet),
    (Kind::Job, WorkloadKind::Job),
    (Kind::CronJob, WorkloadKind::CronJob),
    (Kind::Pod, WorkloadKind::Pod),
];
/// The kinds that have a number of replicas.
const SCALABLE: [WorkloadKind; 2] = [WorkloadKind::Deployment, WorkloadKind::StatefulSet];
/// The kinds that create pods from a template.
const TEMPLATED: [WorkloadKind; 5] = [
    WorkloadKind::Deployment,
    WorkloadKind::StatefulSet,
    WorkloadKind::DaemonSet,
    WorkloadKind::Job,
    WorkloadKind::CronJob,
];

pub(crate) fn kind_of(kind: Kind) -> Option<WorkloadKind> {
    KINDS.iter().find(|it| it.0 == kind).map(|it| it.1)
}

/// Returns the part of a workload that has the pods' `metadata` and `spec`.
pub(crate) fn template_of(kind: Kind, object: &Value) -> k8s::PodTemplateSpec<'_> {
    match kind {
        Kind::Pod => k8s::PodTemplateSpec::new(object),
        Kind::CronJob => k8s::CronJob::new(object)
            .spec()
            .job_template()
            .spec()
            .template(),
        _ => k8s::Workload::new(object).spec().template(),
    }
}

/// A workload's object, with its service unless that is about to be created.
struct Subject<'a> {
    kind: WorkloadKind,
    object: &'a Value,
    service: Option<&'a Service>,
}

impl Subject<'_> {
    fn name(&self) -> &str {
        name_of(self.object)
    }

    fn namespace(&self) -> &str {
        namespace_of(self.object)
    }

    fn metadata(&self) -> k8s::ObjectMeta<'_> {
        k8s::metadata(self.object)
    }

    fn is_paused(&self) -> bool {
        k8s::Deployment::new(self.object).spec().paused()
    }

    fn pod_path(&self) -> &'static str {
        match self.kind {
            WorkloadKind::Pod => "spec",
            WorkloadKind::CronJob => "spec.jobTemplate.spec.template.spec",
            _ => "spec.template.spec",
        }
    }

    fn template(&self) -> k8s::PodTemplateSpec<'_> {
        template_of(self.resource().kind, self.object)
    }

    fn resource(&self) -> &'static swarmr_kube_model::Resource {
        let found = KINDS.iter().find(|it| it.1 == self.kind);
        found.map_or(Kind::Pod, |it| it.0).resource()
    }

    fn forbidden(&self, why: String) -> Status {
        Status::forbidden(self.resource(), self.name(), why)
    }
}

/// A stored workload that has its service.
pub(crate) struct Stored<'a> {
    pub(crate) kind: WorkloadKind,
    pub(crate) document: &'a Arc<Document>,
    pub(crate) service: &'a Arc<Service>,
}

impl Stored<'_> {
    /// Returns the object that has the pods' `metadata` and `spec`.
    pub(crate) fn template(&self) -> Value {
        let subject = Subject {
            kind: self.kind,
            object: &self.document.json(),
            service: None,
        };
        subject.template().json().clone()
    }

    /// Returns the template of the service, which lags behind that of a paused Deployment.
    pub(crate) fn running_template(&self) -> Value {
        let workload = self.service.spec.workload();
        serde_json::from_str(workload.map_or("", |it| &it.template)).unwrap_or_default()
    }

    /// Names it for messages.
    pub(crate) fn title(&self) -> String {
        format!("{} {}", self.kind, self.document.key.name)
    }
}

/// Returns the workloads of some kinds. An empty namespace means all.
fn stored<'a>(
    lowering: &mut Lowering<'a>,
    kinds: &[WorkloadKind],
    namespace: &str,
) -> Vec<Stored<'a>> {
    let state = lowering.state;
    let mut found = Vec::new();
    for kind in kinds.iter().copied() {
        for document in lowering.stored_documents(kind.resource(), namespace) {
            let service = service_of(state, document);
            found.extend(service.map(|service| Stored {
                kind,
                document,
                service,
            }));
        }
    }
    found
}

/// Like [`stored`], for some names in one namespace.
fn stored_named<'a>(
    lowering: &mut Lowering<'a>,
    kinds: &[WorkloadKind],
    namespace: &str,
    names: &BTreeSet<String>,
) -> Vec<Stored<'a>> {
    let state = lowering.state;
    let mut found = Vec::new();
    for kind in kinds.iter().copied() {
        lowering.guard(kind.resource(), namespace);
        for name in names {
            if let Some(document) =
                state.document(&DocumentKey::new(kind.resource(), namespace, name))
                && let Some(service) = service_of(state, document)
            {
                found.push(Stored {
                    kind,
                    document,
                    service,
                });
            }
        }
    }
    found
}

pub(crate) fn all_in<'a>(lowering: &mut Lowering<'a>, namespace: &str) -> Vec<Stored<'a>> {
    stored(lowering, &KINDS.map(|it| it.1), namespace)
}

fn service_of<'a>(state: &'a State, document: &Document) -> Option<&'a Arc<Service>> {
    state.service(document.content.service?)
}

pub(crate) fn write(
    lowering: &mut Lowering<'_>,
    kind: WorkloadKind,
    object: &Value,
) -> Result<(), Status> {
    let document = lowering.stored();
    let service = document.and_then(|it| service_of(lowering.state, it));
    if service.is_none() && k8s::metadata(object).is_deleting() {
        lowering.lowered.service = document.and_then(|it| it.content.service);
        return Ok(());
    }
    let service = service.or_else(|| orphans::adoptable(lowering, kind));
    let subject = Subject {
        kind,
        object,
        service: service.map(Arc::as_ref),
    };
    if kind == WorkloadKind::StatefulSet {
        claims::check_classes(lowering, k8s::StatefulSet::new(object))?;
        claims::check_retention(lowering, k8s::StatefulSet::new(object))?;
    }
    let replicas = checked(k8s::Workload::new(object).spec().replicas());
    lowering.lowered.service = Some(reconcile(lowering, &subject, replicas)?);
    Ok(())
}

/// Lowers a workload again, because another document that concerns it has changed.
fn update(lowering: &mut Lowering<'_>, workload: &Stored<'_>) -> Result<(), Status> {
    let subject = Subject {
        kind: workload.kind,
        object: &workload.document.json(),
        service: Some(workload.service),
    };
    // The document's count is outdated if an autoscaler or a Docker client has scaled the service.
    reconcile(lowering, &subject, workload.service.spec.replicas()).map(drop)
}

pub(crate) fn remove(lowering: &mut Lowering<'_>) {
    let service = lowering
        .stored()
        .and_then(|it| service_of(lowering.state, it));
    if let Some(service) = service {
        lowering.emit(Op::RemoveService { id: service.id });
    }
}

/// Emits the operations that give a workload's service its spec.
fn reconcile(
    lowering: &mut Lowering<'_>,
    subject: &Subject<'_>,
    replicas: Option<u64>,
) -> Result<ServiceId, Status> {
    let mut spec = template::lower(lowering, subject)?;
    match subject.kind {
        WorkloadKind::Job | WorkloadKind::CronJob => job::apply(subject, &mut spec),
        WorkloadKind::Pod => bare_pod::apply(lowering, subject, &mut spec)?,
        WorkloadKind::DaemonSet => {
            spec.mode = Mode::Global(GlobalMode {});
            rollout::apply(subject, &mut spec);
        }
        WorkloadKind::Deployment | WorkloadKind::StatefulSet => {
            spec.mode = replicated(replicas.unwrap_or(1));
            rollout::apply(subject, &mut spec);
            autoscaler::apply(lowering, subject, &mut spec);
            budget::apply(lowering, subject, &mut spec);
        }
    }
    snapshot::apply(subject, &mut spec)?;
    let is_changed = subject.service.is_none_or(|it| *it.spec != spec);
    let problems = if is_changed {
        validate(&spec)
    } else {
        Vec::new()
    };
    if !problems.is_empty() {
        let errors = problems::of_service(&problems, subject.template().spec(), subject.pod_path());
        return Err(Status::invalid(subject.resource(), subject.name(), errors));
    }
    let actions = rollout::actions(subject, &spec);
    let id = match subject.service {
        Some(service) if is_changed => {
            lowering.emit(update_op(service, spec));
            service.id
        }
        Some(service) => service.id,
        None => {
            let id = ServiceId::from_bits(lowering.ids.next_bits());
            let spec = Box::new(spec);
            let login = None;
            lowering.emit(Op::CreateService { id, spec, login });
            id
        }
    };
    for steer in actions {
        lowering.emit(Op::SteerService { id, steer });
    }
    Ok(id)
}

const fn replicated(replicas: u64) -> Mode {
    Mode::Replicated(Replicated {
        replicas: Some(replicas),
    })
}

fn update_op(service: &Service, spec: ServiceSpec) -> Op {
    Op::UpdateService {
        id: service.id,
        version: service.meta.version,
        change: Box::new(ServiceChange::Spec(spec)),
        login: None,
    }
}

/// Returns the name of a workload's service. Workloads of different kinds may share a name, but
/// services may not.
fn service_name(state: &State, subject: &Subject<'_>) -> String {
    if let Some(service) = subject.service {
        return service.name().to_owned();
    }
    let is_taken = |name: &str| {
        let mut selectors = state.selector_services().filter(|it| !it.spec.kubernetes);
        state.has_name_ignoring_case(name)
            || selectors.any(|selector| selector.name().eq_ignore_ascii_case(name))
    };
    let plain = qualify(subject.namespace(), subject.name());
    let with_kind = format!("{plain}-{}", subject.kind.to_string().to_lowercase());
    let numbered = (2_u64..).map(|number| format!("{with_kind}-{number}"));
    let mut candidates = [plain, with_kind.clone()].into_iter().chain(numbered);
    candidates.find(|it| !is_taken(it)).unwrap_or_default()
}
