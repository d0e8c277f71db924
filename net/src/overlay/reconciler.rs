//! Reconciles the kernel's overlay state with the desired state.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use thiserror::Error;

use super::cache;
use super::diff::is_bridge_ready;
use super::kernel::{Kernel, NetlinkError};
use super::observe::observe;
use super::repair::{restore_gateways, restore_route};
use super::source_routing::SourceRouting;
use super::sysctl::{self, Sysctl};
use super::watch::{CONTAINER_PORT_PREFIX, LinkEvent};
use super::{DesiredOverlay, ObservedOverlay, Plan, Step, diff};
use crate::tunnel::{DEVICE, DesiredTunnel};

/// A problem that keeps an overlay from reaching its desired state.
#[derive(Debug, Error)]
pub enum OverlayProblem {
    /// The container engine has not created the bridge yet, or not with this gateway address.
    #[error("network {network} is waiting for its bridge {bridge}")]
    BridgeMissing { network: String, bridge: String },
    /// The kernel's tables cannot be read.
    #[error("cannot read the kernel's network tables")]
    Observe(#[source] NetlinkError),
    /// One step failed. The others were executed.
    #[error("cannot {step}")]
    Step {
        step: String,
        #[source]
        source: NetlinkError,
    },
    /// A sysctl cannot be set.
    #[error("cannot set {} to {value}", path.display())]
    Switch {
        path: PathBuf,
        value: String,
        #[source]
        source: io::Error,
    },
}

/// Reconciles the overlay networks of this host.
#[derive(Debug)]
pub struct Overlay {
    kernel: Kernel,
    /// The cached kernel state: observed once, then updated with each step. `None` when it may be
    /// stale.
    observed: Option<ObservedOverlay>,
    /// The desired state that was last applied completely.
    applied: Option<DesiredOverlay>,
    /// Whether all required sysctls were set at the last check. If not, each call of `plan` tries
    /// again, so that the problem is reported until it is solved.
    sysctls_set: bool,
    /// Whether a sysctl was written since the last call of `take_sysctl_change`.
    has_written_sysctl: bool,
    /// The bridges that swarmr has configured.
    used: BTreeSet<String>,
    node_addresses: Vec<Ipv4Addr>,
    source_routing: SourceRouting,
}

impl Overlay {
    /// Opens the connection to the kernel. Must be called in a tokio runtime,
    /// on a thread that is in the host's network namespace.
    pub fn open() -> Result<Self, NetlinkError> {
        Ok(Self {
            kernel: Kernel::open()?,
            observed: None,
            applied: None,
            sysctls_set: false,
            has_written_sysctl: false,
            used: BTreeSet::new(),
            node_addresses: Vec::new(),
            source_routing: SourceRouting::default(),
        })
    }

    /// Sets the addresses of the cluster's nodes. An interface that has one must forward.
    pub(crate) fn set_node_addresses(&mut self, addresses: &[Ipv4Addr]) {
        addresses.clone_into(&mut self.node_addresses);
    }

    /// Returns the interfaces and addresses whose replies depend on a routing rule, as last observed.
    pub(crate) fn source_routed(&self) -> &[(String, IpAddr)] {
        &self.source_routing.addresses
    }

    /// Invalidates the cached kernel state, so that the next call of `plan` reads the kernel's
    /// tables.
    pub fn doubt(&mut self) {
        self.observed = None;
        self.applied = None;
    }

    /// Returns whether `desired` is known to have been applied completely.
    pub(crate) fn is_applied(&self, desired: &DesiredOverlay) -> bool {
        self.applied.as_ref() == Some(desired)
    }

    /// Follows `events` without reading the kernel's tables, and configures the ports of new
    /// containers. Returns `false` if the tables must be read after all.
    pub(crate) async fn follow(&mut self, events: Vec<LinkEvent>) -> bool {
        // Only then are the cached bridges exactly the desired ones.
        let is_complete = self.applied.is_some();
        let Some(observed) = self.observed.as_mut().filter(|_| is_complete) else {
            return false;
        };
        match cache::update(observed, &mut self.kernel.indexes, events) {
            Some(steps) => self.execute(&steps).await.is_empty(),
            None => false,
        }
    }

    /// Returns the bridges to which the engine is known to have attached a container.
    pub(crate) fn bridges_in_use(&self) -> BTreeSet<String> {
        let bridges = self.observed.iter().flat_map(|it| &it.bridges);
        let in_use = bridges.filter(|(_, bridge)| {
            let mut ports = bridge.ports.keys();
            ports.any(|port| port.starts_with(CONTAINER_PORT_PREFIX))
        });
        in_use.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether `plan` has written a sysctl since the last call.
    pub(crate) fn take_sysctl_change(&mut self) -> bool {
        std::mem::take(&mut self.has_written_sysctl)
    }

    /// Returns whether a device existed when the kernel's tables were last read.
    pub(crate) fn knows_device(&self, name: &str) -> bool {
        self.kernel.indexes.contains_key(name)
    }

    /// Returns the steps to reach `desired`, or `None` if the kernel's tables cannot be read. Appends
    /// any problems to `problems`.
    pub async fn plan(
        &mut self,
        desired: &DesiredOverlay,
        problems: &mut Vec<OverlayProblem>,
    ) -> Option<Plan> {
        if self.applied.as_ref() == Some(desired) {
            return Some(Plan::default());
        }
        self.applied = None;
        let cached = self.observed.take();
        let cached = cached.filter(|_| self.sysctls_set).filter(|observed| {
            // A bridge that was missing from the cached state may exist by now.
            desired.networks.iter().all(|network| {
                let bridge = observed.bridges.get(&network.bridge);
                bridge.is_some_and(|bridge| is_bridge_ready(network, bridge))
            })
        });
        let observed = match cached {
            Some(observed) => observed,
            None => {
                let mut observed = self.observe_kernel(desired, problems).await?;
                for network in &desired.networks {
                    restore_gateways(&mut self.kernel, network, &mut observed).await;
                }
                self.prepare(desired, &observed, problems).await;
                observed
            }
        };
        Some(self.diff_and_cache(desired, observed, problems))
    }

    /// Reads the kernel's tables, and returns the steps to reach `desired` and the sysctls that are
    /// not set. Changes nothing.
    pub(crate) async fn compare(
        &mut self,
        desired: &DesiredOverlay,
        problems: &mut Vec<OverlayProblem>,
    ) -> Option<(Plan, Vec<String>)> {
        self.doubt();
        let observed = self.observe_kernel(desired, problems).await?;
        let sysctls = self.sysctls(desired, &observed).into_iter();
        let lost = sysctls.filter(|sysctl| !sysctl.is_set());
        let lost: Vec<String> = lost.map(|sysctl| sysctl.to_string()).collect();
        self.sysctls_set &= lost.is_empty();
        Some((self.diff_and_cache(desired, observed, problems), lost))
    }

    /// Restores the routes to the subnets of the bridges and the tunnel, and describes those repairs.
    pub(crate) async fn restore_routes(
        &self,
        desired: &DesiredOverlay,
        tunnel: Option<&DesiredTunnel>,
    ) -> Vec<String> {
        let mut addresses = Vec::new();
        for network in &desired.networks {
            let observed = self.observed.as_ref();
            let bridge = observed.and_then(|observed| observed.bridges.get(&network.bridge));
            if bridge.is_some_and(|bridge| is_bridge_ready(network, bridge)) {
                let device = network.bridge.as_str();
                addresses.extend(network.gateways().map(|gateway| (device, gateway)));
            }
        }
        // These routes disappear with their bridge.
        for table in &self.source_routing.tables {
            for (device, (address, prefix)) in &addresses {
                restore_route(&self.kernel, device, *address, *prefix, Some(*table)).await;
            }
        }
        if let Some(tunnel) = tunnel {
            addresses.push((DEVICE, (IpAddr::V4(tunnel.address), tunnel.prefix)));
        }
        let mut repairs = Vec::new();
        for (device, (address, prefix)) in addresses {
            if restore_route(&self.kernel, device, address, prefix, None).await {
                repairs.push(format!("add the route of {address}/{prefix} to {device}"));
            }
        }
        repairs
    }

    fn diff_and_cache(
        &mut self,
        desired: &DesiredOverlay,
        observed: ObservedOverlay,
        problems: &mut Vec<OverlayProblem>,
    ) -> Plan {
        let plan = diff(desired, &observed);
        for network in plan
            .missing
            .iter()
            .filter_map(|at| desired.networks.get(*at))
        {
            problems.push(OverlayProblem::BridgeMissing {
                network: network.id.clone(),
                bridge: network.bridge.clone(),
            });
        }
        self.observed = Some(observed);
        plan
    }

    /// Executes `plan.grow`, the steps that must precede the load balancer's update, and returns
    /// the errors of failed steps.
    pub async fn grow(&mut self, desired: &DesiredOverlay, plan: &Plan) -> Vec<OverlayProblem> {
        let desired_bridges = desired
            .networks
            .iter()
            .map(|network| network.bridge.clone());
        self.used.extend(desired_bridges);
        self.execute(&plan.grow).await
    }

    /// Executes `plan.shrink`, the steps that must follow the load balancer's update, and returns
    /// the errors of failed steps.
    pub async fn shrink(&mut self, desired: &DesiredOverlay, plan: &Plan) -> Vec<OverlayProblem> {
        let problems = self.execute(&plan.shrink).await;
        let desired_bridges: BTreeSet<String> = desired
            .networks
            .iter()
            .map(|network| network.bridge.clone())
            .collect();
        if problems.is_empty() {
            for bridge in self.used.difference(&desired_bridges) {
                sysctl::release_bridge(bridge);
            }
            if let Some(observed) = &mut self.observed {
                observed
                    .bridges
                    .retain(|name, _| desired_bridges.contains(name));
            }
            self.used = desired_bridges;
            let is_complete =
                self.observed.is_some() && self.sysctls_set && plan.missing.is_empty();
            if is_complete && self.applied.is_none() {
                self.applied = Some(desired.clone());
            }
        }
        problems
    }

    async fn observe_kernel(
        &mut self,
        desired: &DesiredOverlay,
        problems: &mut Vec<OverlayProblem>,
    ) -> Option<ObservedOverlay> {
        let desired_bridges = desired.networks.iter().map(|network| &network.bridge);
        let bridges: BTreeSet<String> = desired_bridges.chain(&self.used).cloned().collect();
        let observed = match observe(&mut self.kernel, &bridges).await {
            Ok(observed) => observed,
            Err(error) => {
                problems.push(OverlayProblem::Observe(error));
                return None;
            }
        };
        // A VXLAN device left by a previous process may be attached to a bridge that is no longer
        // desired. Track that bridge too, so that it is cleaned up.
        self.used.extend(observed.bridges.keys().cloned());
        self.source_routing = SourceRouting::read(&self.kernel).await;
        Some(observed)
    }

    async fn prepare(
        &mut self,
        desired: &DesiredOverlay,
        observed: &ObservedOverlay,
        problems: &mut Vec<OverlayProblem>,
    ) {
        if !desired.networks.is_empty() {
            sysctl::load_bridge_filter().await;
            sysctl::enlarge_kernel_tables();
        }
        let mut sysctls = self.sysctls(desired, observed);
        sysctls.retain(|it| !it.is_set());
        self.has_written_sysctl |= !sysctls.is_empty();
        let unset: Vec<_> = sysctls.iter().filter_map(|it| it.set().err()).collect();
        self.sysctls_set = unset.is_empty();
        problems.extend(unset);
    }

    async fn execute(&mut self, steps: &[Step]) -> Vec<OverlayProblem> {
        let mut problems = Vec::new();
        for step in steps {
            match self.kernel.execute(step).await {
                Ok(()) => {
                    if let Some(observed) = &mut self.observed {
                        observed.take(step);
                    }
                }
                Err(source) => problems.push(OverlayProblem::Step {
                    step: step.to_string(),
                    source,
                }),
            }
        }
        if !problems.is_empty() {
            self.doubt();
        }
        problems
    }

    /// Returns the sysctls that `desired` requires.
    fn sysctls(&self, desired: &DesiredOverlay, observed: &ObservedOverlay) -> Vec<Sysctl> {
        let source_routed = self.source_routed().iter().filter(|it| it.1.is_ipv4());
        let uplinks = BTreeSet::from_iter(source_routed.map(|(name, _)| name.as_str()));
        let mut sysctls = Vec::new();
        if !desired.networks.is_empty() {
            sysctls.extend(sysctl::of_host());
            sysctls.extend(sysctl::of_interfaces(desired, &self.node_addresses));
            sysctls.extend(uplinks.iter().filter_map(|name| sysctl::of_uplink(name)));
        }
        if desired.networks.iter().any(|it| it.subnet6.is_some()) {
            sysctls.extend(sysctl::of_ipv6());
        }
        let bridges = desired.networks.iter().map(|network| &network.bridge);
        let existing = bridges.filter(|bridge| observed.bridges.contains_key(*bridge));
        sysctls.extend(existing.flat_map(|bridge| sysctl::of_bridge(bridge, !uplinks.is_empty())));
        sysctls
    }
}
