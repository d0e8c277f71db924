//! The backends to which the UDP flows of switchable VIPs are balanced. Pure.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{DesiredBalancing, Protocol};

/// The destination that a client addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Destination {
    Vip(Ipv4Addr),
    VipPort(Ipv4Addr, u16),
    Published(u16),
}

/// Pairs of a UDP destination and one of its backends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UdpTargets(BTreeSet<(Destination, Ipv4Addr)>);

impl UdpTargets {
    /// Returns the pairs that `before` has and `now` does not.
    pub(crate) fn departed(before: &DesiredBalancing, now: &DesiredBalancing) -> Self {
        // A VIP can become switchable in the change that removes a backend.
        let switchable = &before.switchable | &now.switchable;
        Self(&Self::of(before, &switchable).0 - &Self::of(now, &switchable).0)
    }

    fn of(balance: &DesiredBalancing, switchable: &BTreeSet<Ipv4Addr>) -> Self {
        let mut pairs = BTreeSet::new();
        if switchable.is_empty() {
            return Self(pairs);
        }
        let is_switchable = |vip: Ipv4Addr| switchable.contains(&vip);
        for vip in balance.vips.iter().filter(|it| is_switchable(it.address)) {
            let destination = Destination::Vip(vip.address);
            pairs.extend(vip.backends.iter().map(|it| (destination, *it)));
        }
        for port in &balance.vip_ports {
            if port.protocol == Protocol::Udp && is_switchable(port.address) {
                let destination = Destination::VipPort(port.address, port.port);
                pairs.extend(port.backends.iter().map(|(it, _)| (destination, *it)));
            }
        }
        for port in &balance.published {
            if port.protocol == Protocol::Udp && is_switchable(port.service) {
                let destination = Destination::Published(port.port);
                pairs.extend(port.backends.iter().map(|it| (destination, *it)));
            }
        }
        Self(pairs)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a flow to `port` with this `backend` is among the pairs. `vip` is the flow's
    /// destination if that is on an overlay.
    pub(super) fn contains(&self, vip: Option<Ipv4Addr>, port: u16, backend: Ipv4Addr) -> bool {
        let has = |destination| self.0.contains(&(destination, backend));
        match vip {
            Some(vip) => has(Destination::Vip(vip)) || has(Destination::VipPort(vip, port)),
            None => has(Destination::Published(port)),
        }
    }
}
