//! ReplicaSets and ControllerRevisions, which are views of the templates in a service's history.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::TEMPLATE_GENERATION;
use swarmr_spec::kubernetes::Workload;
use swarmr_spec::{ServiceSpec, Timestamp};
use swarmr_state::{Service, State, Task};

use super::replicas::{Counts, bounds, is_unstarted, replica_failure};
use super::{REVISION_ANNOTATION, identity, service_of};
use crate::delta::{Delta, Key};
use crate::json::{self, compact, computed, controlled_by, derived_uid};
use crate::pod::template::pod_template;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// One template of a workload.
pub(crate) struct Revision<'a> {
    pub(crate) workload: &'a Workload,
    spec: &'a ServiceSpec,
    pub(crate) created_at: Timestamp,
}

pub(crate) fn name(workload: &Workload) -> String {
    format!("{}-{}", workload.name, workload.template_hash)
}

pub(super) fn uid(owner: &Workload, workload: &Workload) -> String {
    derived_uid(&[&owner.uid, &workload.template_hash])
}

pub(super) fn of_task<'a>(service: &'a Service, task: &Task) -> Option<&'a Workload> {
    service.spec_at(task.spec_version)?.workload()
}

/// Returns a service's templates by hash: those of its history, and older ones that still have tasks.
pub(crate) fn history(service: &Service) -> BTreeMap<&str, Revision<'_>> {
    let in_use = service
        .specs
        .values()
        .map(|it| (it, service.meta.created_at));
    let recorded = service.revisions.iter().map(|it| (&it.spec, it.at));
    let revisions = in_use.chain(recorded).filter_map(|(spec, created_at)| {
        let workload = spec.workload()?;
        let revision = Revision {
            workload,
            spec,
            created_at,
        };
        Some((workload.template_hash.as_str(), revision))
    });
    // Of equal hashes, the last one stays.
    revisions.collect()
}

const fn owner_kinds(kind: Kind) -> &'static [Kind] {
    match kind {
        Kind::ReplicaSet => &[Kind::Deployment],
        _ => &[Kind::StatefulSet, Kind::DaemonSet],
    }
}

pub(crate) fn get(state: &State, kind: Kind, key: (&str, &str)) -> Option<Value> {
    let (owner_name, hash) = key.1.rsplit_once('-')?;
    owner_kinds(kind).iter().find_map(|&owner_kind| {
        let document = json::document(state, owner_kind, key.0, owner_name)?;
        let service = service_of(state, document)?;
        let revision = history(service).remove(hash)?;
        let workload = revision.workload;
        let has_revision =
            |task: &Task| of_task(service, task).is_some_and(|it| it.template_hash == hash);
        let mut recorded = service.revisions.iter().filter_map(|it| it.spec.workload());
        if !recorded.any(|it| it.template_hash == hash)
            && !state
                .tasks_of(service.id)
                .any(|it| !it.has_ended() && has_revision(it))
        {
            return None;
        }

        let owner = service.spec.workload()?;
        let mut object = computed(
            kind,
            key.0,
            key.1,
            &uid(owner, workload),
            revision.created_at,
        );
        let mut template = pod_template(revision.spec, key.0);
        let mut annotations = workload.revision_annotations.clone();
        annotations.remove(LAST_APPLIED);
        if owner_kind == Kind::DaemonSet {
            // Ansible finds the previous revision by it.
            annotations.insert(
                TEMPLATE_GENERATION.to_owned(),
                workload.revision.to_string(),
            );
        }
        let mut editor = k8s::Workload::edit(&mut object);
        let mut metadata = editor.metadata();
        metadata
            .owner_references()
            .set(controlled_by(owner_kind, owner_name, &owner.uid));
        metadata.annotations().set_unless_empty(json!(annotations));
        metadata
            .labels()
            .set(k8s::metadata(&template).labels().json().clone());
        let hash_label = match owner_kind {
            Kind::Deployment => "pod-template-hash",
            Kind::StatefulSet => "controller.kubernetes.io/hash",
            _ => "controller-revision-hash",
        };
        metadata.labels().insert(hash_label, hash);
        if kind == Kind::ReplicaSet {
            let deployment = document.json();
            let deployment = k8s::Deployment::new(&deployment).spec();
            if is_unstarted(deployment, service) {
                return None;
            }
            let mut spec = editor.spec();
            spec.template().set(template);
            spec.template().metadata().labels().insert(hash_label, hash);
            spec.selector().set(deployment.selector().json().clone());
            spec.selector().match_labels().insert(hash_label, hash);
            add_replicas(
                &mut object,
                state,
                service,
                deployment,
                &revision,
                has_revision,
            );
        } else {
            // `kubectl rollout undo` sends this as a strategic merge patch.
            template["$patch"] = "replace".into();
            let mut revision = k8s::ControllerRevision::edit(&mut object);
            revision.data().set(json!({"spec": {"template": template}}));
            revision.revision().set(workload.revision);
        }
        let version = document.meta.version.max(state.service_changed(service.id));
        json::set_version(&mut object, version);
        Some(object)
    })
}

fn add_replicas(
    set: &mut Value,
    state: &State,
    service: &Service,
    deployment: k8s::DeploymentSpec<'_>,
    revision: &Revision<'_>,
    has_revision: impl Fn(&Task) -> bool,
) {
    let workload = revision.workload;
    let desired = service.spec.replicas().unwrap_or(0);
    let counts = Counts::of(state, Some(service), &has_revision);
    let current = service.spec.workload();
    let is_current = current.is_some_and(|it| it.template_hash == workload.template_hash);
    let mut desired_tasks = state.tasks_of(service.id).filter(|it| it.is_wanted());
    let is_only_revision =
        is_current && !service.stopped && desired_tasks.all(|it| has_revision(it));
    let mut set = k8s::ReplicaSet::edit(set);
    set.spec().replicas().set(if is_only_revision {
        desired
    } else {
        counts.replicas
    });
    set.spec()
        .min_ready_seconds()
        .set_unless_empty(deployment.min_ready_seconds());

    let mut metadata = set.metadata();
    metadata.generation().set(1);
    let mut annotations = metadata.annotations();
    annotations.insert(REVISION_ANNOTATION, workload.revision.to_string());
    // A ReplicaSet that is no longer in use keeps the Deployment's size at that time.
    let last_desired = if is_current || counts.replicas > 0 {
        desired
    } else {
        revision.spec.replicas().unwrap_or(0)
    };
    let max_replicas = last_desired.saturating_add(bounds(deployment, last_desired).0);
    annotations.insert(
        "deployment.kubernetes.io/desired-replicas",
        last_desired.to_string(),
    );
    annotations.insert(
        "deployment.kubernetes.io/max-replicas",
        max_replicas.to_string(),
    );
    let failure = replica_failure(state, is_current.then_some(service));
    let status = json!({
        "observedGeneration": 1,
        "replicas": counts.replicas,
        "fullyLabeledReplicas": counts.replicas,
        "readyReplicas": counts.ready,
        "availableReplicas": counts.available,
        "conditions": Vec::from_iter(failure),
    });
    set.status().set(compact(status, &["replicas"]));
}

/// Returns the keys of some of a service's templates, if they are objects of that kind.
fn keys_of<'a>(
    state: &State,
    service: &'a Service,
    kind: Kind,
    templates: impl IntoIterator<Item = &'a Workload>,
) -> Vec<Key> {
    let namespace = state.namespace_of(service.name());
    let is_owner = owner_kinds(kind).contains(&identity(&service.spec, namespace).0);
    let templates = templates.into_iter().take_while(|_| is_owner);
    templates
        .map(|it| (namespace.to_owned(), name(it)))
        .collect()
}

fn all_keys_of(state: &State, service: &Service, kind: Kind) -> Vec<Key> {
    let templates = service.all_specs().filter_map(|it| it.workload());
    keys_of(state, service, kind, templates)
}

pub(crate) fn keys(state: &State, kind: Kind, scope: Option<&str>) -> Vec<Key> {
    let owners = owner_kinds(kind).iter();
    let documents = owners.flat_map(|owner| state.documents(owner.key(), scope));
    let services = documents.filter_map(|it| service_of(state, it));
    services
        .flat_map(|it| all_keys_of(state, it, kind))
        .collect()
}

pub(crate) fn affected(delta: &Delta<'_>, kind: Kind) -> Vec<Key> {
    let mut services = delta.services();
    for owner in owner_kinds(kind) {
        let documents = delta.documents(owner.key()).into_iter();
        services.extend(documents.filter_map(|(state, it)| Some((state, service_of(state, it)?))));
    }
    let services = services.into_iter();
    let mut affected =
        Vec::from_iter(services.flat_map(|(state, it)| all_keys_of(state, it, kind)));
    let mut seen = BTreeSet::new();
    for (state, task) in delta.tasks() {
        if let Some(service) = state.service(task.service)
            && seen.insert((task.service, task.spec_version))
        {
            let templates = of_task(service, task)
                .into_iter()
                .chain(service.spec.workload());
            affected.extend(keys_of(state, service, kind, templates));
        }
    }
    affected
}
