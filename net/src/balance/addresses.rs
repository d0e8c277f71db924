//! A large address set that is cheap to compare and to drop.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// A sorted set of addresses in a single allocation. Comparing two of these sets with 100,000
/// addresses each takes about as long as merely dropping a tree-based set of that size.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Ipv4Addr>")]
pub struct Addresses(Vec<Ipv4Addr>);

impl Addresses {
    /// Returns whether the set contains `address`.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.0.binary_search(&address).is_ok()
    }

    /// Returns whether `other` contains every address of this set.
    pub fn is_subset(&self, other: &Self) -> bool {
        let mut theirs = other.0.iter();
        // Both are sorted, so one pass is enough.
        self.0
            .iter()
            .all(|address| theirs.find(|it| *it >= address) == Some(address))
    }
}

impl From<Vec<Ipv4Addr>> for Addresses {
    fn from(mut addresses: Vec<Ipv4Addr>) -> Self {
        addresses.sort_unstable();
        addresses.dedup();
        Self(addresses)
    }
}

impl FromIterator<Ipv4Addr> for Addresses {
    fn from_iter<I: IntoIterator<Item = Ipv4Addr>>(addresses: I) -> Self {
        Self::from(addresses.into_iter().collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address_set(last: &[u8]) -> Addresses {
        last.iter().map(|it| Ipv4Addr::new(10, 0, 1, *it)).collect()
    }

    #[test]
    fn addresses_behave_as_a_set() {
        assert_eq!(address_set(&[3, 1, 3, 2]), address_set(&[1, 2, 3]));
        let odd = address_set(&[1, 3, 5]);
        assert!(odd.contains(Ipv4Addr::new(10, 0, 1, 3)));
        assert!(!odd.contains(Ipv4Addr::new(10, 0, 1, 4)));
    }

    #[test]
    fn is_subset_requires_every_address() {
        let cases = [
            (&[][..], &[][..], true),
            (&[], &[1], true),
            (&[1], &[], false),
            (&[1, 5], &[1, 3, 5], true),
            (&[1, 4], &[1, 3, 5], false),
            (&[1, 3, 5], &[1, 3, 5], true),
            (&[5, 6], &[1, 3, 5], false),
        ];
        for (one, other, subset) in cases {
            let one = address_set(one);
            let other = address_set(other);
            assert_eq!(one.is_subset(&other), subset, "{one:?} {other:?}");
        }
    }
}
