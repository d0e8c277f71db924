//! The part of a workload's service that follows from its pod template, and its revisions.
//!
//! An unchanged template keeps its lowered form. Otherwise a newer release, or a changed default of the
//! namespace, would replace the pods at the next unrelated edit.

use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::{Workload, WorkloadKind};
use swarmr_spec::namespace::NamespaceSpec;
use swarmr_state::{Service, State};

use super::{Subject, claims, references, service_name};
use crate::cluster::{limit_range, quota};
use crate::lowering::Lowering;
use crate::pod::Pod;
use crate::pod::account::Account;
use crate::pod::standards::Level;

/// The characters of generated names in Kubernetes, which cannot spell words.
const HASH_CHARACTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
const HASH_LENGTH: u32 = 10;
/// Annotations that describe the workload itself, and so are not recorded with its revisions.
const OWN_ANNOTATIONS: [&str; 3] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
];

/// Returns a named spec for the workload's template. The caller sets the mode and the policies.
pub(super) fn lower(
    lowering: &mut Lowering<'_>,
    subject: &Subject<'_>,
) -> Result<ServiceSpec, Status> {
    let old = subject.service.and_then(|it| it.spec.workload());
    // A paused Deployment without pods has no template to hold on to.
    let is_held = subject.is_paused() && subject.service.is_some_and(|it| !it.stopped);
    let template: Arc<str> = match (old, subject.kind) {
        (Some(old), kind) if is_held || kind == WorkloadKind::Pod => old.template.clone(),
        (_, WorkloadKind::Pod) => json!({"spec": subject.template().spec().json()})
            .to_string()
            .into(),
        _ => subject.template().json().to_string().into(),
    };
    let mut parsed: Value = serde_json::from_str(&template).unwrap_or_default();
    if subject.kind == WorkloadKind::Pod {
        k8s::PodTemplateSpec::edit(&mut parsed)
            .metadata()
            .set(subject.metadata().json().clone());
    }
    let account =
        references::account(lowering, subject, k8s::PodTemplateSpec::new(&parsed).spec())?;
    let kept = subject
        .service
        .and_then(|it| previous_lowered_spec(lowering.state, it, &template))
        .filter(|spec| claims::has_identity_of(subject, spec));
    // A Job or a Pod has one spec from start to finish.
    let is_final = matches!(subject.kind, WorkloadKind::Job | WorkloadKind::Pod);
    let mut spec = match (kept, account) {
        (Some(kept), Some(account)) if !is_final && !account.is_applied_to(kept) => {
            let mut spec = account.apply_to(kept, k8s::PodTemplateSpec::new(&parsed).spec());
            if references::withdraws_token(lowering, &account, kept) {
                spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
            }
            spec
        }
        (Some(kept), _) => kept.clone(),
        (None, account) => {
            let account = account.unwrap_or_else(|| {
                Account::new(
                    k8s::PodTemplateSpec::new(&parsed).spec(),
                    k8s::ServiceAccount::default(),
                )
            });
            lower_again(lowering, subject, &template, &mut parsed, &account)?
        }
    };
    references::apply_priority(
        lowering,
        subject,
        k8s::PodTemplateSpec::new(&parsed).spec(),
        kept.is_none(),
        &mut spec,
    )?;
    let is_same = old.is_some_and(|it| it.template == template);
    if let Some(workload) = workload_mut(&mut spec) {
        subject.metadata().uid().clone_into(&mut workload.uid);
        workload.orphaned = false;
        workload.revision = match old {
            Some(old) if is_same => old.revision,
            _ => subject.service.map_or(0, newest_revision) + 1,
        };
        let has_revisions = matches!(
            subject.kind,
            WorkloadKind::Deployment | WorkloadKind::StatefulSet | WorkloadKind::DaemonSet
        );
        if has_revisions && !is_held {
            let mut annotations = subject.metadata().annotations().to_labels();
            annotations.retain(|key, _| !OWN_ANNOTATIONS.iter().any(|it| key.starts_with(it)));
            workload.revision_annotations = annotations;
        }
    }
    Ok(spec)
}

fn workload_mut(spec: &mut ServiceSpec) -> Option<&mut Workload> {
    spec.swarmr.as_mut()?.kubernetes.as_deref_mut()
}

fn newest_revision(service: &Service) -> u64 {
    let revisions = service
        .all_specs()
        .filter_map(|it| Some(it.workload()?.revision));
    revisions.max().unwrap_or(0)
}

/// Finds the template's lowered form in the current spec, or in one that pods still run, so that
/// undoing a rollout keeps those pods.
fn previous_lowered_spec<'a>(
    state: &State,
    service: &'a Service,
    template: &str,
) -> Option<&'a ServiceSpec> {
    let tasks = state.tasks_of(service.id).filter(|it| it.is_wanted());
    let running = tasks.filter_map(|it| service.spec_at(it.spec_version));
    let mut specs = [&service.spec].into_iter().chain(running);
    let found = specs.find(|spec| spec.workload().is_some_and(|it| &*it.template == template));
    found.map(Arc::as_ref)
}

fn lower_again(
    lowering: &mut Lowering<'_>,
    subject: &Subject<'_>,
    template: &Arc<str>,
    parsed: &mut Value,
    account: &Account,
) -> Result<ServiceSpec, Status> {
    let state = lowering.state;
    let namespace = subject.namespace();
    limit_range::apply_to_pod(
        lowering,
        namespace,
        k8s::PodTemplateSpec::edit(parsed).spec().json(),
    )
    .map_err(|it| it.into_status(subject.resource(), subject.name(), subject.pod_path()))?;
    let parsed = k8s::PodTemplateSpec::new(parsed);
    let pod = Pod {
        namespace,
        metadata: parsed.metadata(),
        spec: parsed.spec(),
        account,
        claim_templates: claims::of_pods(k8s::StatefulSet::new(subject.object)),
        is_job: matches!(subject.kind, WorkloadKind::Job | WorkloadKind::CronJob),
    };
    let hash = hash(template);
    let workload = Workload {
        kind: subject.kind,
        name: subject.name().to_owned(),
        uid: subject.metadata().uid().to_owned(),
        template: template.clone(),
        template_hash: hash.clone(),
        ..Workload::default()
    };
    let mut spec = pod.lower(state, lowering.network()?.id, workload);
    spec.name = service_name(state, subject);
    let is_set = subject.kind == WorkloadKind::StatefulSet;
    if let Some(workload) = workload_mut(&mut spec).filter(|_| is_set) {
        // Each pod's host name is its own name, within the governing Service.
        workload.hostname.clear();
        k8s::StatefulSet::new(subject.object)
            .spec()
            .service_name()
            .clone_into(&mut workload.subdomain);
    }
    let forced = subject.service.map(|it| it.spec.task_template.force_update);
    spec.task_template.force_update = forced.unwrap_or(0);
    if subject.kind != WorkloadKind::Pod {
        let pod_labels = &mut spec.task_template.container_spec.labels;
        pod_labels.clone_from(&spec.labels);
        pod_labels.extend(revision_label(subject, hash));
    }
    lowering.guard(Kind::Namespace.key(), "");
    lowering.guard(Kind::ResourceQuota.key(), namespace);
    if let Some(namespace) = state.namespace(namespace) {
        namespace.spec.apply_defaults(&mut spec);
        check_standards(lowering, subject, &namespace.spec, &pod)?;
        if !namespace.spec.missing_resources(&spec).is_empty() {
            let why = quota::missing_resources(state, &namespace.spec, pod.spec);
            return Err(subject.forbidden(why));
        }
    }
    Ok(spec)
}

fn revision_label(subject: &Subject<'_>, hash: String) -> Option<(String, String)> {
    let (key, value) = match subject.kind {
        WorkloadKind::Deployment => ("pod-template-hash", hash),
        WorkloadKind::DaemonSet => ("controller-revision-hash", hash),
        WorkloadKind::StatefulSet => (
            "controller-revision-hash",
            format!("{}-{hash}", subject.name()),
        ),
        WorkloadKind::Job | WorkloadKind::CronJob | WorkloadKind::Pod => return None,
    };
    Some((key.to_owned(), value))
}

fn check_standards(
    lowering: &mut Lowering<'_>,
    subject: &Subject<'_>,
    namespace: &NamespaceSpec,
    pod: &Pod<'_>,
) -> Result<(), Status> {
    let violation = |mode| Level::of(&namespace.labels, mode).violation(pod.metadata, pod.spec);
    if let Some(violation) = violation("enforce") {
        return Err(subject.forbidden(format!("violates {violation}")));
    }
    if let Some(violation) = violation("warn") {
        lowering.notice(format!("would violate {violation}"));
    }
    Ok(())
}

/// Hashes a template with FNV-1a. The keys of its JSON are sorted, so equal templates have one text.
fn hash(template: &str) -> String {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = template.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    let base = HASH_CHARACTERS.len() as u64;
    let digit = |place| char::from(HASH_CHARACTERS[(hash / base.pow(place) % base) as usize]);
    (0..HASH_LENGTH).map(digit).collect()
}
