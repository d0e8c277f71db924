//! Tests with real packets: echo requests to other nodes across each overlay, and connections to
//! published ports.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures::StreamExt as _;
use swarmr_net::probe::Echo;
use swarmr_spec::NodeId;
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::{AssignedSelector, Assignment, PublishedPort};
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;

use crate::network::desired::selectors::serving_members;
use crate::network::gossip_health::{Exclusions, GossipHealth};
use crate::network::progress::Progress;
use crate::network_driver::NetworkDriver;

const PROBE_BYTES: u16 = 64;
pub(super) const CONCURRENT_CONNECTIONS: usize = 64;

/// Another node's address on one overlay.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PeerTarget {
    pub(super) network: String,
    pub(super) encrypted: bool,
    /// The UDP port that carries the overlay.
    pub(super) port: u16,
    pub(super) peer: NodeId,
    pub(super) address: Ipv4Addr,
}

/// A published TCP port, with the words that describe it in a fault.
struct PortTarget {
    to: SocketAddr,
    owner: String,
    listener: String,
}

/// Returns a selector service's published TCP ports that have a serving member.
fn selector_ports(selector: &AssignedSelector) -> impl Iterator<Item = PortTarget> {
    let ports = selector.ports.iter().enumerate();
    ports.filter_map(move |(position, port)| {
        let published = port.published.filter(|_| port.protocol == Protocol::Tcp)?;
        let members = serving_members(selector, Some(position), &Exclusions::default());
        (!members.is_empty()).then(|| PortTarget {
            to: (Ipv4Addr::LOCALHOST, published).into(),
            owner: format!("selector service {}", selector.name),
            listener: format!("the target of port {}", port.port),
        })
    })
}

/// Probes this node's data path.
pub(crate) struct Prober {
    pub(crate) driver: Arc<dyn NetworkDriver>,
    pub(crate) tunnel_port: u16,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) gossip: watch::Receiver<Arc<GossipHealth>>,
    pub(crate) node_description: watch::Receiver<NodeDescription>,
}

impl Prober {
    /// Every peer on every installed overlay. Nodes that gossip cannot reach are left out, because
    /// they are reported as down.
    pub(crate) fn peer_targets(&self) -> Vec<PeerTarget> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let progress = self.progress.borrow();
        let gossip = self.gossip.borrow();
        let is_member = |node| assignment.members.0.iter().any(|it| it.node == node);
        let mut targets = Vec::new();
        for network in &assignment.networks {
            if !progress.in_force.contains(&network.id) {
                continue;
            }
            let peers = network.peers.iter();
            let peers =
                peers.filter(|it| !gossip.nodes.contains_key(&it.node) && is_member(it.node));
            targets.extend(peers.map(|peer| PeerTarget {
                network: network.name.clone(),
                encrypted: network.encrypted,
                port: if network.encrypted {
                    self.tunnel_port
                } else {
                    assignment.data_path_port
                },
                peer: peer.node,
                address: peer.gateway,
            }));
        }
        targets
    }

    /// Returns the targets that do not reply, each with a description of the fault.
    pub(crate) async fn probe_peers(&self, targets: Vec<PeerTarget>) -> Vec<(PeerTarget, String)> {
        if targets.is_empty() {
            return Vec::new();
        }
        let requests = targets.iter().map(|target| Echo {
            to: target.address,
            bytes: PROBE_BYTES,
        });
        let replied = self.driver.echo(&requests.collect::<Vec<_>>()).await;
        let results = targets.into_iter().zip(replied.unwrap_or_default());
        let failed = results.filter(|(_, replied)| !replied);
        let described = failed.map(|(target, _)| {
            let kind = if target.encrypted {
                "encrypted"
            } else {
                "plain"
            };
            let fault = format!(
                "no reply from node {} across the {kind} network {}; check that UDP port {} is \
                 open between the nodes",
                target.peer, target.network, target.port
            );
            (target, fault)
        });
        described.collect()
    }

    /// Returns the faults that are known without probing, such as a network that could not be
    /// installed or a published port that another program has bound.
    pub(crate) fn local_faults(&self) -> BTreeSet<String> {
        let mut faults: BTreeSet<String> = self.driver.problems().into_iter().collect();
        let progress = self.progress.borrow();
        faults.extend(progress.problems.values().cloned());
        faults.extend(progress.apply_error.clone());
        faults
    }

    /// Connects to every published TCP port that has a serving task, and describes the failures.
    /// This is done only on request, because applications see the connections.
    pub(crate) async fn probe_ports(&self) -> Vec<String> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let served = assignment.published.iter();
        let served = served.filter(|it| it.protocol == Protocol::Tcp && !it.backends.is_empty());
        let mut targets = Vec::from_iter(served.filter_map(|port| {
            Some(PortTarget {
                to: SocketAddr::new(self.local_address_of(port)?, port.published),
                owner: format!("service {}", port.service_name),
                listener: format!("port {}", port.target),
            })
        }));
        targets.extend(
            assignment
                .selectors
                .iter()
                .flat_map(|it| selector_ports(it)),
        );
        let probe = |target| self.probe_port(target, assignment.has_policies);
        let probes: Vec<_> = targets.into_iter().map(probe).collect();
        let results = futures::stream::iter(probes).buffered(CONCURRENT_CONNECTIONS);
        results.filter_map(std::future::ready).collect().await
    }

    async fn probe_port(&self, target: PortTarget, has_policies: bool) -> Option<String> {
        let error = self.driver.connect(target.to).await?.err()?;
        // A network policy on the task's node may drop connections from nodes.
        let may_be_denied = has_policies && error.kind() == ErrorKind::TimedOut;
        (!may_be_denied).then(|| {
            format!(
                "published port {} of {} does not accept connections ({error}); check that its \
                 tasks listen on {}",
                target.to.port(),
                target.owner,
                target.listener
            )
        })
    }

    /// An address of this node at which the port is published.
    fn local_address_of(&self, port: &PublishedPort) -> Option<IpAddr> {
        let node_description = self.node_description.borrow();
        let own = &node_description.host_network.addresses;
        let is_own = |ip: &IpAddr| ip.is_loopback() || own.iter().any(|it| it.address == *ip);
        match port.host_ips.as_slice() {
            [] => Some(Ipv4Addr::LOCALHOST.into()),
            addresses => addresses.iter().copied().find(is_own),
        }
    }
}
