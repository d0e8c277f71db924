//! An assignment whose large tables are persistent maps.
//!
//! Versions of a table share what has not changed, so they are cheap to keep and to compare. A
//! network is the same for every node on it, and the nodes share one copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use swarmr_spec::{NetworkId, ServiceId, TaskId};

use super::network_tables::NetworkTables;
use super::node_lists::NodeLists;
use super::policy_tables::PolicyTable;
use super::routing_tables::RoutingTables;
use super::tasks::SpecKey;
use super::volume_tables::VolumeTables;
use super::{
    AssignedFile, AssignedRouting, AssignedSpec, AssignedTask, Assignment, ManagerAddr,
    PublishedPort, Stamp,
};
use crate::Table;

/// The tasks of one node, and the specs that they refer to.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct TaskTables {
    pub(super) tasks: Table<TaskId, AssignedTask>,
    pub(super) specs: OrdMap<SpecKey, AssignedSpec>,
}

/// The routing mesh ports of each service that has some.
pub(super) type PublishedTable = Table<ServiceId, Vec<PublishedPort>>;

/// One node's assignment, split into the parts that are compared and sent separately.
#[derive(Debug, Clone, PartialEq)]
pub struct AssignmentParts {
    pub(super) stamp: Stamp,
    /// The log index of the state, which becomes `AssignedTrust::as_of`.
    pub(super) index: u64,
    /// Likewise for `AssignedTrust::term_id`.
    pub(super) term_id: u64,
    /// The assignment with default values in place of all other fields of this struct.
    pub(super) settings: Assignment,
    pub(super) files: Vec<AssignedFile>,
    pub(super) own: TaskTables,
    pub(super) volumes: VolumeTables,
    pub(super) nodes: NodeLists,
    pub(super) published: PublishedTable,
    pub(super) routing: RoutingTables,
    pub(super) policies: PolicyTable,
    /// Holds exactly the networks that this node is on.
    pub(super) networks: BTreeMap<NetworkId, Arc<NetworkTables>>,
}

impl AssignmentParts {
    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }

    pub const fn set_term(&mut self, term: u64) {
        self.stamp.term = term;
    }

    pub fn managers(&self) -> &[ManagerAddr] {
        &self.settings.managers
    }

    pub fn tasks(&self) -> impl Iterator<Item = &AssignedTask> {
        self.own.tasks.values().map(Arc::as_ref)
    }

    /// Returns whether the two differ only in when they were computed.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.networks == other.networks
            && self.nodes == other.nodes
            && self.published == other.published
            && self.routing == other.routing
            && self.own == other.own
            && self.volumes == other.volumes
            && self.policies == other.policies
            && self.files == other.files
            && self.settings == other.settings
    }

    /// Moves the copies and replicas into the settings, where nodes without
    /// [`Feature::VolumeDeltas`](crate::Feature::VolumeDeltas) expect them.
    pub fn inline_volumes(&mut self) {
        std::mem::take(&mut self.volumes).append_to(&mut self.settings);
    }

    /// Assembles the complete assignment.
    pub fn into_assignment(mut self) -> Assignment {
        self.inline_volumes();
        let published = self.published.values().flat_map(|ports| ports.iter());
        let own = std::mem::take(&mut self.settings.routing);
        let routing = AssignedRouting {
            entry_point: own.entry_point,
            maintenance: own.maintenance,
            ..self.routing.assemble(own.settings)
        };
        let mut assignment = Assignment {
            stamp: self.stamp,
            specs: self.own.specs.values().cloned().collect(),
            files: self.files,
            tasks: self.own.tasks.values().map(|it| (**it).clone()).collect(),
            published: published.cloned().collect(),
            routing,
            ..self.settings
        };
        assignment.trust.as_of = self.index;
        assignment.trust.term_id = self.term_id;
        let node = assignment.node;
        let mut tunnel_peers = BTreeSet::new();
        for tables in self.networks.values() {
            assignment.networks.extend(tables.assemble(node));
            let selectors = tables.selectors.values();
            assignment.selectors.extend(selectors.cloned());
            if tables.is_encrypted() {
                tunnel_peers.extend(tables.nodes().filter(|peer| *peer != node));
            }
        }
        self.nodes.fill(&mut assignment, &tunnel_peers);
        for (name, entries) in &self.policies {
            assignment
                .policies
                .extend(entries.iter().map(|it| it.assigned(name)));
        }
        assignment
    }
}

/// Sets or removes an entry. An equal value is left in place, so that the map keeps sharing its
/// structure with earlier versions.
pub(super) fn set<K: Ord + Clone, V: Clone + PartialEq>(
    map: &mut OrdMap<K, V>,
    key: K,
    value: Option<V>,
) {
    if map.get(&key) != value.as_ref() {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}
