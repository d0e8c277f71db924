//! Overlay network specs and IPv4 subnets.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::nullable::nullable;
use crate::service::Labels;

/// The settings of a cluster network, as sent to `POST /networks/create`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable")]
    pub internal: bool,
    #[serde(deserialize_with = "nullable")]
    pub attachable: bool,
    /// Assigns IPv6 addresses in addition to IPv4 addresses.
    #[serde(rename = "EnableIPv6", deserialize_with = "nullable")]
    pub enable_ipv6: bool,
    /// Marks the routing mesh's network, of which a cluster has only one.
    #[serde(deserialize_with = "nullable")]
    pub ingress: bool,
    #[serde(rename = "IPAM", deserialize_with = "nullable")]
    pub ipam: Ipam,
    #[serde(deserialize_with = "nullable")]
    pub options: Labels,
}

/// UDP port on which nodes receive the traffic of encrypted networks.
pub const TUNNEL_PORT: u16 = 2378;

/// The engine's default bridge network.
pub const DEFAULT_BRIDGE: &str = "bridge";

/// The address pool of a cluster that was created without `--default-addr-pool`.
pub const DEFAULT_POOL: Subnet = Subnet(Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8));

/// Returns whether `name` is one of the predefined networks that are local to every engine: `host`,
/// `bridge` or `none`.
pub fn is_nodes_own(name: &str) -> bool {
    matches!(name, "host" | "bridge" | "none")
}

impl NetworkSpec {
    /// Docker's option for encrypting traffic between nodes.
    pub const ENCRYPTED: &str = "encrypted";

    /// Returns whether traffic between nodes is encrypted, which is the default.
    pub fn is_encrypted(&self) -> bool {
        let value = self.options.get(Self::ENCRYPTED).map(String::as_str);
        !matches!(value, Some("false" | "0"))
    }

    /// Returns the requested IPv6 or IPv4 subnet, if any.
    pub fn subnet_asked(&self, ipv6: bool) -> Option<&str> {
        let mut subnets = self.ipam.config.iter().map(|config| config.subnet.as_str());
        subnets.find(|subnet| !subnet.is_empty() && subnet.contains(':') == ipv6)
    }
}

impl IpamConfig {
    /// Returns whether this entry configures IPv6.
    pub fn is_ipv6(&self) -> bool {
        [&self.subnet, &self.gateway, &self.ip_range]
            .into_iter()
            .any(|text| text.contains(':'))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Ipam {
    #[serde(deserialize_with = "nullable")]
    pub driver: String,
    #[serde(deserialize_with = "nullable")]
    pub config: Vec<IpamConfig>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IpamConfig {
    #[serde(deserialize_with = "nullable")]
    pub subnet: String,
    #[serde(deserialize_with = "nullable")]
    pub gateway: String,
    #[serde(rename = "IPRange", deserialize_with = "nullable")]
    pub ip_range: String,
}

/// An IPv4 subnet with its host bits cleared, written `10.0.1.0/24`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subnet(Ipv4Net);

/// An error from parsing a subnet. Its text must not change, because it can become part of the
/// audit log's hash chain, on which all managers must agree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{got:?} is not an IPv4 subnet: want ADDRESS/LENGTH such as 10.0.1.0/24, length 8 to 29")]
pub struct ParseSubnetError {
    got: String,
}

impl Subnet {
    /// Returns the subnet of length `prefix` that contains `address`, or `None` if `prefix` exceeds
    /// 32.
    pub fn new(address: Ipv4Addr, prefix: u8) -> Option<Self> {
        Some(Self(Ipv4Net::new(address, prefix).ok()?.trunc()))
    }

    /// Returns the prefix length of the subnets to allocate from `pools`, given the length that the
    /// client requested.
    ///
    /// With custom pools, this is the requested length, or 24 if the request is 0. With the default
    /// pool (`pools` is empty), both 0 and 24 become 20, which is enough for 4,000 tasks. 24 counts
    /// as unset there because Docker's client sends it when the user specified nothing.
    pub const fn prefix_in(pools: &[Self], requested: u8) -> u8 {
        match requested {
            0 | 24 if pools.is_empty() => 20,
            0 => 24,
            _ => requested,
        }
    }

    pub const fn prefix(&self) -> u8 {
        self.0.prefix_len()
    }

    /// The network address.
    pub fn base(&self) -> Ipv4Addr {
        self.0.addr()
    }

    /// Returns the address at `offset`, or `None` for the broadcast address and beyond.
    pub fn host(&self, offset: u32) -> Option<Ipv4Addr> {
        let address = Ipv4Addr::from_bits(self.base().to_bits().checked_add(offset)?);
        (address < self.0.broadcast()).then_some(address)
    }

    /// Returns the offset of `address`, if it is in the subnet.
    pub fn offset(&self, address: Ipv4Addr) -> Option<u32> {
        self.contains(address)
            .then(|| address.to_bits() - self.base().to_bits())
    }

    /// Returns the number of addresses, including the network and broadcast addresses.
    pub fn size(&self) -> u64 {
        u64::from(self.0.hostmask().to_bits()) + 1
    }

    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.0.contains(&address)
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.0.contains(&other.0) || other.0.contains(&self.0)
    }

    /// Splits the subnet into subnets of length `prefix`, in order.
    pub fn split(self, prefix: u8) -> impl Iterator<Item = Self> {
        self.0.subnets(prefix).into_iter().flatten().map(Self)
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Subnet {
    type Err = ParseSubnetError;

    // `ipnet`'s own parser is not used, because it accepts different input, such as leading zeros.
    fn from_str(text: &str) -> Result<Self, ParseSubnetError> {
        text.split_once('/')
            .and_then(|(address, prefix)| Some((address.parse().ok()?, prefix.parse::<u8>().ok()?)))
            .filter(|(_, prefix)| (8..=29).contains(prefix))
            .and_then(|(address, prefix)| Self::new(address, prefix))
            .ok_or_else(|| ParseSubnetError {
                got: text.to_owned(),
            })
    }
}

impl Serialize for Subnet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subnet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_split_into_subnets_in_order() {
        let pool: Subnet = "10.0.0.0/8".parse().unwrap();
        let first: Vec<String> = pool
            .split(24)
            .take(3)
            .map(|subnet| subnet.to_string())
            .collect();
        assert_eq!(first, ["10.0.0.0/24", "10.0.1.0/24", "10.0.2.0/24"]);
        assert_eq!(pool.split(24).count(), 65_536);
        assert_eq!(pool.split(7).count(), 0);
    }

    #[test]
    fn the_default_pool_has_larger_subnets_by_default() {
        let pools = ["10.20.0.0/16".parse().unwrap()];
        let length = Subnet::prefix_in;
        assert_eq!([0, 24, 22].map(|bits| length(&[], bits)), [20, 20, 22]);
        assert_eq!([0, 24, 22].map(|bits| length(&pools, bits)), [24, 24, 22]);
    }

    #[test]
    fn the_last_pool_is_split_without_overflow() {
        let pool: Subnet = "255.255.255.240/28".parse().unwrap();
        assert_eq!(pool.split(29).count(), 2);
        assert_eq!(pool.split(32).count(), 16);
        assert_eq!(pool.host(u32::MAX), None);
    }

    #[test]
    fn subnets_are_ordered_by_address_and_then_by_length() {
        let sorted = ["9.255.0.0/16", "10.0.0.0/8", "10.0.0.0/24", "10.0.1.0/24"];
        assert!(sorted.map(|it| it.parse::<Subnet>().unwrap()).is_sorted());
    }

    #[test]
    fn the_accepted_syntax_is_stable() {
        assert_eq!("10.1.2.3/+008".parse(), Ok(DEFAULT_POOL));
        assert!("010.0.0.0/8".parse::<Subnet>().is_err());
    }

    #[test]
    fn hosts_end_before_the_broadcast_address() {
        let subnet: Subnet = "10.0.1.9/29".parse().unwrap();
        assert_eq!(subnet.host(6), Some(Ipv4Addr::new(10, 0, 1, 14)));
        assert_eq!(subnet.host(7), None);
        assert_eq!(subnet.offset(Ipv4Addr::new(10, 0, 1, 14)), Some(6));
        assert!(subnet.overlaps(&"10.0.0.0/16".parse().unwrap()));
        assert!(!subnet.overlaps(&"10.0.1.0/29".parse().unwrap()));
    }
}
