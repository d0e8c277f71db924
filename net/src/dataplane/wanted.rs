//! The desired state of the data plane, kept for replay to a new process.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::message::Ask;
use crate::balance::{DesiredActivation, DesiredRelay, PortBinding};
use crate::dns::Table;
use crate::fence::DesiredFence;
use crate::tunnel::DesiredTunnel;

/// The desired state, sent again whenever the process changes. `None` means that this daemon has
/// not set that part, so a previous daemon's setting stays in effect.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    pub(super) ports: BTreeMap<PortBinding, DesiredRelay>,
    /// All other ports are released.
    pub(super) only: Option<BTreeSet<PortBinding>>,
    pub(super) table: Option<Table>,
    pub(super) tunnel: Option<Option<Box<DesiredTunnel>>>,
    pub(super) fence: Option<DesiredFence>,
    pub(super) sleep: Option<DesiredActivation>,
}

impl Wanted {
    /// Returns whether the parts set so far include anything to serve.
    pub(super) fn needs_process(&self) -> bool {
        let fence = self.fence.as_ref();
        !self.ports.is_empty()
            || self.has_names()
            || self.tunnel.as_ref().is_some_and(Option::is_some)
            || fence.is_some_and(|fence| !fence.containers.is_empty())
            || self.sleep.as_ref().is_some_and(|it| !it.doors.is_empty())
    }

    /// Whether the resolver has a network to serve. Upstream servers alone need no process.
    pub(super) fn has_names(&self) -> bool {
        self.table
            .as_ref()
            .is_some_and(|it| !it.networks.is_empty())
    }

    /// Returns whether the ports, DNS and the tunnel have all been set, and there is nothing to
    /// serve.
    pub(super) fn is_nothing(&self) -> bool {
        self.only.is_some()
            && self.table.is_some()
            && self.tunnel.is_some()
            && !self.needs_process()
    }

    /// Returns the requests that replay the desired state, in order.
    pub(super) fn asks(&self, upstreams: &[SocketAddr]) -> Vec<Ask> {
        let asks = [
            Some(Ask::Hold(self.ports.clone())),
            self.only.clone().map(Ask::Release),
            self.tunnel.clone().map(Ask::Tunnel),
            self.table.clone().map(|table| Ask::Name {
                upstreams: upstreams.to_vec(),
                table,
            }),
            self.fence.clone().map(Ask::Fence),
            self.sleep.clone().map(Ask::Sleep),
        ];
        asks.into_iter().flatten().collect()
    }
}
