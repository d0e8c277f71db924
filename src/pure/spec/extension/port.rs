//! Settings of published ports that Docker's `PortConfig` cannot express.

use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::service::{PortConfig, Protocol, PublishMode};

/// One entry of `Swarmr.Ports`. The first four fields identify the `EndpointSpec.Ports` entry that
/// it extends.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PortExtension {
    #[serde(deserialize_with = "nullable")]
    pub protocol: Protocol,
    #[serde(deserialize_with = "nullable")]
    pub target_port: u16,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub published_port: u16,
    #[serde(deserialize_with = "nullable")]
    pub publish_mode: PublishMode,
    /// Node addresses on which the port is published. If empty, it is published on all of them.
    #[serde(
        rename = "HostIPs",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub host_ips: Vec<IpAddr>,
    /// Sends the client's address to the server in a PROXY protocol header, before any other data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocol>,
}

/// A version of the PROXY protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProxyProtocol {
    /// The text format.
    V1,
    /// The binary format.
    V2,
}

/// A port on one or all of a node's addresses. `0.0.0.0` and `::` mean all addresses of that
/// family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortBinding {
    pub protocol: Protocol,
    pub port: u16,
    #[serde(default)]
    pub host_ip: Option<IpAddr>,
}

impl PortExtension {
    /// Creates an entry for `port` with no settings.
    pub fn about(port: &PortConfig) -> Self {
        Self {
            protocol: port.protocol,
            target_port: port.target_port,
            published_port: port.published_port,
            publish_mode: port.publish_mode,
            ..Self::default()
        }
    }

    /// Returns whether this entry applies to `port`. An entry with published port 0 matches
    /// whichever port was allocated.
    pub fn is_about(&self, port: &PortConfig) -> bool {
        self.protocol == port.protocol
            && self.target_port == port.target_port
            && self.publish_mode == port.publish_mode
            && (self.published_port == port.published_port || self.published_port == 0)
    }

    /// Returns whether the entry has no settings, and so adds nothing to Docker's `PortConfig`.
    pub fn is_empty(&self) -> bool {
        self.host_ips.is_empty() && self.proxy_protocol.is_none()
    }
}

impl PortBinding {
    /// Returns whether one connection could match both bindings.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.protocol == other.protocol
            && self.port == other.port
            && match (self.host_ip, other.host_ip) {
                (Some(one), Some(other)) => overlap(one, other),
                _ => true,
            }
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

/// Returns whether two listen addresses overlap: they are equal, or one is the wildcard address of
/// the other's family.
pub fn overlap(one: IpAddr, other: IpAddr) -> bool {
    let any = one.is_unspecified() || other.is_unspecified();
    one == other || any && one.is_ipv4() == other.is_ipv4()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_shared_only_at_different_addresses() {
        let at = |ip: &str| PortBinding {
            protocol: Protocol::Tcp,
            port: 80,
            host_ip: ip.parse().ok(),
        };
        for (one, other, overlaps) in [
            ("", "", true),
            ("", "192.0.2.5", true),
            ("192.0.2.5", "192.0.2.5", true),
            ("192.0.2.5", "192.0.2.6", false),
            ("0.0.0.0", "192.0.2.6", true),
            ("::", "192.0.2.6", false),
            ("::", "::1", true),
            ("127.0.0.1", "::1", false),
        ] {
            assert_eq!(at(one).overlaps(&at(other)), overlaps, "{one} {other}");
            assert_eq!(at(other).overlaps(&at(one)), overlaps, "{other} {one}");
        }
        let other = PortBinding { port: 81, ..at("") };
        assert!(!at("").overlaps(&other));
        assert_eq!(at("::1").to_string(), "[::1]:80/tcp");
        assert_eq!(at("").to_string(), "80/tcp");
    }
}
