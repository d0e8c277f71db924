//! The claims that StatefulSets get from their templates, and their retention.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::{Workload, WorkloadKind, claim_volume};
use swarmr_spec::template::ORDINAL;
use swarmr_state::{Document, DocumentKey, Service, State};

use super::{Subject, service_of};
use crate::cluster::{protection, storage};
use crate::lowering::Lowering;

/// The most claims of one StatefulSet that one call returns, so that a large one starves no other.
const MAX_MISSING: usize = 100;
/// The annotation of a claim that is deleted when its pod is scaled away. Its value is the UID of the
/// StatefulSet. The name alone would also match claims that were retained, or never used.
pub const SCALED_WITH: &str = "swarmr.io/scaled-with";

/// Returns the start of the names of a template's claims. The ordinal follows.
fn prefix(set: k8s::StatefulSet<'_>, template: k8s::PersistentVolumeClaim<'_>) -> String {
    format!("{}-{}-", template.metadata().name(), set.metadata().name())
}

/// Returns each claim template's volume name, and the placeholder for the name of a pod's claim.
pub(super) fn of_pods(set: k8s::StatefulSet<'_>) -> Vec<(String, String)> {
    let names = |it: k8s::PersistentVolumeClaim<'_>| {
        (
            it.metadata().name().to_owned(),
            prefix(set, it) + "{{.Task.Ordinal}}",
        )
    };
    set.spec().volume_claim_templates().map(names).collect()
}

/// Returns whether a spec with a workload's template also has its claims and its governing Service.
/// One that a StatefulSet has adopted may not.
pub(super) fn has_identity_of(subject: &Subject<'_>, spec: &ServiceSpec) -> bool {
    let is_set = subject.kind == WorkloadKind::StatefulSet;
    let is_adopted = |workload: &&Workload| is_set && workload.uid != subject.metadata().uid();
    let Some(workload) = spec.workload().filter(is_adopted) else {
        return true;
    };
    let set = k8s::StatefulSet::new(subject.object);
    let pod = subject.template().spec();
    let mounts = pod
        .all_containers()
        .flat_map(|container| container.volume_mounts());
    let mounted = BTreeSet::from_iter(mounts.map(|mount| mount.name()));
    let mut desired = of_pods(set);
    desired.retain(|(volume, _)| mounted.contains(volume.as_str()));
    let actual = workload
        .claims
        .iter()
        .filter(|claim| claim.ends_with(ORDINAL));
    BTreeSet::from_iter(actual) == BTreeSet::from_iter(desired.iter().map(|(_, claim)| claim))
        && workload.subdomain == set.spec().service_name()
}

fn ordinal(set: k8s::StatefulSet<'_>, claim: &str) -> Option<u64> {
    set.spec().volume_claim_templates().find_map(|template| {
        let digits = claim.strip_prefix(&prefix(set, template))?;
        digits
            .parse()
            .ok()
            .filter(|it: &u64| it.to_string() == digits)
    })
}

fn deletes_when_scaled(set: k8s::StatefulSet<'_>) -> bool {
    set.spec()
        .persistent_volume_claim_retention_policy()
        .when_scaled()
        == "Delete"
}

fn deletes_when_deleted(set: k8s::StatefulSet<'_>) -> bool {
    set.spec()
        .persistent_volume_claim_retention_policy()
        .when_deleted()
        == "Delete"
}

/// Returns a filter for the StatefulSets that changed since `settled`, or whose pods or claims did.
fn changed_since<'a>(state: &'a State, settled: Option<&'a State>) -> impl Fn(&Document) -> bool {
    let index = settled.map_or(0, State::index);
    let claims: Vec<&DocumentKey> = settled
        .into_iter()
        .flat_map(|settled| state.changed_documents(settled, Kind::PersistentVolumeClaim.key()))
        .filter_map(|(before, after)| Some(&after.or(before)?.key))
        .collect();
    move |set: &Document| {
        set.meta.version > index
            || set
                .content
                .service
                .is_some_and(|id| state.service_changed(id) > index)
            || claims.iter().any(|claim| {
                claim.namespace == set.key.namespace && claim.name.contains(&set.key.name)
            })
    }
}

fn live_sets(
    state: &State,
    filter: impl Fn(&Document) -> bool,
) -> impl Iterator<Item = (Value, &Service)> {
    let sets = state.documents(WorkloadKind::StatefulSet.resource(), None);
    sets.filter(move |set| filter(set))
        .filter_map(|set| live_set(state, set))
}

fn live_set<'a>(state: &'a State, set: &Document) -> Option<(Value, &'a Service)> {
    let service = service_of(state, set)?;
    let has_claims = !service.spec.workload()?.claims.is_empty();
    (has_claims && !set.content.deleting).then(|| (set.json(), &**service))
}

/// Returns the claims that the pods of StatefulSets need, and that do not exist.
/// `settled` is an earlier state that had none.
pub fn missing_claims(state: &State, settled: Option<&State>) -> Vec<Value> {
    let mut missing = Vec::new();
    for (set, service) in live_sets(state, changed_since(state, settled)) {
        let set = k8s::StatefulSet::new(&set);
        let ordinals = 0..service.spec.replicas().unwrap_or(0);
        let desired = ordinals.flat_map(|ordinal| {
            set.spec()
                .volume_claim_templates()
                .map(move |it| (it, ordinal))
        });
        let absent = desired.filter_map(|(template, ordinal)| {
            let name = format!("{}{ordinal}", prefix(set, template));
            let key = DocumentKey::new(
                Kind::PersistentVolumeClaim.key(),
                set.metadata().namespace(),
                &name,
            );
            state
                .document(&key)
                .is_none()
                .then(|| claim(set, template, &name))
        });
        missing.extend(absent.take(MAX_MISSING));
    }
    missing
}

fn claim(set: k8s::StatefulSet<'_>, template: k8s::PersistentVolumeClaim<'_>, name: &str) -> Value {
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": set.metadata().namespace()},
        "spec": template.spec().json(),
    });
    let mut edit = k8s::Object::edit(&mut claim);
    let mut metadata = edit.metadata();
    let selected = set.spec().selector().match_labels().iter();
    for (key, value) in template.metadata().labels().iter().chain(selected) {
        metadata.labels().insert(key, value);
    }
    for (key, value) in template.metadata().annotations().iter() {
        metadata.annotations().insert(key, value);
    }
    if deletes_when_scaled(set) {
        metadata
            .annotations()
            .insert(SCALED_WITH, set.metadata().uid());
    }
    if deletes_when_deleted(set) {
        metadata.owner_references().push(json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "name": set.metadata().name(),
            "uid": set.metadata().uid(),
            "controller": true,
            "blockOwnerDeletion": true,
        }));
    }
    claim
}

/// Returns the claims whose names are those of a StatefulSet's, and whether a pod needs each.
fn claims_of<'a>(
    state: &'a State,
    set: k8s::StatefulSet<'_>,
    service: &Service,
) -> Vec<(&'a Document, bool)> {
    let replicas = service.spec.replicas().unwrap_or(0);
    let live = state.tasks_of(service.id).filter(|it| !it.has_ended());
    let slots = BTreeSet::from_iter(live.filter_map(|it| it.slot.number()));
    let name = set.metadata().name();
    let mut claims = Vec::new();
    for claim in state.documents(
        Kind::PersistentVolumeClaim.key(),
        Some(set.metadata().namespace()),
    ) {
        if !claim.content.deleting
            && claim.key.name.contains(name)
            && let Some(number) = ordinal(set, &claim.key.name)
        {
            let is_needed = number < replicas || slots.contains(&number.saturating_add(1));
            claims.push((&**claim, is_needed));
        }
    }
    claims
}

fn is_scaled_with(claim: &Document, set: k8s::StatefulSet<'_>) -> bool {
    claim.mentions(SCALED_WITH)
        && k8s::metadata(&claim.json()).annotations().find(SCALED_WITH)
            == Some(set.metadata().uid())
}

/// Returns the claims whose [`SCALED_WITH`] contradicts the retention policy, each with the right
/// value. Null means none.
/// `settled` is an earlier state that had none.
pub fn outdated_claims(state: &State, settled: Option<&State>) -> Vec<(DocumentKey, Value)> {
    let mut outdated = Vec::new();
    for (set, service) in live_sets(state, changed_since(state, settled)) {
        let set = k8s::StatefulSet::new(&set);
        let is_deleted = deletes_when_scaled(set);
        for (claim, is_needed) in claims_of(state, set, service) {
            let value = match (is_deleted, is_scaled_with(claim, set)) {
                (true, false) if is_needed => set.metadata().uid().into(),
                (false, true) => Value::Null,
                _ => continue,
            };
            outdated.push((claim.key.clone(), value));
        }
    }
    outdated
}

/// Returns whether another service may mount a claim. That one may be reserved for admins, and the
/// leader must not delete a claim that the StatefulSet's author could not.
fn is_shared(state: &State, claim: &Document, own: &Service) -> bool {
    let volume = claim_volume(&claim.key.namespace, &claim.key.name);
    let mut others = state.services().filter(|it| it.id != own.id);
    others.any(|it| it.spec.may_mount_volume(&volume))
}

/// Returns the claims of pods that are gone after a scale-down, if the retention policy deletes them.
pub fn surplus_claims(state: &State) -> Vec<DocumentKey> {
    let mut surplus = Vec::new();
    let sets = state.documents_naming(WorkloadKind::StatefulSet.resource(), None, "Delete");
    for (set, service) in sets.into_iter().filter_map(|set| live_set(state, set)) {
        let set = k8s::StatefulSet::new(&set);
        if !deletes_when_scaled(set) {
            continue;
        }
        for (claim, is_needed) in claims_of(state, set, service) {
            if !is_needed && is_scaled_with(claim, set) && !is_shared(state, claim, service) {
                surplus.push(claim.key.clone());
            }
        }
    }
    surplus
}

/// Refuses a new StatefulSet whose claims would be refused, because its pods would wait forever.
pub(super) fn check_classes(
    lowering: &mut Lowering<'_>,
    set: k8s::StatefulSet<'_>,
) -> Result<(), Status> {
    if lowering.stored().is_some() {
        return Ok(());
    }
    for (index, template) in set.spec().volume_claim_templates().enumerate() {
        let path = format!("spec.volumeClaimTemplates[{index}]");
        let previous = k8s::PersistentVolumeClaim::default();
        protection::admit_claim(lowering, template, previous, &format!("{path}.metadata"))?;
        storage::check_claim(lowering, template, &format!("{path}.spec"))?;
    }
    Ok(())
}

/// A claim is deleted with its StatefulSet if that owns it. Reports a change of `whenDeleted` that
/// contradicts the existing claims.
pub(super) fn check_retention(
    lowering: &mut Lowering<'_>,
    set: k8s::StatefulSet<'_>,
) -> Result<(), Status> {
    let deletes_claims = deletes_when_deleted(set);
    let deleted_claims = lowering
        .stored()
        .is_some_and(|it| deletes_when_deleted(k8s::StatefulSet::new(&it.json())));
    if deletes_claims == deleted_claims {
        return Ok(());
    }
    let uid = set.metadata().uid();
    let claims = lowering.stored_documents(
        Kind::PersistentVolumeClaim.key(),
        set.metadata().namespace(),
    );
    let contradicting = claims.into_iter().find(|claim| {
        let is_owned = claim.content.owners.iter().any(|it| it == uid);
        ordinal(set, &claim.key.name).is_some() && is_owned != deletes_claims
    });
    match contradicting.map(|it| &it.key.name) {
        Some(name) if deletes_claims => lowering.notice(format!(
            "claims that already exist, such as {name}, are kept when the StatefulSet is deleted"
        )),
        Some(name) => {
            return Err(lowering.refused(
                "spec.persistentVolumeClaimRetentionPolicy.whenDeleted",
                format!("claim {name} would still be deleted with the StatefulSet; remove its ownerReferences first"),
            ));
        }
        None => {}
    }
    Ok(())
}
