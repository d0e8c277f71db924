//! The choice of a PersistentVolume for each claim that waits for one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::storage::{NO_PROVISIONER, is_shared};
use swarmr_kube_model::{Kind, k8s};
use swarmr_spec::NodeId;
use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::taint::TaintEffect;
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::{Storage, VolumeSource};
use swarmr_state::{Document, Node, State, Task};

use super::storage::{class_of, storage_of};

/// A claim and the PersistentVolume to bind it to.
#[derive(Debug, Clone, Copy)]
pub struct Binding<'a> {
    pub claim: &'a Document,
    pub volume: &'a Document,
}

/// A hostPath volume without node affinity, and the node on which a pod has used it.
#[derive(Debug, Clone)]
pub struct UsedHostPath<'a> {
    pub volume: &'a Document,
    pub node: String,
}

/// The PersistentVolumes that can still be bound, each with its object.
struct Pool<'a>(Vec<(&'a Document, Value)>);

impl<'a> Pool<'a> {
    /// If each claim names its volume, the others are left out unparsed.
    fn of(state: &'a State, claims: &[&Arc<Document>]) -> Self {
        let named: Option<BTreeSet<&str>> =
            claims.iter().map(|claim| claim.claimed_volume()).collect();
        let volumes = state.documents(Kind::PersistentVolume.key(), None);
        let volumes = volumes.filter(|volume| {
            named
                .as_ref()
                .is_none_or(|names| names.contains(volume.key.name.as_str()))
        });
        let free = volumes.filter(|document| {
            document.persistent_volume().is_some_and(|volume| {
                // An admin may have written the UID of a claim that is not bound yet.
                let is_reserved = state
                    .document_by_uid(&volume.claim_uid)
                    .is_some_and(|it| it.claimed_volume().is_none());
                volume.provisioned().is_none() && (volume.claim_uid.is_empty() || is_reserved)
            })
        });
        Self(free.map(|it| (&**it, it.json())).collect())
    }

    /// Returns the best volume that passes `filter`: one that is reserved for the claim, or else the
    /// smallest of those with the fewest access modes.
    fn best(
        &self,
        claim: &Value,
        filter: impl Fn(&Document, k8s::PersistentVolume<'_>) -> bool,
    ) -> Option<&'a Document> {
        let claim = k8s::PersistentVolumeClaim::new(claim);
        let volumes = self
            .0
            .iter()
            .map(|(document, object)| (*document, k8s::PersistentVolume::new(object)));
        let matching = volumes.filter(|(document, it)| it.matches(claim) && filter(document, *it));
        let best = matching.min_by_key(|(_, it)| {
            (
                !it.is_reserved_for(claim),
                it.spec().access_modes().len(),
                it.size(),
            )
        });
        best.map(|(document, _)| document)
    }

    fn remove(&mut self, volume: &Document) {
        self.0.retain(|(it, _)| it.key != volume.key);
    }
}

/// Returns the bindings that can be made now.
pub fn new_bindings(state: &State) -> Vec<Binding<'_>> {
    if state
        .documents(Kind::PersistentVolume.key(), None)
        .next()
        .is_none()
    {
        return Vec::new();
    }
    let claims = state.documents(Kind::PersistentVolumeClaim.key(), None);
    let mut waiting = Vec::from_iter(claims.filter(|it| can_be_bound(state, it)));
    if waiting.is_empty() {
        return Vec::new();
    }
    let mut pool = Pool::of(state, &waiting);
    if pool.0.is_empty() {
        return Vec::new();
    }
    // No other claim may take a volume that one of them names.
    waiting.sort_by_key(|it| (it.claimed_volume().is_none(), it.meta.created_at));
    let mut bindings = Vec::new();
    let mut delayed = BTreeSet::new();
    for claim in waiting {
        let object = claim.json();
        let is_delayed = claim.claimed_volume().is_none() && waits_for_pod(state, &object);
        if let Some(volume) = pool.best(&object, |_, it| {
            !is_delayed || it.spec().claim_ref().is_set()
        }) {
            pool.remove(volume);
            bindings.push(Binding { claim, volume });
        } else if is_delayed {
            delayed.insert(claim.content.uid.as_str());
        }
    }
    for service in state.services().filter(|it| it.spec.is_workload()) {
        if delayed.is_empty() {
            break;
        }
        // One pod at a time, because the next one's node depends on this one's.
        let mut unplaced = state.tasks_of(service.id).filter(|it| it.is_unplaced());
        let found = unplaced.find_map(|task| bind_for_pod(state, task, &delayed, &pool));
        for binding in found.into_iter().flatten() {
            pool.remove(binding.volume);
            delayed.remove(binding.claim.content.uid.as_str());
            bindings.push(binding);
        }
    }
    bindings
}

/// A claim that would get a local volume can take a PersistentVolume until a pod has used it.
fn can_be_bound(state: &State, claim: &Document) -> bool {
    let local = claim_volume(&claim.key.namespace, &claim.key.name);
    let is_unused = || !state.has_volume_data(&local) && state.provisioned_volume(&local).is_none();
    !claim.content.deleting
        && (state.is_unbound(claim) || (claim.content.storage.is_none() && is_unused()))
}

fn waits_for_pod(state: &State, claim: &Value) -> bool {
    let class = class_of(state, k8s::PersistentVolumeClaim::new(claim)).unwrap_or_default();
    let class = k8s::StorageClass::new(&class);
    class.provisioner() == NO_PROVISIONER
        && class.volume_binding_mode() == Some("WaitForFirstConsumer")
}

/// Binds all of a pod's `delayed` claims to volumes of one node on which the pod may run.
fn bind_for_pod<'a>(
    state: &'a State,
    task: &Task,
    delayed: &BTreeSet<&str>,
    pool: &Pool<'a>,
) -> Option<Vec<Binding<'a>>> {
    let uses = state.task_volumes(task);
    let names = BTreeSet::from_iter(uses.iter().map(|it| it.name.as_str()));
    let mut claims = Vec::new();
    for name in names {
        let claim = state.claim_of(name)?;
        if delayed.contains(claim.content.uid.as_str()) {
            claims.push((&**claim, claim.json()));
        } else if state.is_unbound(claim) {
            return None;
        }
    }
    if claims.is_empty()
        || claims
            .iter()
            .any(|(_, claim)| pool.best(claim, |_, _| true).is_none())
    {
        return None;
    }
    let eligible = state
        .nodes()
        .filter(|it| may_run_on(state, task, it) && state.volumes_allow(&uses, it.id));
    let mut nodes = Vec::from_iter(eligible);
    let siblings = siblings_by_node(state, task);
    nodes.sort_by_key(|it| siblings.get(&it.id));
    nodes.into_iter().find_map(|node| {
        let mut bindings: Vec<Binding<'_>> = Vec::new();
        for (claim, object) in &claims {
            let volume = pool.best(object, |volume, _| {
                bindings.iter().all(|it| it.volume.key != volume.key)
                    && volume
                        .persistent_volume()
                        .is_some_and(|it| it.node_filter()(node))
            })?;
            bindings.push(Binding { claim, volume });
        }
        Some(bindings)
    })
}

fn may_run_on(state: &State, task: &Task, node: &Node) -> bool {
    let Some(spec) = state.spec_of(task) else {
        return false;
    };
    node.takes_tasks()
        && task.slot.node().is_none_or(|it| it == node.id)
        && node.unmet_constraint(spec).is_none()
        && node.spec.taints().all(|taint| {
            taint.effect == TaintEffect::PreferNoSchedule
                || spec.tolerations().iter().any(|it| it.tolerates(&taint))
        })
}

/// Counts the pods of a task's workload that are on each node, or whose volumes are.
fn siblings_by_node(state: &State, task: &Task) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for other in state.tasks_of(task.service).filter(|it| it.is_wanted()) {
        let of_volumes = || {
            state
                .task_volumes(other)
                .iter()
                .find_map(|it| it.bound_node())
        };
        if let Some(node) = other.node.or_else(of_volumes) {
            *counts.entry(node).or_default() += 1;
        }
    }
    counts
}

/// Returns the waiting claims that can now get a local volume, for example because their class was created.
pub fn provisionable_claims(state: &State) -> Vec<&Document> {
    let claims = state.documents(Kind::PersistentVolumeClaim.key(), None);
    let waiting =
        claims.filter(|it| it.content.storage == Some(Storage::Unbound) && !it.content.deleting);
    let ready =
        waiting.filter(|it| storage_of(state, Kind::PersistentVolumeClaim, &it.json()).is_none());
    ready.map(AsRef::as_ref).collect()
}

/// Returns the hostPath volumes that must stay on a node, because a later pod would find an empty
/// directory on any other.
pub fn used_host_paths(state: &State) -> Vec<UsedHostPath<'_>> {
    let volumes = state.documents(Kind::PersistentVolume.key(), None);
    let used = volumes.filter_map(|document| {
        let volume = document.persistent_volume()?;
        let claim = state.document_by_uid(&volume.claim_uid)?;
        let is_free =
            volume.constraints.is_empty() && matches!(volume.source, VolumeSource::HostPath { .. });
        if !is_free
            || claim.claimed_volume() != Some(document.key.name.as_str())
            || is_shared(
                k8s::PersistentVolumeClaim::new(&claim.json())
                    .spec()
                    .access_modes(),
            )
        {
            return None;
        }
        let name = claim_volume(&claim.key.namespace, &claim.key.name);
        let tasks = state.volume_tasks(&name).map(|(task, _)| task);
        // The pods of a DaemonSet are meant to have a directory on each node.
        let started = tasks.filter(|task| {
            task.slot.node().is_none()
                && (task.running_since.is_some()
                    || matches!(
                        task.status.state,
                        TaskState::Starting | TaskState::Complete | TaskState::Failed
                    ))
                && (!task.has_ended() || task.status.applied_at > document.meta.updated_at)
        });
        let node = state.node(started.min_by_key(|it| it.meta.created_at)?.node?)?;
        Some(UsedHostPath {
            volume: document,
            node: state.kubernetes_node_name(node),
        })
    });
    used.collect()
}
