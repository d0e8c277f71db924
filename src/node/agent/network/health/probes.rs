//! Probes of other nodes across each overlay, with full-size echo requests and with TCP.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures::StreamExt as _;
use swarmr_net::probe::{DISCARD_PORT, Echo};
use swarmr_spec::NodeId;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::members::ClusterMember;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;

use super::peers::Reachability;
use crate::network::desired::Paths;
use crate::network::gossip_health::GossipHealth;
use crate::network::progress::Progress;
use crate::network_driver::NetworkDriver;
use crate::task::disruptions::DisruptedTasks;

/// The size of a packet that every working path carries.
const SMALL_BYTES: u16 = 64;
/// The smallest size to which a network's MTU is lowered. Every IPv4 host must accept it.
pub(super) const MIN_MTU: u16 = 576;
/// The number of sizes that are tried at once to find the largest that passes.
const SIZE_STEPS: u16 = 60;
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
    /// The size of the overlay's largest packets.
    pub(super) packet_size: u16,
}

/// How an overlay fails to carry packets to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathFault {
    NoReply,
    /// The host's route to the peer does not lead into the overlay.
    Misrouted,
    NoTcp,
    /// Small packets pass. `largest` is the size of the largest that did, once that is known.
    LargePacketsLost {
        largest: Option<u16>,
    },
}

impl PeerTarget {
    pub(super) fn describe(&self, fault: PathFault) -> String {
        let Self {
            peer,
            address,
            network,
            port,
            packet_size,
            ..
        } = self;
        let kind = if self.encrypted { "encrypted" } else { "plain" };
        let path = format!("node {peer} across the {kind} network {network}");
        match fault {
            PathFault::NoReply => {
                format!(
                    "no reply from {path}; check that UDP port {port} is open between the nodes"
                )
            }
            PathFault::Misrouted => format!(
                "no reply from {path}, because this host routes {address} to another interface; \
                 exempt the network's subnet from the route or rule that \"ip route get {address}\" \
                 shows, such as a VPN's"
            ),
            PathFault::NoTcp => format!(
                "TCP does not reach {path}, although pings do; check the firewalls of both nodes, \
                 and whether their interfaces corrupt checksums (ethtool -K DEVICE tx off)"
            ),
            PathFault::LargePacketsLost { largest } => format!(
                "packets of {packet_size} bytes do not reach {path}, although those of {} bytes \
                 do; raise the MTU between the nodes, or create the network with a smaller \
                 com.docker.network.driver.mtu",
                largest.unwrap_or(SMALL_BYTES)
            ),
        }
    }
}

/// Probes this node's data path.
pub(crate) struct Prober {
    pub(crate) driver: Arc<dyn NetworkDriver>,
    pub(crate) tunnel_port: u16,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) gossip: watch::Receiver<Arc<GossipHealth>>,
    /// The path MTUs that the daemon has measured.
    pub(crate) paths: watch::Receiver<Arc<Paths>>,
    pub(crate) node_description: watch::Receiver<NodeDescription>,
    pub(crate) disrupted: watch::Receiver<DisruptedTasks>,
    pub(crate) reachability: watch::Sender<Reachability>,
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
        let members = &assignment.members.0;
        let is_member = |node| members.binary_search_by_key(&node, |it| it.node).is_ok();
        let mut targets = Vec::new();
        for network in &assignment.networks {
            let size = progress.packet_sizes.get(&network.id);
            let Some(size) = size.filter(|_| progress.in_force.contains(&network.id)) else {
                continue;
            };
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
                packet_size: u16::try_from(*size).unwrap_or(u16::MAX),
            }));
        }
        targets
    }

    /// Returns the `count` reachable nodes that follow this one in the list of members. If each node
    /// probes those, every node is probed by that many others, whatever the size of the cluster.
    pub(super) fn following_members(
        &self,
        assignment: &Assignment,
        count: usize,
    ) -> Vec<ClusterMember> {
        let gossip = self.gossip.borrow();
        let members = &assignment.members.0;
        let (before, rest) =
            members.split_at(members.partition_point(|it| it.node < assignment.node));
        let others = rest.iter().chain(before).filter(|member| {
            member.node != assignment.node && !gossip.nodes.contains_key(&member.node)
        });
        others.take(count).copied().collect()
    }

    /// Returns the targets that fail any probe, each with a description of the fault.
    pub(crate) async fn probe_peers(&self, targets: Vec<PeerTarget>) -> Vec<(PeerTarget, String)> {
        let faults = self.find_faults(&targets, true).await;
        let results = targets.into_iter().zip(faults);
        let described = results.filter_map(|(target, fault)| {
            let description = target.describe(fault?);
            Some((target, description))
        });
        described.collect()
    }

    /// Returns the fault of each target, in the same order. Only the first that loses large packets
    /// has its limit measured, because that takes many probes and usually fixes the others too.
    pub(super) async fn find_faults(
        &self,
        targets: &[PeerTarget],
        with_tcp: bool,
    ) -> Vec<Option<PathFault>> {
        let full_size = targets.iter().map(|it| (it.address, it.packet_size));
        let tcp_targets = if with_tcp { targets } else { &[] };
        let (replied, tcp_answered) = tokio::join!(self.echo(full_size), self.tcp(tcp_targets));
        let lost = targets.iter().zip(&replied).filter(|(_, it)| !**it);
        let lost = Vec::from_iter(lost.map(|(target, _)| target.clone()));
        let small = lost.iter().map(|it| (it.address, SMALL_BYTES));
        let (small_replied, lost_answered) = tokio::join!(self.echo(small), self.tcp(&lost));
        let mut second_results = small_replied.into_iter().zip(lost_answered);
        let mut faults = Vec::new();
        let mut has_measured = false;
        for (at, target) in targets.iter().enumerate() {
            if replied[at] {
                faults.push((tcp_answered.get(at) == Some(&false)).then_some(PathFault::NoTcp));
                continue;
            }
            faults.push(match second_results.next() {
                // A host that ignores all echo requests still answers TCP.
                Some((false, true)) => None,
                Some((false, false)) if self.is_misrouted(target) => Some(PathFault::Misrouted),
                Some((false, false)) => Some(PathFault::NoReply),
                _ if has_measured => Some(PathFault::LargePacketsLost { largest: None }),
                _ => {
                    has_measured = true;
                    self.measure(target).await
                }
            });
        }
        faults
    }

    fn is_misrouted(&self, target: &PeerTarget) -> bool {
        let Some(IpAddr::V4(source)) = self.driver.route_source(target.address) else {
            return false;
        };
        let assignment = self.assignment.borrow().clone();
        let mut networks = assignment.iter().flat_map(|it| &it.networks);
        networks.any(|it| it.subnet.contains(target.address) && !it.subnet.contains(source))
    }

    /// Finds the largest packet that reaches a target. Returns `None` if a full-size one does now.
    async fn measure(&self, target: &PeerTarget) -> Option<PathFault> {
        let full = target.packet_size;
        let step = full.saturating_sub(MIN_MTU).div_ceil(SIZE_STEPS).max(1);
        let sizes = Vec::from_iter((MIN_MTU..full).step_by(step.into()).chain([full]));
        let requests = sizes.iter().map(|size| (target.address, *size));
        let replied = self.echo(requests).await;
        let passed = sizes.iter().zip(replied).filter(|(_, replied)| *replied);
        let largest = passed.map(|(size, _)| *size).max();
        (largest != Some(full)).then_some(PathFault::LargePacketsLost { largest })
    }

    /// Returns whether each request was answered. A driver that cannot probe reports no failure.
    async fn echo(&self, requests: impl IntoIterator<Item = (Ipv4Addr, u16)>) -> Vec<bool> {
        let requests = requests.into_iter().map(|(to, bytes)| Echo { to, bytes });
        let requests = Vec::from_iter(requests);
        if requests.is_empty() {
            return Vec::new();
        }
        let replied = self.driver.echo(&requests).await;
        replied.unwrap_or_else(|| vec![true; requests.len()])
    }

    /// Returns whether each target answers a SYN. A gateway refuses it, which is an answer.
    async fn tcp(&self, targets: &[PeerTarget]) -> Vec<bool> {
        let probes = targets.iter().map(|target| async {
            let result = self.driver.connect((target.address, DISCARD_PORT).into());
            !matches!(result.await, Some(Err(error)) if error.kind() != ErrorKind::ConnectionRefused)
        });
        let probes = futures::stream::iter(Vec::from_iter(probes));
        probes.buffered(CONCURRENT_CONNECTIONS).collect().await
    }

    /// Returns the faults that are known without probing, such as a network that could not be
    /// installed or a published port that another program has bound.
    pub(crate) fn local_faults(&self) -> BTreeSet<String> {
        let mut faults: BTreeSet<String> = self.driver.problems().into_iter().collect();
        let progress = self.progress.borrow();
        faults.extend(progress.problems.values().cloned());
        faults.extend(progress.apply_error.clone());
        faults.extend(self.disrupted_tasks());
        faults
    }

    /// Describes this node's tasks that were frozen or disconnected from outside.
    pub(crate) fn disrupted_tasks(&self) -> Vec<String> {
        let disrupted = self.disrupted.borrow();
        let tasks = disrupted.iter();
        Vec::from_iter(tasks.map(|(task, it)| format!("task {task}: {}", it.disruption)))
    }
}
