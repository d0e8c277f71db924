//! Network policies, enforced in an nftables table of the `inet` family.
//!
//! The table exists only while a policy selects a container of this host, or a network is
//! partitioned. It covers IPv4 and IPv6,
//! so one transaction changes both. `render` (pure) generates it, and `table` applies it.

mod render;
mod table;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

pub(super) use self::table::PolicyTable;
pub use self::table::{PolicyDrops, PolicyError};
use super::Protocol;

/// The network policies that select containers of this host. IPv6 addresses of containers are
/// derived from their IPv4 addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredPolicies {
    pub policies: Vec<DesiredPolicy>,
    /// The addresses of each local container that has several. It may connect from any of them to
    /// any other.
    pub multihomed: Vec<Vec<Ipv4Addr>>,
    /// The addresses of the cluster's nodes, other than their gateway addresses.
    pub node_addresses: Vec<IpAddr>,
    #[serde(default)]
    pub partition: Option<DesiredPartition>,
}

impl DesiredPolicies {
    const fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.partition.is_none()
    }
}

/// A network whose containers may connect only within their own group, whatever policies allow.
/// Published ports and the nodes themselves still reach every container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredPartition {
    /// The ID of the network.
    pub network: String,
    /// The container addresses and VIPs of each group that has a container on this host, by name.
    pub groups: BTreeMap<String, Vec<Ipv4Addr>>,
}

/// One policy. A connection is allowed if any policy that restricts its direction allows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredPolicy {
    /// Shown in the names of the policy's sets. It need not be unique.
    pub name: String,
    /// All overlay addresses of the local containers that it selects.
    pub addresses: Vec<Ipv4Addr>,
    /// The incoming connections that it allows, or `None` if it does not restrict them.
    pub ingress: Option<Vec<DesiredRule>>,
    /// The same for outgoing connections.
    pub egress: Option<Vec<DesiredRule>>,
}

/// Allows connections with any of its peers on any of its ports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredRule {
    /// Whether every peer is allowed, nodes included.
    pub any_peer: bool,
    /// Addresses of containers.
    pub addresses: Vec<Ipv4Addr>,
    /// Address ranges. By default they match no node, because containers can borrow a node's address
    /// through masquerading, a relay or a proxy.
    pub blocks: Vec<AddressBlock>,
    #[serde(default)]
    pub blocks_match_nodes: bool,
    /// Whether the cluster's nodes are allowed.
    pub nodes: bool,
    /// Destination ports, after load balancing. If empty, every protocol and port is allowed.
    pub ports: Vec<PortRange>,
}

/// A range of addresses, with exceptions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(String, Vec<String>)", into = "(String, Vec<String>)")]
pub struct AddressBlock {
    range: IpNet,
    /// Disjoint ranges of the same family.
    except: Vec<IpNet>,
}

/// A range of destination ports, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortRange {
    pub protocol: Protocol,
    pub first: u16,
    pub last: u16,
}

impl AddressBlock {
    pub fn single(address: IpAddr) -> Self {
        Self {
            range: address.into(),
            except: Vec::new(),
        }
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.range.contains(&address) && !self.except.iter().any(|it| it.contains(&address))
    }

    /// Parses ranges in CIDR notation, or single addresses.
    pub fn parse(range: &str, except: &[String]) -> Result<Self, String> {
        let parse = |text: &str| {
            let single = || text.parse::<IpAddr>().map(IpNet::from);
            let range = text.parse::<IpNet>().or_else(|_| single());
            let range = range.map_err(|_| format!("{text:?} is not a CIDR such as 10.0.0.0/8"));
            range.map(|it| it.trunc())
        };
        let range = parse(range)?;
        let except = except.iter().map(|text| parse(text));
        let mut except = except.collect::<Result<Vec<_>, _>>()?;
        except.retain(|it| it.addr().is_ipv4() == range.addr().is_ipv4());
        let except = IpNet::aggregate(&except);
        Ok(Self { range, except })
    }
}

impl TryFrom<(String, Vec<String>)> for AddressBlock {
    type Error = String;

    fn try_from((range, except): (String, Vec<String>)) -> Result<Self, String> {
        Self::parse(&range, &except)
    }
}

impl From<AddressBlock> for (String, Vec<String>) {
    fn from(block: AddressBlock) -> Self {
        let except = block.except.iter().map(IpNet::to_string);
        (block.range.to_string(), except.collect())
    }
}

#[cfg(test)]
mod tests;
