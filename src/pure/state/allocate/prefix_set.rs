//! A set of address ranges that answers overlap queries in logarithmic time.

use std::net::IpAddr;

use crate::objects::host_network::Prefix;

/// The first and last addresses of disjoint ranges, in order.
#[derive(Debug, Default)]
pub(super) struct PrefixSet(Vec<(IpAddr, IpAddr)>);

impl PrefixSet {
    pub(super) fn overlaps(&self, prefix: Prefix) -> bool {
        let (first, last) = prefix.bounds();
        self.intersects(first, last)
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.intersects(address, address)
    }

    fn intersects(&self, first: IpAddr, last: IpAddr) -> bool {
        let next = self.0.partition_point(|(_, end)| *end < first);
        self.0.get(next).is_some_and(|(start, _)| *start <= last)
    }
}

impl FromIterator<Prefix> for PrefixSet {
    fn from_iter<I: IntoIterator<Item = Prefix>>(prefixes: I) -> Self {
        let mut ranges: Vec<_> = prefixes.into_iter().map(Prefix::bounds).collect();
        ranges.sort_unstable();
        ranges.dedup_by(|(start, end), (_, kept_end)| {
            let is_merged = start <= kept_end;
            if is_merged {
                *kept_end = (*kept_end).max(*end);
            }
            is_merged
        });
        Self(ranges)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Prefixes of both families that are close enough to overlap often, with host bits set and
    /// some lengths too large.
    fn prefix() -> impl Strategy<Value = Prefix> {
        (any::<bool>(), any::<u8>(), 0..12_u8).prop_map(|(is_v4, low, extra)| {
            if is_v4 {
                Prefix {
                    length: 23 + extra,
                    address: [10, 0, 0, low].into(),
                }
            } else {
                Prefix {
                    length: 119 + extra,
                    address: [0xfd00, 0, 0, 0, 0, 0, 0, u16::from(low)].into(),
                }
            }
        })
    }

    proptest! {
        #[test]
        fn queries_agree_with_a_scan_of_the_prefixes(all in vec(prefix(), 0..8), query in prefix()) {
            let set: PrefixSet = all.iter().copied().collect();
            prop_assert_eq!(set.overlaps(query), all.iter().any(|it| it.overlaps(query)));
            let address = query.address;
            prop_assert_eq!(set.contains(address), all.iter().any(|it| it.contains(address)));
        }
    }
}
