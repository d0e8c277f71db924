//! Finds the nodes that back up their copies of a bind mount or an unbound volume.

use std::collections::BTreeSet;

use swarmr_spec::NodeId;
use swarmr_spec::drill::is_drill_object;
use swarmr_state::objects::protection::{PlannedProtection, VolumeProtection};
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::Affinity;
use swarmr_state::{Service, State};

use super::groups::{Mounted, Users};

/// Returns the change of a record's copies, unless they are up to date.
pub(super) fn change(
    state: &State,
    users: &Users<'_>,
    record: &VolumeProtection,
) -> Option<PlannedProtection> {
    let name = &record.name;
    let host_path = users
        .binds
        .get(name)
        .map(|(_, source)| (*source).to_owned());
    let has_policy = || match record.settings().backup {
        Some(setting) => setting.policy().is_some(),
        None => state
            .cluster()
            .is_some_and(|it| it.spec.backup_policy().is_some()),
    };
    let mut nodes = BTreeSet::new();
    if state.volume_binding(name).is_none() && has_policy() {
        nodes = in_use(state, users, name);
        // The copies that were last in use stay protected while their service is stopped or removed.
        if nodes.is_empty() {
            let known = record.copies.keys().copied();
            nodes.extend(known.filter(|node| can_back_up(state, users, name, *node)));
        }
    }
    let is_current = nodes.iter().eq(record.copies.keys()) && host_path == record.host_path;
    (!is_current).then(|| PlannedProtection::SetCopies {
        volume: name.clone(),
        nodes,
        host_path,
    })
}

/// Returns the nodes on which a task uses its own copy.
pub(super) fn in_use(state: &State, users: &Users<'_>, name: &str) -> BTreeSet<NodeId> {
    if state.volume_binding(name).is_some() || is_drill_object(name) {
        return BTreeSet::new();
    }
    let writers = users.mounts(name).iter().filter(|it| is_on_disk(it, name));
    let binders = users.binds.get(name).map(|(service, _)| *service);
    writers
        .map(|it| it.service)
        .chain(binders)
        .flat_map(|service: &Service| state.tasks_of(service.id))
        .filter(|task| match task.status.state {
            TaskState::Running => task.is_wanted(),
            state => state == TaskState::Complete && task.slot.run().is_some(),
        })
        .filter_map(|task| task.node)
        .filter(|node| can_back_up(state, users, name, *node))
        .collect()
}

fn is_on_disk(mounted: &Mounted<'_>, name: &str) -> bool {
    let mut mounts = mounted.service.spec.named_volumes();
    mounted.affinity == Affinity::Preferred
        || mounts
            .any(|it| it.source == name && it.pin() == Some(false) && !it.keeps_no_local_data())
}

fn can_back_up(state: &State, users: &Users<'_>, name: &str, id: NodeId) -> bool {
    state.node(id).is_some_and(|node| {
        let copy = node.description.volume(name);
        let has_plain_copy = copy
            .is_some_and(|it| it.driver == "local" && !it.shared && it.host_path.is_none())
            && !state.is_outdated_copy(name, id);
        !node.status.has_left() && (has_plain_copy || users.binds.contains_key(name))
    })
}
