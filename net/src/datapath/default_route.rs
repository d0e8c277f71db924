//! Notices that the host has lost its default route. The kernel deletes that route when its
//! interface goes down or loses its address, and does not bring it back. Nodes on one subnet still
//! reach each other then, so no probe fails.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::probe::route_source;

/// The fault of a host that has lost its default route.
pub const LOST_DEFAULT_ROUTE: &str = "the host has lost its default route, so clients and servers \
    on other networks are out of reach: restore the route, or restart the daemon if it was removed \
    on purpose";

/// Addresses that are reserved for documentation, so only a default route matches them. Nothing is
/// sent to them. Unlike reading a table, a lookup follows routing rules and the split routes of VPNs.
const EXTERNAL_V4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 254);
const EXTERNAL_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 0xfffe);

/// Returns whether the host has no default route for the family of `address`.
pub fn lacks_default_route(address: IpAddr) -> bool {
    default_source(address).is_err_and(|error| error.kind() == ErrorKind::NetworkUnreachable)
}

/// Returns the source address of the default route for the family of `address`.
pub(crate) fn default_source(address: IpAddr) -> io::Result<IpAddr> {
    route_source(match address {
        IpAddr::V4(_) => EXTERNAL_V4.into(),
        IpAddr::V6(_) => EXTERNAL_V6.into(),
    })
}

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
        match route_source(EXTERNAL_V4.into()).map_err(|error| error.kind()) {
            Ok(_) => *self = Self::Present,
            Err(ErrorKind::NetworkUnreachable) if *self == Self::Present => *self = Self::Lost,
            Err(_) => {}
        }
    }

    pub(super) fn fault(self) -> Option<String> {
        (self == Self::Lost).then(|| LOST_DEFAULT_ROUTE.to_owned())
    }
}
