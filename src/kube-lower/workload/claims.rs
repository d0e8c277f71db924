//! The claims that StatefulSets get from their templates, and their retention.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::kubernetes::{WorkloadKind, claim_volume};
use swarmr_state::{Document, DocumentKey, Service, State};

use super::service_of;
use crate::cluster::storage;
use crate::json::{entries, items, name_of, namespace_of, text};
use crate::lowering::Lowering;

/// The most claims of one StatefulSet that one call returns, so that a large one starves no other.
const MAX_MISSING: usize = 100;
const RETENTION: &str = "persistentVolumeClaimRetentionPolicy";
/// The annotation of a claim that is deleted when its pod is scaled away. Its value is the UID of the
/// StatefulSet. The name alone would also match claims that were retained, or never used.
pub const SCALED_WITH: &str = "swarmr.io/scaled-with";

fn templates(set: &Value) -> &[Value] {
    items(&set["spec"]["volumeClaimTemplates"])
}

/// Returns the start of the names of a template's claims. The ordinal follows.
fn prefix(set: &Value, template: &Value) -> String {
    format!("{}-{}-", name_of(template), name_of(set))
}

/// Returns each claim template's volume name, and the placeholder for the name of a pod's claim.
pub(super) fn of_pods(set: &Value) -> Vec<(String, String)> {
    let names = |it: &Value| {
        (
            name_of(it).to_owned(),
            prefix(set, it) + "{{.Task.Ordinal}}",
        )
    };
    templates(set).iter().map(names).collect()
}

fn ordinal(set: &Value, claim: &str) -> Option<u64> {
    templates(set).iter().find_map(|template| {
        let digits = claim.strip_prefix(&prefix(set, template))?;
        digits
            .parse()
            .ok()
            .filter(|it: &u64| it.to_string() == digits)
    })
}

fn deletes(set: &Value, when: &str) -> bool {
    set["spec"][RETENTION][when] == "Delete"
}

fn live_sets(state: &State) -> impl Iterator<Item = (Value, &Service)> {
    let sets = state.documents(WorkloadKind::StatefulSet.resource(), None);
    sets.filter(|it| !it.content.deleting)
        .filter_map(|document| {
            let service = service_of(state, document)?;
            let has_claims = !service.spec.workload()?.claims.is_empty();
            has_claims.then(|| (document.json(), &**service))
        })
}

/// Returns the claims that the pods of StatefulSets need, and that do not exist.
pub fn missing_claims(state: &State) -> Vec<Value> {
    let mut missing = Vec::new();
    for (set, service) in live_sets(state) {
        let ordinals = 0..service.spec.replicas().unwrap_or(0);
        let wanted =
            ordinals.flat_map(|ordinal| templates(&set).iter().map(move |it| (it, ordinal)));
        let absent = wanted.filter_map(|(template, ordinal)| {
            let name = format!("{}{ordinal}", prefix(&set, template));
            let key =
                DocumentKey::new(Kind::PersistentVolumeClaim.key(), namespace_of(&set), &name);
            state
                .document(&key)
                .is_none()
                .then(|| claim(&set, template, &name))
        });
        missing.extend(absent.take(MAX_MISSING));
    }
    missing
}

fn claim(set: &Value, template: &Value, name: &str) -> Value {
    let mut metadata = json!({"name": name, "namespace": namespace_of(set)});
    let selected = entries(&set["spec"]["selector"]["matchLabels"]);
    for (key, value) in entries(&template["metadata"]["labels"]).chain(selected) {
        metadata["labels"][key] = value.clone();
    }
    if let Some(annotations) = template["metadata"].get("annotations") {
        metadata["annotations"] = annotations.clone();
    }
    if deletes(set, "whenScaled") {
        metadata["annotations"][SCALED_WITH] = set["metadata"]["uid"].clone();
    }
    if deletes(set, "whenDeleted") {
        metadata["ownerReferences"] = json!([{
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "name": name_of(set),
            "uid": set["metadata"]["uid"],
            "controller": true,
            "blockOwnerDeletion": true,
        }]);
    }
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": template["spec"],
    })
}

/// Returns the claims whose names are those of a StatefulSet's, and whether a pod needs each.
fn claims_of<'a>(state: &'a State, set: &Value, service: &Service) -> Vec<(&'a Document, bool)> {
    let replicas = service.spec.replicas().unwrap_or(0);
    let live = state.tasks_of(service.id).filter(|it| !it.has_ended());
    let slots = BTreeSet::from_iter(live.filter_map(|it| it.slot.number()));
    let name = name_of(set);
    let mut claims = Vec::new();
    for claim in state.documents(Kind::PersistentVolumeClaim.key(), Some(namespace_of(set))) {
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

fn is_scaled_with(claim: &Document, set: &Value) -> bool {
    // This runs often, so most claims are ruled out without parsing them.
    String::from_utf8_lossy(claim.content.body.expose()).contains(SCALED_WITH)
        && claim.json()["metadata"]["annotations"][SCALED_WITH] == set["metadata"]["uid"]
}

/// Returns the claims whose [`SCALED_WITH`] contradicts the retention policy, each with the right
/// value. Null means none.
pub fn outdated_claims(state: &State) -> Vec<(DocumentKey, Value)> {
    let mut outdated = Vec::new();
    for (set, service) in live_sets(state) {
        let is_deleted = deletes(&set, "whenScaled");
        for (claim, is_needed) in claims_of(state, &set, service) {
            let value = match (is_deleted, is_scaled_with(claim, &set)) {
                (true, false) if is_needed => set["metadata"]["uid"].clone(),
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
    for (set, service) in live_sets(state).filter(|(set, _)| deletes(set, "whenScaled")) {
        for (claim, is_needed) in claims_of(state, &set, service) {
            if !is_needed && is_scaled_with(claim, &set) && !is_shared(state, claim, service) {
                surplus.push(claim.key.clone());
            }
        }
    }
    surplus
}

/// Refuses a new StatefulSet whose claims would be refused, because its pods would wait forever.
pub(super) fn check_classes(lowering: &mut Lowering<'_>, set: &Value) -> Result<(), Status> {
    if lowering.stored().is_some() {
        return Ok(());
    }
    for (index, template) in templates(set).iter().enumerate() {
        let path = format!("spec.volumeClaimTemplates[{index}].spec.storageClassName");
        storage::check_class(lowering, template, &path)?;
    }
    Ok(())
}

/// A claim is deleted with its StatefulSet if that owns it. Reports a change of `whenDeleted` that
/// contradicts the existing claims.
pub(super) fn check_retention(lowering: &mut Lowering<'_>, set: &Value) -> Result<(), Status> {
    let deletes_claims = deletes(set, "whenDeleted");
    let deleted_claims = lowering
        .stored()
        .is_some_and(|it| deletes(&it.json(), "whenDeleted"));
    if deletes_claims == deleted_claims {
        return Ok(());
    }
    let uid = text(&set["metadata"]["uid"]);
    let claims = lowering.stored_documents(Kind::PersistentVolumeClaim.key(), namespace_of(set));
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
                format!("spec.{RETENTION}.whenDeleted"),
                format!("claim {name} would still be deleted with the StatefulSet; remove its ownerReferences first"),
            ));
        }
        None => {}
    }
    Ok(())
}
