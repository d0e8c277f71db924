//! The tables of all networks, and the nodes on each, kept up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId};

use super::network_tables::NetworkTables;
use crate::{Network, State};

#[derive(Debug, Default)]
pub(super) struct NetworkCache {
    tables: BTreeMap<NetworkId, NetworkTables>,
    /// The networks whose tables may differ from their shared copy.
    edited: BTreeSet<NetworkId>,
    /// The copy that a network's nodes share, if it has any. It is replaced only when it changes.
    pub(super) shared: BTreeMap<NetworkId, Arc<NetworkTables>>,
    joined: NetworksByNode,
    /// Each node's [`former_networks`](super::Assignment::former_networks).
    left: NetworksByNode,
}

impl NetworkCache {
    pub(super) fn edit(&mut self, network: NetworkId) -> &mut NetworkTables {
        self.edited.insert(network);
        self.tables.entry(network).or_default()
    }

    pub(super) fn joined_by(&self, node: NodeId) -> BTreeMap<NetworkId, Arc<NetworkTables>> {
        let joined = self.joined.of(node);
        joined
            .filter_map(|id| Some((id, self.shared.get(&id)?.clone())))
            .collect()
    }

    pub(super) fn left_by(&self, node: NodeId) -> Vec<NetworkId> {
        self.left.of(node).collect()
    }

    /// Updates the networks' settings and members, and shares all edits.
    pub(super) fn update(&mut self, old: &State, state: &State) {
        let former_nodes = |network: Option<&Arc<Network>>| -> Vec<NodeId> {
            let network = network.into_iter();
            network.flat_map(|network| network.former_nodes()).collect()
        };
        for (before, after) in state.changed_networks(old) {
            if let Some(network) = after.or(before) {
                self.edited.insert(network.id);
                self.left
                    .replace(network.id, &former_nodes(before), &former_nodes(after));
            }
        }
        if affects_all_networks(old, state) {
            self.edited.extend(state.networks.keys());
        }
        for id in take(&mut self.edited) {
            self.share(state, id);
        }
    }

    fn share(&mut self, state: &State, id: NetworkId) {
        let tables = self.tables.entry(id).or_default();
        let before = Vec::from_iter(tables.nodes());
        let Some(network) = state.network(id) else {
            self.joined.replace(id, &before, &[]);
            self.tables.remove(&id);
            self.shared.remove(&id);
            return;
        };
        tables.update(state, network);
        let after = Vec::from_iter(tables.nodes());
        self.joined.replace(id, &before, &after);
        if after.is_empty() {
            self.shared.remove(&id);
        } else if self
            .shared
            .get(&id)
            .is_none_or(|shared| **shared != *tables)
        {
            self.shared.insert(id, Arc::new(tables.clone()));
        }
    }
}

/// Returns whether an input of [`NetworkTables::update`] other than the network may have changed.
fn affects_all_networks(old: &State, state: &State) -> bool {
    old.level() != state.level()
        || !old.nodes.ptr_eq(&state.nodes)
        || !old.attachments.ptr_eq(&state.attachments)
        || !old.namespaces.ptr_eq(&state.namespaces)
        // Whether a node is a peer on a blocked network depends on its tasks.
        || state.has_blocked_networks()
}

#[derive(Debug, Default)]
struct NetworksByNode(BTreeSet<(NodeId, NetworkId)>);

impl NetworksByNode {
    fn of(&self, node: NodeId) -> impl Iterator<Item = NetworkId> {
        self.0
            .range((node, NetworkId::from_bits(0))..)
            .take_while(move |entry| entry.0 == node)
            .map(|entry| entry.1)
    }

    fn replace(&mut self, network: NetworkId, before: &[NodeId], after: &[NodeId]) {
        if before != after {
            for node in before {
                self.0.remove(&(*node, network));
            }
            self.0.extend(after.iter().map(|node| (*node, network)));
        }
    }
}
