//! Finds the subnet of an address by binary search.

use super::segment::Segment;

/// The subnets of the installed networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Subnets<A> {
    /// The first and last address of each subnet, sorted. Subnets do not overlap.
    sorted: Vec<(A, A)>,
}

impl<A: Copy + Ord> Subnets<A> {
    pub(super) fn of(segments: &[Segment<A>]) -> Self {
        let subnets = segments.iter();
        subnets.map(|it| (it.first, it.last)).collect()
    }

    /// Returns whether `address` is in one of the subnets.
    pub(super) fn observed(&self, address: A) -> bool {
        self.find(address).is_some()
    }

    /// Returns whether both addresses are in the same subnet.
    pub(super) fn join(&self, one: A, other: A) -> bool {
        self.find(one)
            .is_some_and(|(first, last)| first <= other && other <= last)
    }

    fn find(&self, address: A) -> Option<(A, A)> {
        let after = self.sorted.partition_point(|(first, _)| *first <= address);
        let found = self.sorted.get(after.checked_sub(1)?)?;
        (address <= found.1).then_some(*found)
    }
}

impl<A> Default for Subnets<A> {
    fn default() -> Self {
        Self { sorted: Vec::new() }
    }
}

impl<A: Copy + Ord> FromIterator<(A, A)> for Subnets<A> {
    fn from_iter<I: IntoIterator<Item = (A, A)>>(subnets: I) -> Self {
        let mut sorted: Vec<_> = subnets.into_iter().collect();
        sorted.sort_unstable();
        Self { sorted }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn address_lookup_respects_subnet_bounds() {
        let ip = |third, last| Ipv4Addr::new(10, 0, third, last);
        let subnets = Subnets::from_iter([(ip(1, 0), ip(1, 255)), (ip(4, 0), ip(7, 255))]);
        assert!(subnets.observed(ip(1, 0)) && subnets.observed(ip(7, 255)));
        assert!(
            !subnets.observed(ip(0, 255))
                && !subnets.observed(ip(2, 0))
                && !subnets.observed(ip(8, 0))
        );
        assert!(subnets.join(ip(4, 1), ip(7, 1)) && !subnets.join(ip(4, 1), ip(1, 1)));
    }
}
