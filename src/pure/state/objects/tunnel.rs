//! The endpoints of the encrypted tunnels, as nodes advertise them to each other.

use std::fmt;
use std::net::Ipv4Addr;

use imbl::OrdSet;
use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;
use swarmr_spec::network::Subnet;

/// The public form of a node's tunnel key: 64 hexadecimal digits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TunnelKey(String);

/// An error from parsing a tunnel key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a tunnel key of 64 hexadecimal digits")]
pub struct ParseKeyError(String);

/// The tunnel endpoint that a node reports, authenticated by its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelEnd {
    /// The tunnel's UDP port, on the node's data path address.
    pub port: u16,
    /// The node's public keys, newest first.
    pub keys: Vec<TunnelKey>,
}

/// The tunnels of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedTunnel {
    /// The node's address inside the tunnels.
    pub addr: Ipv4Addr,
    /// The node's own public keys, as recorded by the managers.
    pub keys: Vec<TunnelKey>,
    /// Nodes with which it shares an encrypted network.
    pub peers: Vec<TunnelPeer>,
}

/// Another node's tunnel endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelPeer {
    pub node: NodeId,
    /// Its address inside the tunnels.
    pub addr: Ipv4Addr,
    /// Its address on the underlay network.
    pub data_path_addr: Ipv4Addr,
    /// The peer's port and public keys. `None` until the peer has reported them.
    pub end: Option<TunnelEnd>,
}

/// Returns the range of addresses inside the tunnels. It is not routable and is otherwise unused.
pub fn range() -> Subnet {
    Subnet::new(Ipv4Addr::new(240, 83, 0, 0), 16).expect("16 is at most 32")
}

/// Returns the address after the highest one in `taken`, so that a released address is not reused
/// while others are free. Returns `None` if all are taken.
pub fn next_address(taken: &[Ipv4Addr]) -> Option<Ipv4Addr> {
    let mut used = UsedAddresses::default();
    for address in taken {
        used.insert(*address);
    }
    used.next_free()
}

/// The tunnel addresses that nodes have, as offsets into [`range`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct UsedAddresses(OrdSet<u32>);

impl UsedAddresses {
    /// Ignores addresses outside the range, such as the `0.0.0.0` of a node that has none.
    pub(crate) fn insert(&mut self, address: Ipv4Addr) {
        self.0.extend(range().offset(address));
    }

    pub(crate) fn remove(&mut self, address: Ipv4Addr) {
        if let Some(offset) = range().offset(address) {
            self.0.remove(&offset);
        }
    }

    /// See [`next_address`].
    pub(crate) fn next_free(&self) -> Option<Ipv4Addr> {
        let highest = self.0.get_max().copied().unwrap_or(0);
        range().host(highest + 1).or_else(|| {
            // With as many addresses as offsets, there is no gap to search for.
            if self.0.len() == highest as usize {
                return None;
            }
            range().host((1..highest).find(|offset| !self.0.contains(offset))?)
        })
    }
}

impl TunnelKey {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for TunnelKey {
    type Error = ParseKeyError;

    fn try_from(text: String) -> Result<Self, ParseKeyError> {
        let is_key = text.len() == 64 && text.bytes().all(|it| it.is_ascii_hexdigit());
        if is_key {
            Ok(Self(text.to_ascii_lowercase()))
        } else {
            Err(ParseKeyError(text))
        }
    }
}

impl From<TunnelKey> for String {
    fn from(key: TunnelKey) -> Self {
        key.0
    }
}

impl fmt::Debug for TunnelKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: u32) -> Ipv4Addr {
        range().host(offset).unwrap()
    }

    #[test]
    fn addresses_are_allocated_sequentially_then_from_gaps() {
        assert_eq!(next_address(&[]), Some(at(1)));
        assert_eq!(next_address(&[at(1), at(7), at(3)]), Some(at(8)));
        let last = at(65_534);
        assert_eq!(next_address(&[at(1), at(2), last]), Some(at(3)));
        let all: Vec<_> = (1..65_535).map(at).collect();
        assert_eq!(next_address(&all), None);
    }

    #[test]
    fn a_released_address_is_reused_when_the_range_is_exhausted() {
        let mut used = UsedAddresses::default();
        used.insert(Ipv4Addr::UNSPECIFIED);
        for offset in 1..65_535 {
            assert_eq!(used.next_free(), Some(at(offset)));
            used.insert(at(offset));
        }
        assert_eq!(used.next_free(), None);
        used.remove(at(60_000));
        assert_eq!(used.next_free(), Some(at(60_000)));
    }

    #[test]
    fn invalid_keys_are_rejected() {
        for text in ["", "0", &"g".repeat(64), &"0".repeat(63), &"é".repeat(32)] {
            assert_eq!(TunnelKey::try_from(text.to_owned()).unwrap_err().0, text);
        }
        assert!(TunnelKey::try_from("Ab".repeat(32)).is_ok());
    }
}
