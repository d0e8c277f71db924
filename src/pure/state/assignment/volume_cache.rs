//! The copies, replicas and backups of all nodes, updated for the volumes that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use swarmr_spec::{NodeId, ServiceId};

use super::parts::set;
use super::volume_changes::{ChangeExtent, VolumeChanges, VolumeWatch};
use super::volume_tables::VolumeTables;
use crate::objects::protection::{Followers, VolumeProtection};
use crate::objects::volume::AssignedVolume;
use crate::{ServiceFeature, State};

#[derive(Debug, Default)]
pub(super) struct VolumeCache {
    watch: VolumeWatch,
    /// Nodes without volumes have no entry.
    nodes: BTreeMap<NodeId, NodeVolumes>,
    /// The nodes that have an entry for each volume's copy, and for its replicas and backups.
    copy_nodes: BTreeMap<String, BTreeSet<NodeId>>,
    duty_nodes: BTreeMap<String, BTreeSet<NodeId>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct NodeVolumes {
    pub(super) tables: VolumeTables,
    /// The volumes that have a backup run, which this node or another one makes.
    pub(super) due: OrdSet<String>,
    /// The services that could fail over to the node with each volume.
    pub(super) standby: OrdMap<String, Vec<ServiceId>>,
    /// Those of them that have registry credentials of their own.
    pub(super) authenticated: OrdMap<String, Vec<ServiceId>>,
}

impl VolumeCache {
    pub(super) fn of_node(&self, node: NodeId) -> NodeVolumes {
        self.nodes.get(&node).cloned().unwrap_or_default()
    }

    pub(super) fn update(&mut self, state: &State) {
        let VolumeChanges { mut names, extent } = self.watch.changes_until(state);
        let copies = if extent == ChangeExtent::All {
            names.extend(self.copy_nodes.keys().cloned());
            names.extend(self.duty_nodes.keys().cloned());
            state.assigned_volumes()
        } else {
            state.assigned_volumes_named(&names)
        };
        self.replace_copies(&names, copies);
        let followers = if extent == ChangeExtent::Named {
            let records = names.iter().filter_map(|name| state.protection(name));
            let mut users = BTreeMap::new();
            for member in records.flat_map(|it| it.group()) {
                users.extend(state.services_that_may_mount(&member).map(|it| (it.id, it)));
            }
            state.replica_followers(users.into_values())
        } else {
            names.extend(state.protections.keys().cloned());
            state.replica_followers(state.services_with(ServiceFeature::NamedVolumes))
        };
        for name in &names {
            self.replace_duties(state, name, &followers);
        }
        if !names.is_empty() {
            let none = NodeVolumes::default();
            self.nodes.retain(|_, volumes| *volumes != none);
        }
    }

    /// `lists` must have all copies of `names`.
    fn replace_copies(
        &mut self,
        names: &BTreeSet<String>,
        lists: BTreeMap<NodeId, Vec<AssignedVolume>>,
    ) {
        let mut located: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
        for (node, copies) in lists {
            let table = &mut self.nodes.entry(node).or_default().tables.copies;
            for copy in copies {
                located.entry(copy.name.clone()).or_default().insert(node);
                set(table, copy.name.clone(), Some(Arc::new(copy)));
            }
        }
        for name in names {
            let remaining = located.get(name);
            for node in self.copy_nodes.remove(name).into_iter().flatten() {
                if remaining.is_none_or(|it| !it.contains(&node)) {
                    let volumes = self.nodes.entry(node).or_default();
                    volumes.tables.copies.remove(name);
                }
            }
        }
        self.copy_nodes.extend(located);
    }

    fn replace_duties(&mut self, state: &State, name: &str, followers: &Followers) {
        let record = state.protection(name).map(Arc::as_ref);
        let before = self.duty_nodes.remove(name).unwrap_or_default();
        let after = record.map(|it| state.protecting_nodes(it));
        let after = after.unwrap_or_default();
        for node in before.union(&after) {
            let record = record.filter(|_| after.contains(node));
            let volumes = self.nodes.entry(*node).or_default();
            volumes.set_duties(state, *node, name, record, followers);
        }
        if !after.is_empty() {
            self.duty_nodes.insert(name.to_owned(), after);
        }
    }
}

impl NodeVolumes {
    /// `record` is `None` if the node has no part in the volume's protection.
    fn set_duties(
        &mut self,
        state: &State,
        node: NodeId,
        name: &str,
        record: Option<&VolumeProtection>,
        followers: &Followers,
    ) {
        let duties = record.and_then(|it| state.assigned_duties(node, it, followers));
        set(
            &mut self.tables.duties,
            name.to_owned(),
            duties.map(Arc::new),
        );
        if record.is_some_and(|it| it.backup.run.is_some()) {
            self.due.insert(name.to_owned());
        } else {
            self.due.remove(name);
        }
        let is_standby = record.is_some() && state.volume_node(name) != Some(node);
        let standby = followers.get(name).filter(|_| is_standby);
        let standby = Vec::from_iter(standby.into_iter().flatten().copied());
        let mut authenticated = standby.clone();
        authenticated.retain(|id| {
            let service = state.service(*id);
            service.is_some_and(|it| it.has_registry_credentials(&it.spec))
        });
        for (table, services) in [
            (&mut self.standby, standby),
            (&mut self.authenticated, authenticated),
        ] {
            let services = Some(services).filter(|it| !it.is_empty());
            set(table, name.to_owned(), services);
        }
    }
}
