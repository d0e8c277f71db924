//! IPv6 subnets, which a network can have in addition to its IPv4 subnet.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use ipnet::Ipv6Net;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::network::Subnet;

/// An IPv6 subnet with its host bits cleared, written `fd00:1::/64`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subnet6(Ipv6Net);

/// An error from parsing an IPv6 subnet. Its text must not change, because it can become part of
/// the audit log's hash chain, on which all managers must agree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{got:?} is not an IPv6 subnet: want ADDRESS/LENGTH such as fd00:1::/64, length 8 to 125")]
pub struct ParseSubnet6Error {
    got: String,
}

impl Subnet6 {
    /// Returns the subnet of length `prefix` that contains `address`, or `None` if `prefix` exceeds
    /// 128.
    pub fn new(address: Ipv6Addr, prefix: u8) -> Option<Self> {
        Some(Self(Ipv6Net::new(address, prefix).ok()?.trunc()))
    }

    /// The network address.
    pub const fn base(&self) -> Ipv6Addr {
        self.0.addr()
    }

    pub const fn prefix(&self) -> u8 {
        self.0.prefix_len()
    }

    /// The `offset`-th address.
    pub fn host(&self, offset: u32) -> Ipv6Addr {
        Ipv6Addr::from_bits(self.base().to_bits() | u128::from(offset))
    }

    pub fn contains(&self, address: Ipv6Addr) -> bool {
        self.0.contains(&address)
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.0.contains(&other.0) || other.0.contains(&self.0)
    }

    /// Returns whether this subnet has at least as many addresses as `subnet`.
    pub fn is_as_large_as(&self, subnet: Subnet) -> bool {
        128 - self.prefix() >= 32 - subnet.prefix()
    }
}

impl fmt::Display for Subnet6 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Subnet6 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Subnet6 {
    type Err = ParseSubnet6Error;

    fn from_str(text: &str) -> Result<Self, ParseSubnet6Error> {
        text.split_once('/')
            .and_then(|(address, prefix)| Some((address.parse().ok()?, prefix.parse::<u8>().ok()?)))
            .filter(|(_, prefix)| (8..=125).contains(prefix))
            .and_then(|(address, prefix)| Self::new(address, prefix))
            .ok_or_else(|| ParseSubnet6Error {
                got: text.to_owned(),
            })
    }
}

impl Serialize for Subnet6 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subnet6 {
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
    fn subnet6_round_trips() {
        let subnet: Subnet6 = "fd00:1::5/64".parse().unwrap();
        assert_eq!(subnet.to_string(), "fd00:1::/64");
        assert_eq!(subnet.host(258).to_string(), "fd00:1::102");
        for text in ["fd00::", "fd00::/126", "fd00::/7", "10.0.1.0/24", ""] {
            assert!(text.parse::<Subnet6>().is_err(), "{text}");
        }
    }

    #[test]
    fn subnets_are_compared_by_their_addresses() {
        let subnet = |text: &str| text.parse::<Subnet6>().unwrap();
        assert!(subnet("fd00::/48").overlaps(&subnet("fd00:0:0:7::/64")));
        assert!(!subnet("fd00:1::/64").overlaps(&subnet("fd00:2::/64")));
        let small = subnet("fd00::/120");
        assert!(small.is_as_large_as("10.0.1.0/24".parse().unwrap()));
        assert!(!small.is_as_large_as("10.0.0.0/23".parse().unwrap()));
    }
}
