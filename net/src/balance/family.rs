//! The differences between the IPv4 and IPv6 tables. Pure.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An address of one family.
pub(super) trait Address:
    Copy + Ord + fmt::Debug + fmt::Display + Into<IpAddr> + Send + Sync + 'static
{
    const FAMILY: Family;

    /// Returns the address in network byte order.
    fn bytes(self) -> Vec<u8>;
}

/// The address family of a table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Family {
    #[default]
    V4,
    V6,
}

impl Address for Ipv4Addr {
    const FAMILY: Family = Family::V4;

    fn bytes(self) -> Vec<u8> {
        self.octets().to_vec()
    }
}

impl Address for Ipv6Addr {
    const FAMILY: Family = Family::V6;

    fn bytes(self) -> Vec<u8> {
        self.octets().to_vec()
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        })
    }
}

impl Family {
    /// Returns the nftables keyword for the family and for its IP header.
    pub(super) const fn nft_keyword(self) -> &'static str {
        match self {
            Self::V4 => "ip",
            Self::V6 => "ip6",
        }
    }

    /// Returns the nftables type of the family's addresses.
    pub(super) const fn kind(self) -> &'static str {
        match self {
            Self::V4 => "ipv4_addr",
            Self::V6 => "ipv6_addr",
        }
    }

    /// Returns the kernel's number for the family.
    pub(super) const fn number(self) -> u8 {
        match self {
            Self::V4 => 2,
            Self::V6 => 10,
        }
    }
}
