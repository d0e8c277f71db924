//! The background check of the data path. It probes other nodes and their ports, and adds
//! persistent faults, also those of the proxy, to the node's description, from which `swarmr status`
//! reports them.

mod open_ports;
pub(crate) mod peers;
pub(crate) mod probes;
mod published_ports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::balance::{PortBinding, Protocol as NetProtocol};
use swarmr_net::tick;
use swarmr_protocol::load::ProxyStatus;
use swarmr_spec::service::Protocol;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::open_ports::{PortsInUse, RemotePort};
use self::probes::Prober;
use self::published_ports::PortCheck;

const INTERVAL: Duration = Duration::from_secs(4);
/// A fault is reported only after it has lasted this long, because peers need time to install a new
/// network.
const GRACE: Duration = Duration::from_secs(8);
/// Probes that cost more than an echo request are sent in every fifth round while nothing fails.
const SLOW_ROUNDS: usize = 5;
/// Interval between checks of the firewalls while they block nothing and the ports stay the same.
const FIREWALL_INTERVAL: Duration = Duration::from_secs(30);
/// Number of nodes whose TCP ports this node probes.
pub(super) const PROBED_NODES: usize = 2;
/// Limits on the number and size of reported faults, which are stored in the replicated state.
const FAULTS_MAX: usize = 10;
const FAULT_BYTES_MAX: usize = 1 << 10;
const UNBOUND_PORTS_MAX: usize = 1_000;

/// A way in which this host's firewall keeps clients out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Barrier {
    RoutePort,
    Forwarding,
    /// It keeps the other nodes from the containers too.
    Containers,
}

pub(crate) struct HealthCheck {
    pub(crate) prober: Arc<Prober>,
    pub(crate) proxy: watch::Receiver<Option<ProxyStatus>>,
    pub(crate) node_description: watch::Sender<NodeDescription>,
    /// Those that have lasted for `GRACE`.
    pub(crate) barriers: watch::Sender<BTreeSet<Barrier>>,
}

impl HealthCheck {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let checks = async {
            tokio::join!(
                self.check(),
                peers::monitor(&self.prober),
                self.report_unbound_ports()
            )
        };
        stop.run_until_cancelled(checks).await;
    }

    /// Does not wait for `GRACE`, because clients take a load balancer's addresses for its readiness.
    async fn report_unbound_ports(&self) {
        let mut progress = self.prober.progress.clone();
        loop {
            let ports = reported_ports(&progress.borrow_and_update().unbound_ports);
            self.node_description.send_if_modified(|node_description| {
                let known = &mut node_description.condition.unbound_ports;
                std::mem::replace(known, ports) != *known
            });
            if progress.changed().await.is_err() {
                return;
            }
        }
    }

    async fn check(&self) {
        let mut first_seen: BTreeMap<String, Instant> = BTreeMap::new();
        let mut first_seen_in_proxy: BTreeMap<String, Instant> = BTreeMap::new();
        let mut first_seen_barriers: BTreeMap<Barrier, Instant> = BTreeMap::new();
        let mut firewalls = FirewallCheck::default();
        let mut ports = PortCheck::default();
        for round in 0_usize..=usize::MAX {
            tick::sleep(INTERVAL).await;
            tokio::join!(
                ports.update(&self.prober, round),
                firewalls.update(&self.prober)
            );
            let mut faults = self.prober.local_faults();
            faults.extend(firewalls.faults.iter().cloned());
            faults.extend(self.prober.reachability.borrow().faults.iter().cloned());
            faults.extend(ports.faults().cloned());
            self.publish(persistent_faults(&mut first_seen, faults, Instant::now()));
            let mut barriers = BTreeSet::new();
            barriers.extend(firewalls.blocks_routes.then_some(Barrier::RoutePort));
            barriers.extend(firewalls.blocks_forwarding.then_some(Barrier::Forwarding));
            if self.prober.driver.drops_forwarding() {
                barriers.insert(Barrier::Containers);
            }
            let barriers = persistent(&mut first_seen_barriers, barriers, Instant::now());
            let blocks_containers = barriers.contains(&Barrier::Containers);
            self.node_description.send_if_modified(|node_description| {
                let known = &mut node_description.condition.blocks_containers;
                std::mem::replace(known, blocks_containers) != blocks_containers
            });
            self.barriers
                .send_if_modified(|known| std::mem::replace(known, barriers) != *known);
            let problems = self.proxy.borrow().clone().unwrap_or_default().problems;
            let problems = problems.into_iter().collect();
            let faults = persistent_faults(&mut first_seen_in_proxy, problems, Instant::now());
            self.node_description.send_if_modified(|node_description| {
                let known = &mut node_description.condition.proxy_faults;
                std::mem::replace(known, faults) != *known
            });
        }
    }

    fn publish(&self, faults: Vec<String>) {
        self.node_description.send_if_modified(|node_description| {
            let known = &mut node_description.condition.network_faults;
            for fault in faults.iter().filter(|fault| !known.contains(fault)) {
                tracing::warn!(%fault, "network fault");
            }
            std::mem::replace(known, faults) != *known
        });
    }
}

fn reported_ports(bindings: &BTreeSet<PortBinding>) -> BTreeSet<(Protocol, u16)> {
    let ports = bindings.iter().map(|binding| {
        let protocol = match binding.protocol {
            NetProtocol::Tcp => Protocol::Tcp,
            NetProtocol::Udp => Protocol::Udp,
            NetProtocol::Sctp => Protocol::Sctp,
        };
        (protocol, binding.port)
    });
    ports.take(UNBOUND_PORTS_MAX).collect()
}

/// The last check of the firewalls. It starts processes, so it does not run in every round.
#[derive(Default)]
struct FirewallCheck {
    checked_at: Option<Instant>,
    local: PortsInUse,
    remote: Vec<RemotePort>,
    faults: Vec<String>,
    blocks_routes: bool,
    blocks_forwarding: bool,
}

impl FirewallCheck {
    async fn update(&mut self, prober: &Prober) {
        let local = prober.ports_in_use();
        let remote = prober.remote_ports(PROBED_NODES);
        let is_recent = self
            .checked_at
            .is_some_and(|at| at.elapsed() < FIREWALL_INTERVAL);
        let is_unused = local == PortsInUse::default();
        if local == self.local
            && remote == self.remote
            && self.faults.is_empty()
            && !self.blocks_forwarding
            && (is_recent || is_unused)
        {
            return;
        }
        let Some(firewall) = prober.driver.host_firewall().await else {
            return;
        };
        let mut faults = local.blocked_by(&firewall);
        faults.extend(prober.probe_remote_ports(remote.clone(), &firewall).await);
        *self = Self {
            checked_at: Some(Instant::now()),
            blocks_routes: local.are_routes_blocked_by(&firewall),
            blocks_forwarding: local.is_forwarding_blocked_by(&firewall),
            local,
            remote,
            faults,
        };
    }
}

/// Records when each of the current `faults` began, and returns those that have lasted at least
/// `GRACE`.
fn persistent<T: Ord + Clone>(
    first_seen: &mut BTreeMap<T, Instant>,
    faults: BTreeSet<T>,
    now: Instant,
) -> BTreeSet<T> {
    first_seen.retain(|fault, _| faults.contains(fault));
    for fault in faults {
        first_seen.entry(fault).or_insert(now);
    }
    let lasting = first_seen
        .iter()
        .filter(|(_, since)| now - **since >= GRACE);
    lasting.map(|(fault, _)| fault.clone()).collect()
}

/// Like [`persistent`], within the limits of a node's description.
fn persistent_faults(
    first_seen: &mut BTreeMap<String, Instant>,
    faults: BTreeSet<String>,
    now: Instant,
) -> Vec<String> {
    persistent(first_seen, faults, now)
        .iter()
        .take(FAULTS_MAX)
        .map(|fault| fault[..fault.floor_char_boundary(FAULT_BYTES_MAX)].to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_reported_only_while_it_lasts() {
        let mut seen = BTreeMap::new();
        let start = Instant::now();
        let fault = || BTreeSet::from(["down".to_owned()]);
        assert!(persistent_faults(&mut seen, fault(), start).is_empty());
        assert_eq!(
            persistent_faults(&mut seen, fault(), start + GRACE),
            ["down"]
        );
        assert!(persistent_faults(&mut seen, BTreeSet::new(), start + GRACE).is_empty());
        assert!(persistent_faults(&mut seen, fault(), start + 2 * GRACE).is_empty());
    }
}
