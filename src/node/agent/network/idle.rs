//! Overlays that stay installed for a while after this node's last task on them has ended.
//!
//! Creating an engine network and its data path takes about as long as starting a container, and
//! the next task often follows soon. An idle overlay has no peers and no services, so it carries no
//! traffic, and its gateway address may be allocated to others.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_spec::NetworkId;
use swarmr_state::assignment::{AssignedNetwork, Assignment};
use swarmr_state::objects::tunnel::AssignedTunnel;
use tokio::time::Instant;

const IDLE_RETENTION: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(crate) struct IdleNetworks {
    /// The assignment of the last update.
    previous: Option<Arc<Assignment>>,
    networks: BTreeMap<NetworkId, IdleNetwork>,
}

#[derive(Debug)]
struct IdleNetwork {
    network: AssignedNetwork,
    /// Set if the network is encrypted.
    tunnel: Option<AssignedTunnel>,
    until: Instant,
}

impl IdleNetworks {
    /// Starts keeping the `installed` networks that the node has just left. Stops keeping those that
    /// have expired, are assigned again, or could not be reused.
    pub(crate) fn update(
        &mut self,
        assignment: &Arc<Assignment>,
        installed: &BTreeSet<NetworkId>,
        now: Instant,
    ) {
        let is_former = |id: &NetworkId| assignment.former_networks.contains(id);
        if let Some(previous) = self.previous.replace(assignment.clone()) {
            let left = previous.networks.iter().filter(|it| is_former(&it.id));
            for network in left {
                let idle = IdleNetwork::new(network, &previous, now + IDLE_RETENTION);
                self.networks.insert(network.id, idle);
            }
        }
        self.networks
            .retain(|id, idle| now < idle.until && is_former(id) && installed.contains(id));
    }

    /// Stops keeping a network, and returns whether it was idle.
    pub(crate) fn remove(&mut self, network: NetworkId) -> bool {
        self.networks.remove(&network).is_some()
    }

    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.networks.values().map(|idle| idle.until).min()
    }

    /// Returns the assignment with the idle networks added.
    pub(crate) fn add_to<'a>(&self, assignment: &'a Assignment) -> Cow<'a, Assignment> {
        let mut extended = Cow::Borrowed(assignment);
        for idle in self.networks.values() {
            let extended = extended.to_mut();
            // In the managers' order, so that the network's return reorders no rules.
            let position = (extended.networks).partition_point(|it| it.id < idle.network.id);
            extended.networks.insert(position, idle.network.clone());
            if extended.tunnel.is_none() {
                extended.tunnel.clone_from(&idle.tunnel);
            }
        }
        extended
    }
}

impl IdleNetwork {
    fn new(network: &AssignedNetwork, assignment: &Assignment, until: Instant) -> Self {
        let tunnel = assignment.tunnel.as_ref().filter(|_| network.encrypted);
        Self {
            network: AssignedNetwork {
                peers: Vec::new(),
                peer_sources: Vec::new(),
                services: Vec::new(),
                held: Vec::new(),
                containers: Vec::new(),
                ..network.clone()
            },
            tunnel: tunnel.map(|tunnel| AssignedTunnel {
                addr: tunnel.addr,
                keys: tunnel.keys.clone(),
                peers: Vec::new(),
            }),
            until,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use swarmr_state::objects::tunnel::TunnelPeer;

    use super::*;
    use crate::network::desired::tests::assignment;

    impl IdleNetworks {
        fn ids(&self) -> BTreeSet<NetworkId> {
            self.networks.keys().copied().collect()
        }
    }

    /// Returns the state after a node has left all networks of `before`, and its assignment then.
    fn after_leaving(before: Assignment, now: Instant) -> (IdleNetworks, Arc<Assignment>) {
        let installed: BTreeSet<_> = before.networks.iter().map(|it| it.id).collect();
        let after = Arc::new(Assignment {
            networks: Vec::new(),
            tunnel: None,
            former_networks: installed.iter().copied().collect(),
            ..before.clone()
        });
        let mut idle = IdleNetworks::default();
        idle.update(&Arc::new(before), &installed, now);
        assert!(idle.ids().is_empty());
        idle.update(&after, &installed, now);
        assert_eq!(idle.ids(), installed);
        (idle, after)
    }

    #[test]
    fn an_idle_network_reaches_no_other_node() {
        let mut before = assignment();
        before.networks.truncate(1);
        before.networks[0].encrypted = true;
        let gateway = before.networks[0].gateway;
        let peer = before.networks[0].peers[0];
        before.tunnel = Some(AssignedTunnel {
            addr: Ipv4Addr::new(240, 83, 0, 1),
            keys: Vec::new(),
            peers: vec![TunnelPeer {
                node: peer.node,
                addr: Ipv4Addr::new(240, 83, 0, 2),
                data_path_addr: peer.vtep,
                end: None,
            }],
        });
        let (idle, after) = after_leaving(before, Instant::now());
        let extended = idle.add_to(&after);
        let network = &extended.networks[0];
        assert_eq!(network.gateway, gateway);
        assert!(network.peers.is_empty() && network.services.is_empty() && network.held.is_empty());
        assert_eq!(extended.tunnel.as_ref().unwrap().peers, []);
    }

    #[test]
    fn an_idle_network_expires_and_does_not_return() {
        let start = Instant::now();
        let (mut idle, after) = after_leaving(assignment(), start);
        let installed = idle.ids();
        idle.update(&after, &installed, start + IDLE_RETENTION / 2);
        assert_eq!(idle.next_expiry(), Some(start + IDLE_RETENTION));
        for _ in 0..2 {
            idle.update(&after, &installed, start + IDLE_RETENTION);
            assert_eq!(idle.next_expiry(), None);
            assert_eq!(*idle.add_to(&after), *after);
        }
    }

    #[test]
    fn a_broken_idle_network_is_dropped() {
        let now = Instant::now();
        let (mut idle, after) = after_leaving(assignment(), now);
        idle.update(&after, &BTreeSet::new(), now);
        assert!(idle.ids().is_empty());
    }
}
