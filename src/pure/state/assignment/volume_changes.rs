//! Finds the volumes whose copies, replicas or backups can differ between two states.
//!
//! What `volume_cache` stores, and what the planner remembers of a protected volume, must depend only on
//! the inputs that are compared here.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use swarmr_spec::ServiceId;
use swarmr_spec::kubernetes::claim_volume;

use crate::objects::document::{CLAIMS, PERSISTENT_VOLUMES};
use crate::objects::meta::Meta;
use crate::objects::volume::{NODE_VOLUMES_MAX, NodeVolume};
use crate::store::difference::between;
use crate::{Node, ServiceFeature, State};

/// The volumes to compute again. They may exist in either state or in both.
#[derive(Debug)]
pub struct VolumeChanges {
    /// Empty with [`ChangeExtent::All`].
    pub names: BTreeSet<String>,
    pub extent: ChangeExtent,
}

/// What can differ besides the volumes that are named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeExtent {
    Named,
    /// The replicas and backups of any volume.
    AllProtection,
    All,
}

/// Compares each state with the one before it.
#[derive(Debug, Default)]
pub struct VolumeWatch {
    inputs: Option<State>,
    /// Each companion with a record that lists it. The lists of a group agree only once it is planned.
    listed_by: BTreeSet<(String, String)>,
}

impl VolumeWatch {
    /// Returns what has changed since the last call.
    pub fn changes_until(&mut self, state: &State) -> VolumeChanges {
        let old = self.inputs.replace(volume_inputs(state));
        let is_comparable =
            |old: &State| old.level() == state.level() && old.namespaces.ptr_eq(&state.namespaces);
        let Some(old) = old.filter(is_comparable) else {
            self.listed_by.clear();
            self.update_groups(&State::default(), state);
            return VolumeChanges {
                names: BTreeSet::new(),
                extent: ChangeExtent::All,
            };
        };
        self.update_groups(&old, state);
        let mut names = written_volumes(&old, state);
        names.extend(volumes_of_changed_services(&old, state));
        let groups = Vec::from_iter(names.iter().flat_map(|name| self.records_listing(name)));
        names.extend(groups);
        let extent = if affects_all_protection(&old, state) {
            ChangeExtent::AllProtection
        } else {
            ChangeExtent::Named
        };
        VolumeChanges { names, extent }
    }

    fn update_groups(&mut self, old: &State, state: &State) {
        for (before, after) in state.changed_protections(old) {
            if let Some(record) = before {
                for companion in &record.companions {
                    self.listed_by
                        .remove(&(companion.clone(), record.name.clone()));
                }
            }
            if let Some(record) = after {
                let companions = record.companions.iter();
                self.listed_by
                    .extend(companions.map(|it| (it.clone(), record.name.clone())));
            }
        }
    }

    fn records_listing(&self, companion: &str) -> impl Iterator<Item = String> {
        self.listed_by
            .range((companion.to_owned(), String::new())..)
            .take_while(move |entry| entry.0 == companion)
            .map(|entry| entry.1.clone())
    }
}

fn volume_inputs(state: &State) -> State {
    State {
        protections: state.protections.clone(),
        destinations: state.destinations.clone(),
        operations: state.operations.clone(),
        unprepared_copies: state.unprepared_copies.clone(),
        recovered_at: state.recovered_at,
        ..state.cached_inputs()
    }
}

fn affects_all_protection(old: &State, state: &State) -> bool {
    let has_new_settings = old
        .cluster()
        .zip(state.cluster())
        .is_none_or(|(old, new)| !Arc::ptr_eq(old, new) && old.spec != new.spec);
    let has_same_networks =
        old.networks.ptr_eq(&state.networks) && old.local_networks.ptr_eq(&state.local_networks);
    has_new_settings
        || old.recovered_at != state.recovered_at
        || !old.destinations.ptr_eq(&state.destinations)
        || !old.operations.ptr_eq(&state.operations)
        || !old.unprepared_copies.ptr_eq(&state.unprepared_copies)
        || (state.has_blocked_networks() && !has_same_networks)
        || !state.changed_documents(old, PERSISTENT_VOLUMES).is_empty()
        || state.changed_nodes(old).any(|(before, after)| {
            before.map(|it| without_volumes(it)) != after.map(|it| without_volumes(it))
        })
}

/// Keeps of a node's list of volumes only whether it is complete.
fn without_volumes(node: &Node) -> Node {
    let mut rest = node.clone();
    rest.meta = Meta::default();
    let volumes = rest.description.volumes.take();
    rest.description.volumes = volumes
        .filter(|it| it.len() < NODE_VOLUMES_MAX)
        .map(|_| Vec::new());
    rest
}

/// Returns the volumes whose own objects, or whose entries in the nodes' lists, have changed.
fn written_volumes(old: &State, state: &State) -> BTreeSet<String> {
    let mut names = changed_claim_volumes(old, state);
    for (before, after) in state.changed_volumes(old) {
        names.extend(after.or(before).map(|volume| volume.name.clone()));
    }
    for (before, after) in state.changed_protections(old) {
        names.extend(before.into_iter().chain(after).flat_map(|it| it.group()));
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
    for (before, after) in state.changed_nodes(old) {
        let before = listed_volumes(before);
        let after = listed_volumes(after);
        let changed = before.symmetric_difference(&after);
        names.extend(changed.map(|volume| volume.name.clone()));
    }
    names
}

fn listed_volumes(node: Option<&Arc<Node>>) -> BTreeSet<&NodeVolume> {
    let volumes = node.and_then(|it| it.description.volumes.as_ref());
    volumes.into_iter().flatten().collect()
}

/// Returns the volumes and the backed-up bind mounts of the services that changed, or whose tasks did.
fn volumes_of_changed_services(old: &State, state: &State) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut services: BTreeSet<ServiceId> = BTreeSet::new();
    let mut tasks = Vec::new();
    for (before, after) in state.changed_services(old) {
        for service in before.into_iter().chain(after) {
            services.insert(service.id);
            if service.spec.snapshot_command().is_some() {
                let protected = state.protections.keys();
                let mountable = protected.filter(|name| service.spec.may_mount_volume(name));
                names.extend(mountable.cloned());
            }
        }
    }
    if uses_volumes(state) {
        tasks.extend(services.iter().flat_map(|id| state.tasks_of(*id)));
        let changed = state.changed_tasks(old).into_iter();
        tasks.extend(changed.filter_map(|(before, after)| after.or(before)));
        services.extend(tasks.iter().map(|task| task.service));
    }
    for version in [old, state] {
        // A task of an earlier spec, or of a slot that is gone, has volumes that its service lacks.
        let uses = tasks.iter().flat_map(|task| version.task_volumes(task));
        names.extend(uses.map(|used| used.name));
        for service in services.iter().filter_map(|id| version.service(*id)) {
            let spec = &service.spec;
            let slots = version.slot_volumes(service.id, spec);
            names.extend(slots.into_iter().flatten().map(|used| used.name));
            let binds = spec.backed_up_binds();
            names.extend(binds.map(|(mount, _)| spec.bind_backup_name(&mount.target)));
        }
    }
    names
}

fn uses_volumes(state: &State) -> bool {
    let is_used = |feature| state.services_with(feature).next().is_some();
    !state.protections.is_empty()
        || is_used(ServiceFeature::NamedVolumes)
        || is_used(ServiceFeature::Protection)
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
