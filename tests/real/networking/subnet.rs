//! IPv4 subnets.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use anyhow::{Context as _, Error, Result};
use serde_json::Value;

use super::cluster::elements;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Subnet {
    first: u32,
    prefix: u32,
}

impl Subnet {
    /// The IPv4 subnet of a network as the API returns it.
    pub(super) fn of_network(network: &Value) -> Result<Self> {
        elements(&network["IPAM"]["Config"])
            .find_map(|config| config["Subnet"].as_str()?.parse().ok())
            .with_context(|| format!("no IPv4 subnet in {network}"))
    }

    pub(super) fn contains(self, address: IpAddr) -> bool {
        matches!(address, IpAddr::V4(v4) if (self.first..=self.last()).contains(&v4.to_bits()))
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.first <= other.last() && other.first <= self.last()
    }

    /// The following subnet of the same size.
    pub(super) fn next(self) -> Self {
        Self {
            first: self.last() + 1,
            ..self
        }
    }

    fn last(self) -> u32 {
        self.first | u32::MAX.checked_shr(self.prefix).unwrap_or(0)
    }
}

impl FromStr for Subnet {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (address, prefix) = text.split_once('/').context("no prefix length")?;
        Ok(Self {
            first: address.parse::<Ipv4Addr>()?.to_bits(),
            prefix: prefix.parse()?,
        })
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from_bits(self.first), self.prefix)
    }
}
