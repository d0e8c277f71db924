//! The desired state of the data plane, kept for replay to a new process.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::DesiredRules;
use super::message::PlaneRequest;
use crate::balance::{DesiredActivation, DesiredRelay, PortBinding};
use crate::dns::Table;
use crate::fence::DesiredFence;
use crate::thaw::DesiredThaw;
use crate::tunnel::DesiredTunnel;

/// The desired state, which the daemon sends again whenever it connects to a data plane process. A
/// field is `None` until this daemon has set it, and a previous daemon's setting stays in effect
/// until then.
#[derive(Debug, Default)]
pub(super) struct DesiredPlane {
    pub(super) ports: BTreeMap<PortBinding, DesiredRelay>,
    /// The only ports that stay bound. The process releases all others.
    pub(super) only: Option<BTreeSet<PortBinding>>,
    pub(super) table: Option<Table>,
    pub(super) tunnel: Option<Option<Box<DesiredTunnel>>>,
    pub(super) fence: Option<DesiredFence>,
    /// `None` while no container is frozen.
    pub(super) thaw: Option<DesiredThaw>,
    pub(super) sleep: Option<DesiredActivation>,
    pub(super) rules: Option<Box<DesiredRules>>,
}

impl DesiredPlane {
    /// Returns whether the parts set so far include anything to serve.
    pub(super) fn needs_process(&self) -> bool {
        let fence = self.fence.as_ref();
        !self.ports.is_empty()
            || self.has_dns_networks()
            || self.tunnel.as_ref().is_some_and(Option::is_some)
            || fence.is_some_and(|fence| !fence.containers.is_empty())
            || self.thaw.is_some()
            || self.sleep.as_ref().is_some_and(|it| !it.doors.is_empty())
    }

    /// Whether the resolver has a network to serve. Upstream servers alone need no process.
    pub(super) fn has_dns_networks(&self) -> bool {
        self.table
            .as_ref()
            .is_some_and(|it| !it.networks.is_empty())
    }

    /// Returns whether the ports, DNS and the tunnel have all been set, and there is nothing to
    /// serve.
    pub(super) fn has_nothing_to_serve(&self) -> bool {
        self.only.is_some()
            && self.table.is_some()
            && self.tunnel.is_some()
            && !self.needs_process()
    }

    /// Returns the requests that replay the desired state, in order.
    pub(super) fn requests(&self, upstreams: &[SocketAddr]) -> Vec<PlaneRequest> {
        let requests = [
            Some(PlaneRequest::Hold(self.ports.clone())),
            self.only.clone().map(PlaneRequest::Release),
            self.tunnel.clone().map(PlaneRequest::Tunnel),
            self.table.clone().map(|table| PlaneRequest::Name {
                upstreams: upstreams.to_vec(),
                table,
            }),
            self.fence.clone().map(PlaneRequest::Fence),
            self.thaw.clone().map(PlaneRequest::Thaw),
            self.sleep.clone().map(PlaneRequest::Sleep),
            self.rules.clone().map(PlaneRequest::Rules),
        ];
        requests.into_iter().flatten().collect()
    }
}
