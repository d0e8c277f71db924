//! The tables that many nodes have in common, and their versions, by which a session resumes.
//!
//! A version is a hash of the table's content, because a new leader does not know what the previous
//! one sent. Releases that encode a table differently get different versions, and the table is sent.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use swarmr_spec::NetworkId;

use super::AssignmentParts;
use super::map_delta::MapDelta;
use super::network_tables::{NetworkDelta, NetworkTables};
use super::node_lists::{NodeLists, NodeListsDelta};
use super::parts::PublishedTable;
use super::routing_tables::{RoutingDelta, RoutingTables};
use crate::encoding::codec;

/// Maximum number of versions that an agent offers, so that they fit into its first message.
const VERSIONS_MAX: usize = 2_048;

type Digest = [u8; 32];

/// Identifies the content of one shared table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableVersion {
    /// `None` for a table that covers the whole cluster.
    pub network: Option<NetworkId>,
    pub digest: Digest,
}

/// The shared tables of one node or of all nodes. Each is hashed at most once, when its version is
/// first needed. Clones share those results.
#[derive(Debug, Clone, Default)]
pub struct SharedTables {
    cluster_wide: Vec<Arc<VersionedTable>>,
    networks: BTreeMap<NetworkId, Arc<VersionedTable>>,
}

#[derive(Debug)]
struct VersionedTable {
    table: SharedTable,
    digest: OnceLock<Option<Digest>>,
}

#[derive(Debug, PartialEq)]
pub(super) enum SharedTable {
    Nodes(NodeLists),
    Published(PublishedTable),
    Routing(RoutingTables),
    Network(NetworkId, Arc<NetworkTables>),
}

/// The shared tables that a difference is relative to.
#[derive(Debug, Default)]
pub(super) struct BaseTables {
    pub(super) nodes: NodeLists,
    pub(super) published: PublishedTable,
    pub(super) routing: RoutingTables,
    pub(super) networks: BTreeMap<NetworkId, Arc<NetworkTables>>,
}

impl SharedTables {
    /// Replaces the tables with those of `assignment`.
    pub fn update(&mut self, assignment: &AssignmentParts) {
        let cluster_wide = [
            SharedTable::Nodes(assignment.nodes.clone()),
            SharedTable::Published(assignment.published.clone()),
            SharedTable::Routing(assignment.routing.clone()),
        ];
        self.replace(cluster_wide, &assignment.networks);
    }

    /// Returns the versions to offer to a leader. The first call encodes and hashes every table.
    pub fn versions(&self) -> Vec<TableVersion> {
        let tables = self.cluster_wide.iter().chain(self.networks.values());
        let versions = tables.filter_map(|it| it.version());
        versions.take(VERSIONS_MAX).collect()
    }

    /// Replaces the tables. Those that have not changed keep their hashes.
    pub(super) fn replace(
        &mut self,
        cluster_wide: impl IntoIterator<Item = SharedTable>,
        networks: &BTreeMap<NetworkId, Arc<NetworkTables>>,
    ) {
        let old = std::mem::take(self);
        for (position, table) in cluster_wide.into_iter().enumerate() {
            let table = VersionedTable::reuse(old.cluster_wide.get(position), table);
            self.cluster_wide.push(table);
        }
        for (id, tables) in networks {
            let table = SharedTable::Network(*id, tables.clone());
            let table = VersionedTable::reuse(old.networks.get(id), table);
            self.networks.insert(*id, table);
        }
    }

    pub(super) fn find(&self, version: &TableVersion) -> Option<&SharedTable> {
        let matches = |it: &&Arc<VersionedTable>| it.version() == Some(*version);
        let found = match version.network {
            Some(id) => self.networks.get(&id).filter(matches),
            None => self.cluster_wide.iter().find(matches),
        };
        found.map(|it| &it.table)
    }
}

impl VersionedTable {
    fn reuse(old: Option<&Arc<Self>>, table: SharedTable) -> Arc<Self> {
        match old {
            Some(old) if old.table == table => old.clone(),
            _ => Arc::new(Self {
                table,
                digest: OnceLock::new(),
            }),
        }
    }

    fn version(&self) -> Option<TableVersion> {
        let digest = (*self.digest.get_or_init(|| self.table.digest()))?;
        let network = match self.table {
            SharedTable::Network(id, _) => Some(id),
            _ => None,
        };
        Some(TableVersion { network, digest })
    }
}

impl SharedTable {
    /// Hashes the table in the form in which it is sent to a node that has nothing.
    fn digest(&self) -> Option<Digest> {
        let empty = BaseTables::default();
        match self {
            Self::Nodes(lists) => hash("nodes", &NodeListsDelta::between(&empty.nodes, lists)),
            Self::Published(ports) => {
                let delta = MapDelta::between(&empty.published, ports, |_, it| it.to_vec());
                hash("published", &delta)
            }
            Self::Routing(tables) => {
                hash("routing", &RoutingDelta::between(&empty.routing, tables))
            }
            Self::Network(id, tables) => {
                let delta = NetworkDelta::between(*id, &NetworkTables::default(), tables);
                hash("network", &delta)
            }
        }
    }
}

fn hash(kind: &str, content: &impl Serialize) -> Option<Digest> {
    let mut hasher = Sha256::new();
    hasher.update(kind);
    hasher.update(codec::encode(content).ok()?);
    Some(hasher.finalize().into())
}

impl BaseTables {
    pub(super) fn of(assignment: &AssignmentParts) -> Self {
        Self {
            nodes: assignment.nodes.clone(),
            published: assignment.published.clone(),
            routing: assignment.routing.clone(),
            networks: assignment.networks.clone(),
        }
    }

    pub(super) fn add(&mut self, table: &SharedTable) {
        match table {
            SharedTable::Nodes(lists) => self.nodes = lists.clone(),
            SharedTable::Published(ports) => self.published = ports.clone(),
            SharedTable::Routing(tables) => self.routing = tables.clone(),
            SharedTable::Network(id, tables) => {
                self.networks.insert(*id, tables.clone());
            }
        }
    }
}
