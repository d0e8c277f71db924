//! Choosing a target and a backend for each request.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::time::Instant;

use super::{Affinity, Backend, Route, Target};

pub(crate) enum Choice<'a> {
    Backend(&'a Target, &'a Backend),
    Sleeping(&'a Target),
    /// With the target that the failure counts against.
    Unavailable(Option<&'a Target>),
}

impl Route {
    /// Backends in `tried` are never chosen, and those that failed recently only if there is no other.
    pub(crate) fn choose(
        &self,
        affinity: Option<Affinity>,
        tried: &[SocketAddr],
        now: Instant,
    ) -> Choice<'_> {
        let eligible = || self.targets.iter().filter(|target| target.weight > 0);
        let preferred = affinity.and_then(|a| eligible().find(|target| target.token == a.target));
        let Some(first) = preferred.or_else(|| self.targets.get(self.round_robin.next()?)) else {
            return Choice::Unavailable(self.targets.first());
        };
        if first.round_robin.is_empty() {
            return Choice::Sleeping(first);
        }

        let untried = |b: &Backend| b.weight > 0 && !tried.contains(&b.endpoint.address);
        let healthy = |b: &Backend| untried(b) && !b.endpoint.is_avoided(now);
        if let Some(token) = affinity.and_then(|affinity| affinity.backend)
            && let Some(backend) = first.backends.iter().find(|b| b.token == token)
            && healthy(backend)
        {
            return Choice::Backend(first, backend);
        }
        let filters: [&dyn Fn(&Backend) -> bool; 2] = [&healthy, &untried];
        for filter in filters {
            let others = eligible().filter(|target| target.token != first.token);
            for target in std::iter::once(first).chain(others) {
                if let Some(backend) = target.choose(filter) {
                    return Choice::Backend(target, backend);
                }
            }
        }
        Choice::Unavailable(Some(first))
    }

    pub(crate) fn lacks_backends(&self, service: &str) -> bool {
        self.targets.iter().any(|target| {
            target.service == service && target.weight > 0 && target.round_robin.is_empty()
        })
    }
}

impl Target {
    fn choose(&self, filter: &dyn Fn(&Backend) -> bool) -> Option<&Backend> {
        // Further turns spread a failed backend's share by weight, but may keep missing a light one.
        let turns =
            (0..self.backends.len()).map_while(|_| self.backends.get(self.round_robin.next()?));
        turns.chain(&self.backends).find(|backend| filter(backend))
    }
}

/// Weighted round robin without a lock.
///
/// The weights divide a circle into arcs, and each turn moves on by a stride that is coprime to its
/// length. A full cycle therefore visits every position once, which gives exact shares. With a stride
/// near the golden section of the circle, short runs are close to those shares too.
pub(super) struct RoundRobin {
    /// Where each arc ends.
    ends: Vec<u64>,
    length: u64,
    stride: u64,
    turn: AtomicU64,
}

impl RoundRobin {
    pub(super) fn new(weights: impl Iterator<Item = u32> + Clone) -> Self {
        let unit = weights.clone().map(u64::from).fold(0, gcd).max(1);
        let mut length = 0;
        let mut ends = Vec::new();
        for weight in weights {
            length += u64::from(weight) / unit;
            ends.push(length);
        }
        let golden = (length as f64 * 0.618_033_988_75).round() as u64;
        let stride = (golden..length).find(|&stride| gcd(stride, length) == 1);
        Self {
            ends,
            length,
            stride: stride.unwrap_or(1),
            // Otherwise every node would favour the same backend after each change.
            turn: AtomicU64::new(rand::random::<u32>().into()),
        }
    }

    /// Whether all weights are zero.
    pub(super) fn is_empty(&self) -> bool {
        self.length == 0
    }

    fn next(&self) -> Option<usize> {
        let position = match self.length {
            0 => return None,
            1 => 0,
            length => {
                let turn = u128::from(self.turn.fetch_add(1, Relaxed));
                (turn * u128::from(self.stride) % u128::from(length)) as u64
            }
        };
        Some(self.ends.partition_point(|&end| end <= position))
    }
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::RoundRobin;

    fn counts(weights: &[u32], turns: u32) -> Vec<u32> {
        let round_robin = RoundRobin::new(weights.iter().copied());
        let mut counts = vec![0; weights.len()];
        for _ in 0..turns {
            counts[round_robin.next().unwrap()] += 1;
        }
        counts
    }

    proptest! {
        #[test]
        fn a_cycle_gives_exact_shares(weights in prop::collection::vec(0..50_u32, 1..8)) {
            prop_assert_eq!(counts(&weights, weights.iter().sum()), weights);
        }
    }

    #[test]
    fn short_runs_are_close_to_the_shares() {
        let light = counts(&[u32::MAX, u32::MAX / 9 + 1], 100)[1];
        assert!((8..=12).contains(&light), "{light}");
    }
}
