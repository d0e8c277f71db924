//! A node's own network configuration, and its conflicts with overlay subnets.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmr_spec::network::Subnet;
use swarmr_spec::subnet6::Subnet6;

/// The addresses, routes and resolvers of a host, without those of swarmr's own devices.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostNetwork {
    pub addresses: Vec<HostAddress>,
    /// Default routes are left out: every subnet overlaps them.
    pub routes: Vec<HostRoute>,
    /// The next hops of all routes, including default routes.
    pub gateways: Vec<IpAddr>,
    /// The name servers in `resolv.conf`, in order.
    pub resolvers: Vec<IpAddr>,
    /// The address that the node advertises for overlay traffic, which can change after it joined.
    pub data_path_addr: Option<Ipv4Addr>,
}

/// An address of one of the host's interfaces.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostAddress {
    pub address: IpAddr,
    pub device: String,
}

/// A route of the host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostRoute {
    pub destination: Prefix,
    pub device: String,
}

/// An address range of either family and any length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Prefix {
    pub length: u8,
    pub address: IpAddr,
}

/// An address that a node could no longer reach if it installed an overlay network, because the
/// overlay's subnet contains it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressConflict {
    pub subnet: Prefix,
    pub address: IpAddr,
    pub role: AddressRole,
}

/// The function that an address has for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressRole {
    Own,
    Gateway,
    Resolver,
    /// The advertised address of a cluster node.
    Peer,
}

/// A network that a node cannot run tasks on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedNetwork {
    pub name: String,
    /// The conflicting address. `None` if the network is node-local and the node's release does not
    /// support node-local networks.
    pub conflict: Option<AddressConflict>,
}

impl Prefix {
    /// Whether the two ranges have an address in common.
    pub fn overlaps(self, other: Self) -> bool {
        let this = self.to_net();
        let other = other.to_net();
        this.contains(&other) || other.contains(&this)
    }

    pub fn contains(self, address: IpAddr) -> bool {
        self.to_net().contains(&address)
    }

    /// Returns the first and the last address.
    pub(crate) fn bounds(self) -> (IpAddr, IpAddr) {
        let net = self.to_net();
        (net.network(), net.broadcast())
    }

    /// Converts to an `IpNet`. A length that is too large for the address family selects a single
    /// address.
    fn to_net(self) -> IpNet {
        IpNet::new(self.address, self.length).unwrap_or_else(|_| self.address.into())
    }

    /// Returns a network's IPv4 subnet and, if it has one, its IPv6 subnet.
    pub fn of_network(subnet: Subnet, subnet6: Option<Subnet6>) -> impl Iterator<Item = Self> {
        std::iter::once(subnet.into()).chain(subnet6.map(Self::from))
    }
}

impl From<Subnet> for Prefix {
    fn from(subnet: Subnet) -> Self {
        Self {
            length: subnet.prefix(),
            address: subnet.base().into(),
        }
    }
}

impl From<Subnet6> for Prefix {
    fn from(subnet: Subnet6) -> Self {
        Self {
            length: subnet.prefix(),
            address: subnet.base().into(),
        }
    }
}

impl HostNetwork {
    /// The first address in `subnet` that this host depends on. `peers` are the advertised
    /// addresses of the cluster's nodes, and `engine_dns` the name servers of its engine.
    pub fn conflict(
        &self,
        subnet: Prefix,
        engine_dns: &[IpAddr],
        peers: &[IpAddr],
    ) -> Option<AddressConflict> {
        self.needed_addresses(engine_dns, peers)
            .find(|(address, _)| subnet.contains(*address))
            .map(|(address, role)| AddressConflict {
                subnet,
                address,
                role,
            })
    }

    /// The addresses that this host depends on.
    pub(crate) fn needed_addresses<'a>(
        &'a self,
        engine_dns: &'a [IpAddr],
        peers: &'a [IpAddr],
    ) -> impl Iterator<Item = (IpAddr, AddressRole)> {
        let with = |role| move |address: &IpAddr| (*address, role);
        let own = self.addresses.iter().map(|it| &it.address);
        let resolvers = self.resolvers.iter().chain(engine_dns);
        own.map(with(AddressRole::Own))
            .chain(self.gateways.iter().map(with(AddressRole::Gateway)))
            .chain(resolvers.map(with(AddressRole::Resolver)))
            .chain(peers.iter().map(with(AddressRole::Peer)))
    }

    /// The IPv4 addresses that other hosts may reach. The engine's bridges are left out, because
    /// every host has the same addresses there.
    pub fn external_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        let external = self.addresses.iter();
        let external = external.filter(|it| !is_engine_bridge(&it.device));
        external.filter_map(|it| match it.address {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        })
    }

    /// Returns the subnets of the engine's own bridges, on which containers have node-local addresses.
    pub fn engine_subnets(&self) -> impl Iterator<Item = Prefix> {
        let routes = self.routes.iter().filter(|it| is_engine_bridge(&it.device));
        routes.map(|it| it.destination)
    }

    /// Returns whether `address` is known not to be assigned to any of the host's interfaces, as
    /// with the public address of a host behind a 1:1 NAT.
    pub fn lacks(&self, address: Ipv4Addr) -> bool {
        let is_known = !self.addresses.is_empty() && !address.is_loopback();
        is_known && self.addresses.iter().all(|it| it.address != address)
    }
}

impl HostAddress {
    /// Returns whether other hosts may reach it, unlike an address of the engine's bridges.
    pub(super) fn is_external(&self) -> bool {
        !is_engine_bridge(&self.device)
    }
}

fn is_engine_bridge(device: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    device.starts_with("docker") || device.strip_prefix("br-").is_some_and(is_id)
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.length)
    }
}

impl fmt::Display for AddressRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Own => "address",
            Self::Gateway => "gateway",
            Self::Resolver => "DNS server",
            Self::Peer => "cluster peer",
        })
    }
}

impl fmt::Display for BlockedNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.conflict {
            Some(AddressConflict {
                subnet,
                address,
                role,
            }) => write!(
                f,
                "subnet {subnet} of network {name} contains the node's {role} {address}"
            ),
            None => write!(f, "network {name} needs a newer swarmr on the node"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(text: &str) -> Prefix {
        let (address, length) = text.split_once('/').unwrap();
        Prefix {
            length: length.parse().unwrap(),
            address: address.parse().unwrap(),
        }
    }

    #[test]
    fn ranges_overlap_when_one_contains_the_other() {
        for (one, other, overlap) in [
            ("10.0.0.0/8", "10.57.0.0/20", true),
            ("10.57.15.255/32", "10.57.0.0/20", true),
            ("10.57.16.0/32", "10.57.0.0/20", false),
            ("10.0.0.0/24", "10.0.1.0/24", false),
            ("fd00::/8", "fd12:1::/64", true),
            ("fd12:1::/64", "fd12:2::/64", false),
            ("a00::/8", "10.0.0.0/8", false),
            ("10.0.0.9/24", "10.0.0.0/30", true),
            ("10.0.0.9/40", "10.0.0.0/24", true),
            ("10.0.0.9/40", "10.0.0.0/30", false),
        ] {
            assert_eq!(
                prefix(one).overlaps(prefix(other)),
                overlap,
                "{one} {other}"
            );
            assert_eq!(
                prefix(other).overlaps(prefix(one)),
                overlap,
                "{other} {one}"
            );
        }
    }
}
