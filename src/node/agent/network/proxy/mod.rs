//! This node's HTTP routes. The network reconciler submits each assignment to the proxy without
//! waiting, and the [`Tracker`] follows what the proxy has done with it. A slow or failing proxy
//! therefore delays only the confirmation of an assignment, and only for a bounded time.

mod config;
mod configurator;
mod draining;
mod driver;
mod external_names;
pub(crate) mod readiness;
pub(crate) mod score;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use swarmr_protocol::load::ProxyStatus;
use swarmr_proxy::Readiness;
use swarmr_proxy::process::Status;
use swarmr_spec::{NetworkId, ServiceId, TaskId};
use swarmr_state::assignment::{Assignment, Stamp};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::config::proxy_config;
use self::configurator::Configurator;
use self::draining::Draining;
use self::external_names::ExternalNames;
use self::readiness::Findings;
use super::gossip_health::Exclusions;
use super::progress::Progress;
use super::resolver::DNS_PORT;

pub use self::driver::ProxyDriver;

/// Number of other nodes whose scores the proxy compares with its own.
const ASKED_NODES_MAX: usize = 8;

/// The newest assignment that was passed to the proxy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Submitted {
    stamp: Stamp,
    /// The assignment's log index, if it has routes or a readiness port.
    index: Option<u64>,
    /// The version of the proxy's configuration.
    version: u64,
}

/// Passes assignments to the proxy.
#[derive(Debug)]
pub(crate) struct Submitter {
    configurator: Option<Arc<Configurator>>,
    submitted: watch::Sender<Submitted>,
    /// `None` while the cluster has no use for this node's readiness.
    findings: watch::Sender<Option<Arc<Findings>>>,
    /// The assignment must be submitted again when these change.
    pub(super) external_names: ExternalNames,
}

/// Follows the proxy's progress, and confirms assignments.
#[derive(Debug)]
pub(crate) struct Tracker {
    submitted: watch::Receiver<Submitted>,
    proxy: watch::Receiver<Status>,
    progress: watch::Receiver<Progress>,
    /// The newest assignment whose removed backends get no more requests from the proxy.
    pub(crate) drained: watch::Sender<Stamp>,
    /// The newest assignment that is in effect in both the kernel and the proxy.
    pub(crate) applied: watch::Sender<Stamp>,
    /// The tasks that are no longer backends, but still have requests in flight.
    pub(crate) in_flight: watch::Sender<BTreeSet<TaskId>>,
    pub(crate) status: watch::Sender<Option<ProxyStatus>>,
    /// The services that are scaled to zero and for which the proxy holds requests.
    pub(crate) waiting: watch::Sender<BTreeSet<ServiceId>>,
}

/// Creates both halves. Without a driver, routes are not served and delay nothing.
pub(crate) fn connect(
    driver: Option<Arc<dyn ProxyDriver>>,
    progress: watch::Receiver<Progress>,
) -> (Submitter, Tracker) {
    let submitted = watch::Sender::default();
    let tracker = Tracker {
        submitted: submitted.subscribe(),
        proxy: match &driver {
            Some(driver) => driver.status(),
            None => watch::channel(Status::default()).1,
        },
        progress,
        drained: watch::Sender::default(),
        applied: watch::Sender::default(),
        in_flight: watch::Sender::default(),
        status: watch::Sender::default(),
        waiting: watch::Sender::default(),
    };
    let submitter = Submitter {
        configurator: driver.map(|driver| Arc::new(Configurator::new(driver))),
        submitted,
        findings: watch::Sender::default(),
        external_names: ExternalNames::default(),
    };
    (submitter, tracker)
}

impl Submitter {
    /// `in_force` lists the networks that this agent has seen to be installed, and `broken` those
    /// whose bridge or tunnel has failed.
    pub(crate) fn submit(
        &mut self,
        assignment: &Assignment,
        exclusions: &Exclusions,
        in_force: &BTreeSet<NetworkId>,
        broken: &BTreeMap<NetworkId, String>,
    ) {
        let mut next = Submitted {
            stamp: assignment.stamp,
            ..Submitted::default()
        };
        if let Some(configurator) = &self.configurator {
            self.external_names
                .follow(config::names_to_resolve(assignment));
            let installed = installed(assignment, in_force);
            let config = proxy_config(
                assignment,
                exclusions,
                &installed,
                self.external_names.addresses(),
            );
            let ready_port = assignment.routing.entry_point.ready_port;
            let runs = config.is_some() || ready_port.is_some();
            next.index = runs.then_some(assignment.trust.as_of);
            let readiness = ready_port.map(|port| readiness_settings(assignment, in_force, port));
            next.version = configurator.set_routes(config, readiness);
        }
        publish(
            &self.findings,
            Findings::of(assignment, exclusions, in_force, broken).map(Arc::new),
        );
        publish(&self.submitted, next);
    }
}

/// Returns the routes' networks that exist on this host. Requests for the backends on any other
/// would leave by the default route.
fn installed(assignment: &Assignment, in_force: &BTreeSet<NetworkId>) -> BTreeSet<NetworkId> {
    let routes = assignment.routing.routes.iter();
    let routed: BTreeSet<NetworkId> = routes.map(|route| route.network).collect();
    let networks = assignment.networks.iter();
    // A restarted agent has not verified its networks yet, and must not interrupt their traffic.
    networks
        .filter(|it| routed.contains(&it.id))
        .filter(|it| in_force.contains(&it.id) || is_own_address(it.gateway))
        .map(|network| network.id)
        .collect()
}

/// Returns what the proxy needs in order to judge the node without a daemon. A connection to a
/// gateway's DNS port passes swarmr's rules and ends in the data plane process, so it tests both.
fn readiness_settings(
    assignment: &Assignment,
    in_force: &BTreeSet<NetworkId>,
    port: u16,
) -> Readiness {
    let routed = assignment.routing.routes.iter().map(|it| it.network);
    let published = assignment.published.iter().map(|it| it.network);
    let needed = BTreeSet::from_iter(routed.chain(published));
    let networks = assignment.networks.iter();
    let network = networks
        .filter(|it| needed.contains(&it.id))
        .find(|it| in_force.contains(&it.id) || is_own_address(it.gateway));
    let members = &assignment.members.0;
    let (before, rest) = members.split_at(members.partition_point(|it| it.node < assignment.node));
    let others = rest
        .iter()
        .chain(before)
        .filter(|it| it.node != assignment.node);
    let endpoints = others.filter_map(|it| Some(SocketAddr::new(it.addr?.ip(), port)));
    Readiness {
        port,
        resolver: network.map(|it| (it.gateway, DNS_PORT).into()),
        other_nodes: endpoints.take(ASKED_NODES_MAX).collect(),
        ..Readiness::default()
    }
}

fn is_own_address(address: Ipv4Addr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

impl Tracker {
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut draining = Draining::default();
        let mut index = 0;
        loop {
            let submitted = *self.submitted.borrow_and_update();
            let proxy = self.proxy.borrow_and_update().clone();
            let in_kernel = self.progress.borrow_and_update().applied;
            draining.submit(submitted.stamp, submitted.version, Instant::now());
            // The leader must learn of these before the confirmation.
            let tasks = proxy.draining.iter().filter_map(|it| it.parse().ok());
            publish(&self.in_flight, tasks.collect());
            let drained = draining.advance(proxy.drained.max(proxy.listed), Instant::now());
            publish(&self.drained, drained);
            publish(&self.applied, drained.min(in_kernel));
            if proxy.configured >= submitted.version {
                index = submitted.index.unwrap_or_default();
            }
            let problems = proxy.problems;
            let status = ProxyStatus { index, problems }.bounded();
            publish(&self.status, submitted.index.map(|_| status));
            let waiting = proxy.waiting.iter().filter_map(|it| it.parse().ok());
            publish(&self.waiting, waiting.collect());
            let deadline = draining.deadline();
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = self.submitted.changed() => {}
                Ok(()) = self.proxy.changed() => {}
                Ok(()) = self.progress.changed() => {}
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
            }
        }
    }
}

fn publish<T: PartialEq>(sender: &watch::Sender<T>, next: T) {
    sender.send_if_modified(|known| std::mem::replace(known, next) != *known);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_counts_as_installed_if_the_host_has_its_gateway_address() {
        let mut assignment = config::tests::routed(&["shop.test=80"]);
        let network = assignment.networks[0].id;
        assignment.networks[0].gateway = Ipv4Addr::LOCALHOST;
        assert_eq!(installed(&assignment, &BTreeSet::new()), [network].into());
        // The network conflicts with the host's, so the reconciler has removed it.
        assignment.networks.remove(0);
        assert_eq!(installed(&assignment, &[network].into()), BTreeSet::new());
    }
}
