//! The host address and port on which a published port accepts connections.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Family, Protocol};

/// A host port, bound to all addresses or to one. `0.0.0.0` and `::` mean all addresses of that
/// family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortBinding {
    pub protocol: Protocol,
    pub port: u16,
    pub host_ip: Option<IpAddr>,
}

impl PortBinding {
    /// Creates a binding on all addresses.
    pub const fn everywhere(protocol: Protocol, port: u16) -> Self {
        Self {
            protocol,
            port,
            host_ip: None,
        }
    }

    /// Returns whether the binding accepts connections over `family`.
    pub(super) fn accepts_family(&self, family: Family) -> bool {
        self.host_ip
            .is_none_or(|ip| ip.is_ipv4() == (family == Family::V4))
    }

    /// Returns the address if the binding is limited to a single one.
    pub(super) fn address(&self) -> Option<IpAddr> {
        self.host_ip.filter(|ip| !ip.is_unspecified())
    }
}

impl fmt::Display for PortBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host_ip {
            Some(IpAddr::V6(ip)) => write!(f, "[{ip}]:")?,
            Some(ip) => write!(f, "{ip}:")?,
            None => {}
        }
        write!(f, "{}/{}", self.port, self.protocol)
    }
}
