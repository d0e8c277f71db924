//! Updates the nodes' lists of volumes from the differences between states.

use std::collections::{BTreeMap, BTreeSet};

use imbl::ordmap::DiffItem;
use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::{NodeId, ServiceId};

use crate::State;
use crate::objects::document::CLAIMS;
use crate::objects::volume::AssignedVolume;
use crate::store::difference::between;

pub(super) type VolumeLists = BTreeMap<NodeId, Vec<AssignedVolume>>;

/// `lists` are those of `old`. `services` are those that changed, or whose tasks did.
pub(super) fn updated(
    mut lists: VolumeLists,
    old: &State,
    state: &State,
    services: &BTreeSet<ServiceId>,
) -> VolumeLists {
    if old.level() != state.level() || !old.namespaces.ptr_eq(&state.namespaces) {
        return state.assigned_volumes();
    }
    let names = changed_names(old, state, services);
    if names.is_empty() {
        return lists;
    }
    lists.retain(|_, volumes| {
        volumes.retain(|volume| !names.contains(&volume.name));
        !volumes.is_empty()
    });
    for (node, changed) in state.assigned_volumes_named(&names) {
        let volumes = lists.entry(node).or_default();
        volumes.extend(changed);
        volumes.sort_by(|a, b| a.name.cmp(&b.name));
    }
    lists
}

fn changed_names(old: &State, state: &State, services: &BTreeSet<ServiceId>) -> BTreeSet<String> {
    let mut names = changed_claim_volumes(old, state);
    for (before, after) in state.changed_volumes(old) {
        names.extend(after.or(before).map(|volume| volume.name.clone()));
    }
    for (before, after) in between(&old.volume_moves, &state.volume_moves) {
        for volume_move in before.into_iter().chain(after) {
            names.extend(volume_move.volumes.keys().cloned());
        }
    }
    for item in old.volume_copies.diff(&state.volume_copies) {
        let (DiffItem::Add(name, _)
        | DiffItem::Remove(name, _)
        | DiffItem::Update { new: (name, _), .. }) = item;
        names.insert(name.clone());
    }
    for version in [old, state] {
        for service in services.iter().filter_map(|id| version.service(*id)) {
            let slots = version.slot_volumes(service.id, &service.spec);
            names.extend(slots.into_iter().flatten().map(|used| used.name));
        }
    }
    names
}

/// Returns the volumes of the claims that were written or removed.
pub(super) fn changed_claim_volumes(old: &State, state: &State) -> BTreeSet<String> {
    state
        .changed_documents(old, CLAIMS)
        .into_iter()
        .filter_map(|(before, after)| after.or(before))
        .map(|claim| claim_volume(&claim.key.namespace, &claim.key.name))
        .collect()
}
