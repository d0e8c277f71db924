//! Limits on the rate of each client's requests, by the generic cell rate algorithm. It admits the same
//! requests as a token bucket, and keeps only one instant for each client.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::config;
use crate::limits::RATE_LIMITED_CLIENTS;
use crate::server::source_of;

/// Keeps the sums of instants and durations from overflowing.
const LONGEST_PERIOD: Duration = Duration::from_secs(365 * 24 * 3600);

pub(crate) struct Rate {
    /// Identifies the route and its limit.
    id: u64,
    /// The time that one request uses up.
    interval: Duration,
    /// How much time a client may have used up in advance.
    tolerance: Duration,
}

impl Rate {
    /// `None` if the limit would admit nothing.
    pub(crate) fn new(id: u64, limit: config::RateLimit) -> Option<Self> {
        let interval = limit
            .period
            .min(LONGEST_PERIOD)
            .checked_div(limit.requests)?;
        Some(Self {
            id,
            interval,
            tolerance: interval * limit.burst.checked_sub(1)?,
        })
    }
}

/// The clients of all routes, so that memory is bounded however many routes there are.
#[derive(Default)]
pub(crate) struct RateLimiter(Mutex<Generations>);

#[derive(PartialEq, Eq, Hash)]
struct Key {
    rate: u64,
    source: IpAddr,
}

/// When each client has its whole burst again. A full generation replaces the previous one, which
/// forgets the clients that have been absent longest.
#[derive(Default)]
struct Generations {
    current: HashMap<Key, Instant>,
    previous: HashMap<Key, Instant>,
}

impl RateLimiter {
    /// Counts a request, or returns how long the client has to wait.
    pub(crate) fn admit(&self, rate: &Rate, client: IpAddr, now: Instant) -> Result<(), Duration> {
        let key = Key {
            rate: rate.id,
            source: source_of(client),
        };
        let mut guard = self.0.lock();
        let Generations { current, previous } = &mut *guard;
        if current.len() >= RATE_LIMITED_CLIENTS {
            std::mem::swap(current, previous);
            current.clear();
        }
        let entry = current.entry(key);
        let recovered = entry.or_insert_with_key(|key| previous.remove(key).unwrap_or(now));
        let used = recovered.saturating_duration_since(now);
        if used > rate.tolerance {
            return Err(used - rate.tolerance);
        }
        *recovered = now + used + rate.interval;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn rate(id: u64, requests: u32, burst: u32) -> Rate {
        let limit = config::RateLimit {
            requests,
            period: SECOND,
            burst,
        };
        Rate::new(id, limit).unwrap()
    }

    #[test]
    fn a_burst_is_followed_by_the_rate_and_refusals_cost_nothing() {
        let limiter = RateLimiter::default();
        let rate = rate(1, 2, 3);
        let client = Ipv4Addr::LOCALHOST.into();
        let start = Instant::now();
        let admitted = |after: Duration| {
            let attempts = (0..10).map(|_| limiter.admit(&rate, client, start + after));
            attempts.flatten().count()
        };
        assert_eq!(admitted(Duration::ZERO), 3);
        assert_eq!(limiter.admit(&rate, client, start), Err(SECOND / 2));
        assert_eq!(admitted(SECOND), 2);
        assert_eq!(admitted(SECOND * 100), 3);
    }

    #[test]
    fn routes_are_separate_and_an_ipv6_network_is_one_client() {
        let limiter = RateLimiter::default();
        let now = Instant::now();
        for (id, client, is_admitted) in [
            (1, "2001:db8::1", true),
            (1, "2001:db8::2", false),
            (1, "2001:db8:0:1::1", true),
            (2, "2001:db8::1", true),
        ] {
            let result = limiter.admit(&rate(id, 1, 1), client.parse().unwrap(), now);
            assert_eq!(result.is_ok(), is_admitted, "{id} {client}");
        }
    }

    #[test]
    fn memory_is_bounded_and_a_persistent_client_is_not_forgotten() {
        let limiter = RateLimiter::default();
        let rate = rate(1, 1, 1);
        let now = Instant::now();
        let admit = |client: u32| limiter.admit(&rate, Ipv4Addr::from(client).into(), now);
        assert!(admit(0).is_ok());
        for client in 1..=2 * RATE_LIMITED_CLIENTS as u32 + 10 {
            assert!(admit(client).is_ok());
            if client % 1000 == 0 {
                assert!(admit(0).is_err());
            }
        }
        let generations = limiter.0.lock();
        assert!(generations.current.len() + generations.previous.len() < 2 * RATE_LIMITED_CLIENTS);
    }
}
