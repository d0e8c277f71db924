//! State shared by the network reconciler and the task workers: the readiness of this node's
//! networks, and the workers' signals.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarmr_net::balance::PortBinding;
use swarmr_spec::NetworkId;
use swarmr_state::assignment::Stamp;
use tokio::sync::Notify;

use crate::task::config::TaskConfig;
use crate::task::step::NetworksReady;

/// Signals to the network reconciler.
#[derive(Debug, Default)]
pub(crate) struct Signals {
    /// The engine reported that an expected network is missing.
    pub(crate) missing: Notify,
    /// A container was removed, so a network may have become unused.
    pub(crate) released: Notify,
    /// A repair was requested: verify everything and recreate what is missing.
    pub(crate) repair_requested: Notify,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Progress {
    /// The newest assignment whose load balancing and DNS are in effect.
    pub(crate) applied: Stamp,
    /// The error that prevents a newer assignment from taking effect, if any.
    pub(crate) apply_error: Option<String>,
    /// Networks that exist in the engine.
    pub(crate) present: BTreeSet<NetworkId>,
    /// Networks whose overlay is active on their bridge.
    pub(crate) in_force: BTreeSet<NetworkId>,
    /// For each assigned network, the size of the largest packets that it sends between nodes.
    pub(crate) packet_sizes: BTreeMap<NetworkId, u32>,
    /// Why a network is not present or not active.
    pub(crate) problems: BTreeMap<NetworkId, String>,
    /// Networks that are not installed because they conflict with the host. `problems` has the
    /// reasons.
    pub(crate) refused: BTreeSet<NetworkId>,
    /// Networks that are assigned, kept for the next task, or about to be removed.
    pub(crate) tracked: BTreeSet<NetworkId>,
    /// The addresses of local tasks whose network policies are not in force yet.
    pub(crate) unprotected: BTreeSet<Ipv4Addr>,
    /// The published ports that could not be bound at the last attempt.
    pub(crate) unbound_ports: BTreeSet<PortBinding>,
    /// The number of the newest scan of standalone containers that has been applied to the DNS
    /// resolver.
    pub(crate) scan: u64,
}

impl Progress {
    /// Returns the readiness of the networks that one task needs.
    pub(crate) fn ready_for(&self, config: &TaskConfig) -> NetworksReady {
        let cluster_network = config.cluster_network();
        let needed = || config.network_ids().chain(cluster_network);
        let lacking = |set: &BTreeSet<NetworkId>| needed().find(|id| !set.contains(id));
        let mut overlays = config.networks.iter();
        if let Some(network) = overlays.find(|network| network.engine_name.is_empty()) {
            return NetworksReady::Missing(self.problems.get(&network.id).cloned());
        }
        if let Some(network) = lacking(&self.present) {
            return NetworksReady::Missing(self.problems.get(&network).cloned());
        }
        if let Some(network) = lacking(&self.in_force) {
            let reason = self.problems.get(&network).or(self.apply_error.as_ref());
            return NetworksReady::Behind(reason.cloned());
        }
        // A policy may be newer than the task that it selects.
        let mut addresses = config.networks.iter().map(|network| network.address);
        let is_protected = addresses.all(|address| !self.unprotected.contains(&address));
        let needs_no_overlay = config.networks.is_empty() && cluster_network.is_none();
        if needs_no_overlay || is_protected && self.applied >= config.since {
            NetworksReady::Ready
        } else {
            NetworksReady::Behind(self.apply_error.clone())
        }
    }
}
