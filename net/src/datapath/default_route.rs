//! Notices that the host has lost its default route. The kernel deletes that route when its
//! interface goes down or loses its address, and does not bring it back. Nodes on one subnet still
//! reach each other then, so no probe fails.

use std::io::ErrorKind;
use std::net::Ipv4Addr;

use crate::probe::route_mtu;

/// The fault of a host that has lost its default route.
pub const LOST_DEFAULT_ROUTE: &str = "the host has lost its default route, so clients and servers \
    on other networks are out of reach: restore the route, or restart the daemon if it was removed \
    on purpose";

/// An address for documentation, which hosts have no route of their own to. Nothing is sent to it.
/// Unlike reading a table, looking it up follows routing rules and the split routes of VPNs.
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 254);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum DefaultRoute {
    /// No fault, because a host on an isolated network needs none.
    #[default]
    NeverSeen,
    Present,
    Lost,
}

impl DefaultRoute {
    pub(super) fn check(&mut self) {
        match route_mtu(ELSEWHERE).map_err(|error| error.kind()) {
            Ok(_) => *self = Self::Present,
            Err(ErrorKind::NetworkUnreachable) if *self == Self::Present => *self = Self::Lost,
            Err(_) => {}
        }
    }

    pub(super) fn fault(self) -> Option<String> {
        (self == Self::Lost).then(|| LOST_DEFAULT_ROUTE.to_owned())
    }
}
