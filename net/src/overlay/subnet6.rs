//! Derived IPv6 addresses. On a dual-stack network, each IPv4 address has an IPv6 address with the
//! same host number, so only one has to be allocated, sent and stored.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::Ipv6Net;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::Subnet;

/// An IPv6 subnet such as `fd00:1::/64`; host bits are cleared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Subnet6(Ipv6Net);

/// The input is not a valid IPv6 subnet.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not an IPv6 subnet such as fd00:1::/64")]
pub struct Subnet6Error(String);

/// The subnets of one network: IPv4, and IPv6 if it has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Range {
    pub v4: Subnet,
    pub v6: Option<Subnet6>,
}

impl Subnet6 {
    /// Creates the subnet of `prefix` bits that contains `address`. Fails if `prefix` exceeds 128.
    pub fn new(address: Ipv6Addr, prefix: u8) -> Result<Self, Subnet6Error> {
        Ipv6Net::new(address, prefix)
            .map(|net| Self(net.trunc()))
            .map_err(|_| Subnet6Error(format!("{address}/{prefix}")))
    }

    /// Returns the first address, with all host bits clear.
    pub fn network(self) -> Ipv6Addr {
        self.0.addr()
    }

    /// Returns the last address, with all host bits set.
    pub fn last(self) -> Ipv6Addr {
        self.0.broadcast()
    }

    /// Returns the prefix length in bits.
    pub fn prefix(self) -> u8 {
        self.0.prefix_len()
    }

    /// Returns whether the subnet contains `address`.
    pub fn contains(self, address: Ipv6Addr) -> bool {
        self.0.contains(&address)
    }

    /// Returns the address in this subnet with the host number that `address` has in `subnet`.
    pub fn twin(self, subnet: Subnet, address: Ipv4Addr) -> Ipv6Addr {
        let number = address.to_bits().wrapping_sub(subnet.network().to_bits());
        Ipv6Addr::from_bits(self.network().to_bits() | u128::from(number))
    }
}

impl Range {
    /// Maps `address` to its IPv4 address in this network: an IPv4 address to itself, and an IPv6
    /// address to the one that it was derived from. Returns `None` if it is outside the network.
    pub fn origin(self, address: IpAddr) -> Option<Ipv4Addr> {
        match address {
            IpAddr::V4(address) => self.v4.contains(address).then_some(address),
            IpAddr::V6(address) => {
                let subnet = self.v6.filter(|subnet| subnet.contains(address))?;
                let number = address.to_bits() - subnet.network().to_bits();
                let first = self.v4.network().to_bits();
                let bits = first.checked_add(u32::try_from(number).ok()?)?;
                Some(Ipv4Addr::from_bits(bits)).filter(|it| self.v4.contains(*it))
            }
        }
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
    type Err = Subnet6Error;

    fn from_str(text: &str) -> Result<Self, Subnet6Error> {
        let invalid = || Subnet6Error(text.to_owned());
        let (address, prefix) = text.split_once('/').ok_or_else(invalid)?;
        let address = address.parse().map_err(|_| invalid())?;
        let prefix = prefix.parse().map_err(|_| invalid())?;
        Self::new(address, prefix).map_err(|_| invalid())
    }
}

impl TryFrom<String> for Subnet6 {
    type Error = Subnet6Error;

    fn try_from(text: String) -> Result<Self, Subnet6Error> {
        text.parse()
    }
}

impl From<Subnet6> for String {
    fn from(subnet: Subnet6) -> Self {
        subnet.to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn range(v4: &str, v6: &str) -> Range {
        Range {
            v4: v4.parse().unwrap(),
            v6: Some(v6.parse().unwrap()),
        }
    }

    #[test]
    fn a_derived_address_has_the_same_host_number() {
        let Range { v4, v6 } = range("10.0.16.0/20", "fd00:1::/64");
        let derived = v6.unwrap().twin(v4, Ipv4Addr::new(10, 0, 17, 2));
        assert_eq!(derived.to_string(), "fd00:1::102");
    }

    #[test]
    fn addresses_outside_the_range_have_no_origin() {
        let range = range("10.0.1.0/24", "fd00:1::/64");
        for address in ["fd00:2::5", "fd00:1::100", "fd00:1::1:0:5", "10.0.2.5"] {
            assert_eq!(range.origin(address.parse().unwrap()), None, "{address}");
        }
    }

    #[test]
    fn the_parse_error_quotes_the_input() {
        for text in ["fd00::", "fd00::/129", "10.0.1.0/24", "x/64", ""] {
            let error = text.parse::<Subnet6>().unwrap_err();
            assert!(error.to_string().contains(&format!("{text:?}")), "{error}");
        }
    }

    proptest! {
        #[test]
        fn a_derived_address_maps_back_to_its_origin(
            network in any::<u32>(), prefix in 8_u8..30, number in any::<u32>(),
            network6 in any::<u128>(), prefix6 in 8_u8..=96,
        ) {
            let v4 = Subnet::new(Ipv4Addr::from_bits(network), prefix).unwrap();
            let v6 = Subnet6::new(Ipv6Addr::from_bits(network6), prefix6).unwrap();
            let hosts = u32::MAX >> prefix;
            let address = Ipv4Addr::from_bits(v4.network().to_bits() | number & hosts);
            let derived = v6.twin(v4, address);
            prop_assert!(v6.contains(derived) && derived <= v6.last());
            let range = Range { v4, v6: Some(v6) };
            prop_assert_eq!(range.origin(derived.into()), Some(address));
            prop_assert_eq!(range.origin(address.into()), Some(address));
        }
    }
}
