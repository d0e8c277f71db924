//! Probes of published TCP ports, on this node and through other nodes, as a client would connect.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use futures::StreamExt as _;
use swarmr_spec::NodeId;
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::Assignment;

use super::probes::{CONCURRENT_CONNECTIONS, Prober};
use super::{PROBED_NODES, SLOW_ROUNDS};
use crate::network::desired::selectors::serving_members;
use crate::network::gossip_health::Exclusions;

/// Number of ports that are probed per round, besides as many failing ones.
const SAMPLE: usize = 8;

/// A published TCP port that has a serving task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ServedPort {
    number: u16,
    /// The addresses at which it is published. Empty means all.
    host_ips: Vec<IpAddr>,
    /// The words that describe it in a fault.
    owner: String,
    listener: String,
    /// Its service scales to zero when no client connects, which probes would prevent.
    scales_to_zero: bool,
}

/// A published port at another node's address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RemoteTarget {
    port: ServedPort,
    node: NodeId,
    address: IpAddr,
}

fn served_ports(assignment: &Assignment) -> Vec<ServedPort> {
    let services = assignment.networks.iter().flat_map(|it| &it.services);
    let waking = BTreeSet::from_iter(services.filter(|it| it.wakes).map(|it| it.service));
    let published = assignment.published.iter();
    let served = published.filter(|it| it.protocol == Protocol::Tcp && !it.backends.is_empty());
    let mut ports = Vec::from_iter(served.map(|port| ServedPort {
        number: port.published,
        host_ips: port.host_ips.clone(),
        owner: format!("service {}", port.service_name),
        listener: format!("port {}", port.target),
        scales_to_zero: waking.contains(&port.service),
    }));
    for selector in &assignment.selectors {
        for (position, port) in selector.ports.iter().enumerate() {
            let Some(number) = port.published.filter(|_| port.protocol == Protocol::Tcp) else {
                continue;
            };
            let members = serving_members(selector, Some(position), &Exclusions::default());
            ports.extend((!members.is_empty()).then(|| ServedPort {
                number,
                host_ips: Vec::new(),
                owner: format!("selector service {}", selector.name),
                listener: format!("the target of port {}", port.port),
                scales_to_zero: members.iter().any(|it| waking.contains(&it.service)),
            }));
        }
    }
    ports
}

impl ServedPort {
    fn describe_local_fault(&self, error: &io::Error) -> String {
        format!(
            "published port {} of {} does not accept connections ({error}); check that its tasks \
             listen on {}",
            self.number, self.owner, self.listener
        )
    }
}

/// The background check of other nodes' published ports.
#[derive(Default)]
pub(super) struct PortCheck {
    /// For each target, the round of its last probe and the fault that it found.
    results: BTreeMap<RemoteTarget, (usize, Option<String>)>,
}

impl PortCheck {
    /// Probes new and failing ports, and in slow rounds those whose last probe is oldest.
    pub(super) async fn update(&mut self, prober: &Prober, round: usize) {
        let all = prober.remote_targets();
        self.results.retain(|target, _| all.contains(target));
        let last_round = |target: &RemoteTarget| self.results.get(target).map(|it| it.0);
        let is_slow_round = round.is_multiple_of(SLOW_ROUNDS);
        let due = all
            .iter()
            .filter(|it| is_slow_round || last_round(it).is_none());
        let mut due = Vec::from_iter(due);
        due.sort_by_key(|target| last_round(target));
        let failing = self
            .results
            .iter()
            .filter(|(_, (_, fault))| fault.is_some());
        let mut failing = Vec::from_iter(failing.map(|(target, _)| target));
        failing.sort_by_key(|target| last_round(target));
        let chosen = due.into_iter().take(SAMPLE);
        let chosen = chosen.chain(failing.into_iter().take(SAMPLE));
        let chosen = BTreeSet::from_iter(chosen.cloned());
        let probes = Vec::from_iter(chosen.iter().map(|it| prober.probe_through_node(it)));
        let faults = futures::future::join_all(probes).await;
        let results = faults.into_iter().map(|fault| (round, fault));
        self.results.extend(chosen.into_iter().zip(results));
    }

    pub(super) fn faults(&self) -> impl Iterator<Item = &String> {
        self.results.values().filter_map(|(_, it)| it.as_ref())
    }
}

impl Prober {
    /// Probes every published TCP port that has a serving task, on this node and through others.
    /// Describes the failures.
    pub(crate) async fn probe_ports(&self) -> Vec<String> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let ports = served_ports(&assignment);
        let local = ports.iter().map(|port| async {
            let error = self.probe_locally(port).await?.err()?;
            (!self.may_be_denied(&error)).then(|| port.describe_local_fault(&error))
        });
        let targets = self.remote_targets();
        let remote = targets.iter().map(|it| self.probe_through_node(it));
        let (local, remote) = tokio::join!(
            faults(Vec::from_iter(local)),
            faults(Vec::from_iter(remote))
        );
        Vec::from_iter(&local | &remote)
    }

    fn remote_targets(&self) -> BTreeSet<RemoteTarget> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return BTreeSet::new();
        };
        let mut targets = BTreeSet::new();
        for member in self.following_members(&assignment, PROBED_NODES) {
            let Some(address) = member.addr.map(|it| it.ip()) else {
                continue;
            };
            let ports = served_ports(&assignment).into_iter().filter(|port| {
                let is_published = port.host_ips.is_empty() || port.host_ips.contains(&address);
                is_published && !port.scales_to_zero
            });
            targets.extend(ports.map(|port| RemoteTarget {
                port,
                node: member.node,
                address,
            }));
        }
        targets
    }

    /// Describes the fault if the port fails through the other node. A port that this node refuses
    /// too is no fault of the network, because nothing listens on it in the tasks.
    async fn probe_through_node(&self, target: &RemoteTarget) -> Option<String> {
        let RemoteTarget { port, node, .. } = target;
        let to = SocketAddr::new(target.address, port.number);
        let error = self.driver.connect(to).await?.err()?;
        if self.may_be_denied(&error) {
            return None;
        }
        let is_refused = error.kind() == ErrorKind::ConnectionRefused;
        match self.probe_locally(port).await {
            Some(Err(local)) if local.kind() == ErrorKind::TimedOut => {
                Some(port.describe_local_fault(&local))
            }
            Some(Err(_)) | None if is_refused => None,
            _ => Some(format!(
                "published port {} of {} does not answer on node {node}; check that firewalls \
                 admit it from clients and from the other nodes, and run swarmr network doctor",
                port.number, port.owner
            )),
        }
    }

    /// Returns `None` if the port is published at no address of this node.
    async fn probe_locally(&self, port: &ServedPort) -> Option<io::Result<()>> {
        let to = SocketAddr::new(self.local_address_of(port)?, port.number);
        self.driver.connect(to).await
    }

    /// Returns whether a network policy on the task's node may have dropped the probe.
    fn may_be_denied(&self, error: &io::Error) -> bool {
        let assignment = self.assignment.borrow();
        error.kind() == ErrorKind::TimedOut && assignment.as_ref().is_some_and(|it| it.has_policies)
    }

    fn local_address_of(&self, port: &ServedPort) -> Option<IpAddr> {
        let node_description = self.node_description.borrow();
        let own = &node_description.host_network.addresses;
        let is_own = |ip: &IpAddr| ip.is_loopback() || own.iter().any(|it| it.address == *ip);
        match port.host_ips.as_slice() {
            [] => Some(Ipv4Addr::LOCALHOST.into()),
            addresses => addresses.iter().copied().find(is_own),
        }
    }
}

async fn faults(probes: Vec<impl Future<Output = Option<String>>>) -> BTreeSet<String> {
    let results = futures::stream::iter(probes).buffered(CONCURRENT_CONNECTIONS);
    results.filter_map(std::future::ready).collect().await
}
