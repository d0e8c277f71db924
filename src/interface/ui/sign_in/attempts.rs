//! Limits failed sign-in attempts with token buckets. Whether a name exists makes no difference.
//!
//! One address is stopped long before it can use up a name's attempts, so a single stranger cannot
//! lock a user out. Many together can, but not at the addresses from which the user has signed in
//! before, and only while they keep trying.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

const MAX_BUCKETS: usize = 10_000;
/// Number of successful pairs of name and address that are remembered.
const MAX_KNOWN_PAIRS: usize = 1_000;

/// Names are hashed, because they have any length and may be passwords in the wrong field.
type NameHash = [u8; 32];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Bucket {
    Pair(NameHash, IpAddr),
    Name(NameHash),
    Address(IpAddr),
}

impl Bucket {
    /// Returns the number of failures that a full bucket allows, and the time to regain one.
    const fn limit(self) -> (u32, Duration) {
        match self {
            Self::Pair(..) => (5, Duration::from_secs(60)),
            Self::Name(_) | Self::Address(_) => (20, Duration::from_secs(10)),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Attempts(Mutex<Buckets>);

#[derive(Debug, Default)]
struct Buckets {
    /// When each bucket will be full again. A full one needs no entry.
    full_at: BTreeMap<Bucket, Instant>,
    /// The pairs that have signed in, most recent last.
    known_pairs: VecDeque<Bucket>,
}

/// An attempt that counts as a failure unless it is handed back.
#[derive(Debug)]
pub(crate) struct Attempt {
    pair: Bucket,
    charged: Vec<Bucket>,
}

impl Attempts {
    /// Admits an attempt, or returns how long to wait. The attempt is charged before its password
    /// is checked, so that concurrent ones cannot exceed the limit.
    pub(crate) fn begin(
        &self,
        name: &str,
        from: IpAddr,
        now: Instant,
    ) -> Result<Attempt, Duration> {
        let name: NameHash = Sha256::digest(name).into();
        let from = source(from);
        let pair = Bucket::Pair(name, from);
        let mut buckets = self.0.lock();
        let charged = if buckets.known_pairs.contains(&pair) {
            vec![pair]
        } else {
            vec![pair, Bucket::Name(name), Bucket::Address(from)]
        };
        let wait = charged.iter().map(|it| buckets.wait(*it, now)).max();
        if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
            return Err(wait);
        }
        for bucket in &charged {
            buckets.charge(*bucket, now);
        }
        Ok(Attempt { pair, charged })
    }

    /// Refunds an attempt that has no result.
    pub(crate) fn cancel(&self, attempt: Attempt) {
        let mut buckets = self.0.lock();
        for bucket in attempt.charged {
            if let Some(full_at) = buckets.full_at.get_mut(&bucket) {
                *full_at = full_at.checked_sub(bucket.limit().1).unwrap_or(*full_at);
            }
        }
    }

    /// Refunds a successful attempt, and forgives the user's earlier failures at that address.
    pub(crate) fn succeeded(&self, attempt: Attempt) {
        let pair = attempt.pair;
        self.cancel(attempt);
        let mut buckets = self.0.lock();
        buckets.full_at.remove(&pair);
        buckets.known_pairs.retain(|other| *other != pair);
        if buckets.known_pairs.len() >= MAX_KNOWN_PAIRS {
            buckets.known_pairs.pop_front();
        }
        buckets.known_pairs.push_back(pair);
    }
}

impl Buckets {
    fn wait(&self, bucket: Bucket, now: Instant) -> Duration {
        let (burst, interval) = bucket.limit();
        let full_at = self.full_at.get(&bucket).unwrap_or(&now);
        let debt = full_at.saturating_duration_since(now);
        debt.saturating_sub(interval * (burst - 1))
    }

    fn charge(&mut self, bucket: Bucket, now: Instant) {
        if self.full_at.len() >= MAX_BUCKETS && !self.full_at.contains_key(&bucket) {
            self.evict();
        }
        let full_at = self.full_at.entry(bucket).or_insert(now);
        *full_at = now.max(*full_at) + bucket.limit().1;
    }

    /// Forgets the fullest tenth of the buckets, so that new names do not evict an empty one.
    fn evict(&mut self) {
        let mut all: Vec<(Instant, Bucket)> =
            self.full_at.iter().map(|(it, at)| (*at, *it)).collect();
        all.sort_unstable();
        for (_, bucket) in all.iter().take(MAX_BUCKETS / 10) {
            self.full_at.remove(bucket);
        }
    }
}

/// Returns the part of an address that identifies a client. With IPv6, a host has a whole /64.
fn source(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(0x0a00_0000 + number).into()
    }

    #[test]
    fn one_address_gets_five_guesses_and_does_not_lock_the_user_out() {
        let attempts = Attempts::default();
        let now = Instant::now();
        for _ in 0..5 {
            attempts.begin("alice", address(1), now).unwrap();
        }
        let guess = |after| attempts.begin("alice", address(1), now + SECOND * after);
        assert_eq!(guess(0).unwrap_err(), SECOND * 60);
        assert_eq!(guess(59).unwrap_err(), SECOND);
        let admitted = (60..3600).filter(|second| guess(*second).is_ok());
        assert_eq!(admitted.count(), 59);
        let later = now + SECOND * 3599;
        attempts.begin("alice", address(2), later).unwrap();
    }

    #[test]
    fn one_network_cannot_try_many_names() {
        let attempts = Attempts::default();
        let now = Instant::now();
        let guess = |host: u16| {
            let from = Ipv6Addr::new(0x2001, 0xdb8, 0, 1, 0, 0, 0, host);
            attempts.begin(&format!("user{host}"), from.into(), now)
        };
        assert!((0..20).all(|host| guess(host).is_ok()));
        assert_eq!(guess(20).unwrap_err(), SECOND * 10);
    }

    #[test]
    fn many_addresses_share_a_names_limit_except_where_the_user_signed_in() {
        let attempts = Attempts::default();
        let now = Instant::now();
        let guess = |from| attempts.begin("alice", address(from), now);
        attempts.succeeded(guess(0).unwrap());
        assert!((1..=20).all(|from| guess(from).is_ok()));
        assert_eq!(guess(21).unwrap_err(), SECOND * 10);
        guess(0).unwrap();
    }

    #[test]
    fn only_failed_sign_ins_are_rate_limited() {
        let attempts = Attempts::default();
        let now = Instant::now();
        for _ in 0..30 {
            attempts.cancel(attempts.begin("alice", address(1), now).unwrap());
            attempts.succeeded(attempts.begin("bob", address(1), now).unwrap());
        }
    }

    #[test]
    fn memory_is_bounded_and_a_flood_does_not_reset_a_limit() {
        let attempts = Attempts::default();
        let now = Instant::now();
        for _ in 0..5 {
            attempts.begin("alice", address(0), now).unwrap();
        }
        for number in 1..12_000 {
            let name = number.to_string();
            attempts.begin(&name, address(number), now).unwrap();
        }
        assert!(attempts.0.lock().full_at.len() <= MAX_BUCKETS);
        let wait = attempts.begin("alice", address(0), now).unwrap_err();
        assert_eq!(wait, SECOND * 60);
    }
}
