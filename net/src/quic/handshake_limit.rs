//! Limits the number of concurrent handshakes from unauthenticated peers.
//!
//! A handshake costs the server memory and a signature before the peer's identity is known.
//! `HandshakeLimiter` counts the handshakes in progress and decides whether another may start.
//! `SharedLimiter` puts it behind a lock and hands out permits that are released on drop.

use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use super::limits::Limits;

/// The response to a new connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Admit,
    /// Require address validation first.
    Validate,
    Refuse,
}

/// The limit that a permit counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PermitKind {
    /// A handshake whose source address may be spoofed. It is not counted per address, because a
    /// spoofer could use up another host's quota.
    Unvalidated,
    Validated,
    Anonymous,
}

#[derive(Debug)]
pub(crate) struct HandshakeLimiter {
    limits: Limits,
    unvalidated: usize,
    validated: Counter,
    anonymous: Counter,
}

#[derive(Debug, Default)]
struct Counter {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

impl HandshakeLimiter {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            unvalidated: 0,
            validated: Counter::default(),
            anonymous: Counter::default(),
        }
    }

    /// Decides whether a handshake from `address` may start. `validated` is true if that source
    /// address has been validated.
    pub(crate) fn check(&self, address: IpAddr, validated: bool) -> Verdict {
        let limits = &self.limits;
        if !validated {
            return if self.unvalidated < limits.validate_above {
                Verdict::Admit
            } else {
                Verdict::Validate
            };
        }
        let fits = self.validated.has_capacity(
            address,
            limits.max_pending,
            limits.max_pending_per_address,
        );
        if fits {
            Verdict::Admit
        } else {
            Verdict::Refuse
        }
    }

    /// Returns whether one more connection without a certificate is allowed.
    pub(crate) fn allows_anonymous(&self, address: IpAddr) -> bool {
        self.anonymous.has_capacity(
            address,
            self.limits.max_anonymous,
            self.limits.max_anonymous_per_address,
        )
    }

    pub(crate) fn acquire(&mut self, kind: PermitKind, address: IpAddr) {
        match kind {
            PermitKind::Unvalidated => self.unvalidated += 1,
            PermitKind::Validated => self.validated.add(address),
            PermitKind::Anonymous => self.anonymous.add(address),
        }
    }

    pub(crate) fn release(&mut self, kind: PermitKind, address: IpAddr) {
        match kind {
            PermitKind::Unvalidated => self.unvalidated = self.unvalidated.saturating_sub(1),
            PermitKind::Validated => self.validated.remove(address),
            PermitKind::Anonymous => self.anonymous.remove(address),
        }
    }

    pub(crate) fn pending(&self) -> usize {
        self.unvalidated + self.validated.total
    }

    pub(crate) fn anonymous(&self) -> usize {
        self.anonymous.total
    }
}

impl Counter {
    fn has_capacity(&self, address: IpAddr, max: usize, max_per_address: usize) -> bool {
        let count = self.by_address.get(&network(address)).copied();
        self.total < max && count.unwrap_or(0) < max_per_address
    }

    fn add(&mut self, address: IpAddr) {
        self.total += 1;
        *self.by_address.entry(network(address)).or_default() += 1;
    }

    fn remove(&mut self, address: IpAddr) {
        self.total = self.total.saturating_sub(1);
        let network = network(address);
        if let Some(count) = self.by_address.get_mut(&network) {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&network);
            }
        }
    }
}

/// Returns the key for per-address limits. An IPv6 host commonly owns a /64, so that counts as one
/// address.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => {
            let mask = !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & mask))
        }
        v4 @ IpAddr::V4(_) => v4,
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SharedLimiter(Arc<Mutex<HandshakeLimiter>>);

/// A permit for one handshake or one anonymous connection, released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    limiter: SharedLimiter,
    kind: PermitKind,
    address: IpAddr,
}

impl SharedLimiter {
    pub(crate) fn new(limits: Limits) -> Self {
        Self(Arc::new(Mutex::new(HandshakeLimiter::new(limits))))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, HandshakeLimiter> {
        self.0.lock()
    }

    /// Returns a permit for a handshake, or the action to take instead.
    pub(crate) fn try_acquire(&self, address: IpAddr, validated: bool) -> Result<Permit, Verdict> {
        let mut limiter = self.lock();
        match limiter.check(address, validated) {
            Verdict::Admit => {
                let kind = if validated {
                    PermitKind::Validated
                } else {
                    PermitKind::Unvalidated
                };
                limiter.acquire(kind, address);
                Ok(self.new_permit(kind, address))
            }
            verdict => Err(verdict),
        }
    }

    pub(crate) fn try_acquire_anonymous(&self, address: IpAddr) -> Option<Permit> {
        let mut limiter = self.lock();
        limiter.allows_anonymous(address).then(|| {
            limiter.acquire(PermitKind::Anonymous, address);
            self.new_permit(PermitKind::Anonymous, address)
        })
    }

    fn new_permit(&self, kind: PermitKind, address: IpAddr) -> Permit {
        Permit {
            limiter: self.clone(),
            kind,
            address,
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.limiter.lock().release(self.kind, self.address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits() -> Limits {
        Limits {
            validate_above: 2,
            max_pending: 4,
            max_pending_per_address: 3,
            max_anonymous: 2,
            max_anonymous_per_address: 1,
            ..Limits::default()
        }
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn spoofed_sources_do_not_consume_per_address_quota() {
        let limiter = SharedLimiter::new(limits());
        let victim = ip("10.0.0.1");
        let forged = [
            limiter.try_acquire(victim, false),
            limiter.try_acquire(victim, false),
        ];
        assert!(forged.iter().all(Result::is_ok));
        assert_eq!(
            limiter.try_acquire(victim, false).unwrap_err(),
            Verdict::Validate
        );
        let validated = limiter.try_acquire(victim, true).unwrap();
        assert_eq!(limiter.lock().pending(), 3);
        drop((forged, validated));
        assert_eq!(limiter.lock().pending(), 0);
        assert!(limiter.try_acquire(victim, false).is_ok());
    }

    #[test]
    fn per_address_and_total_limits_are_enforced() {
        let limiter = SharedLimiter::new(limits());
        let one = ip("10.0.0.1");
        let two = ip("10.0.0.2");
        let held: Vec<_> = (0..3)
            .map(|_| limiter.try_acquire(one, true).unwrap())
            .collect();
        assert_eq!(limiter.try_acquire(one, true).unwrap_err(), Verdict::Refuse);
        let last = limiter.try_acquire(two, true).unwrap();
        assert_eq!(
            limiter.try_acquire(ip("10.0.0.3"), true).unwrap_err(),
            Verdict::Refuse
        );
        drop((held, last));
        assert!(limiter.lock().validated.by_address.is_empty());
    }

    #[test]
    fn a_v6_network_counts_as_one_address_and_mapped_v4_as_itself() {
        let limiter = SharedLimiter::new(limits());
        let _held = limiter.try_acquire_anonymous(ip("2001:db8::1")).unwrap();
        assert!(
            limiter
                .try_acquire_anonymous(ip("2001:db8::ffff"))
                .is_none()
        );
        let _other = limiter
            .try_acquire_anonymous(ip("2001:db8:0:1::1"))
            .unwrap();
        assert_eq!(limiter.lock().anonymous(), 2);
        assert_eq!(network(ip("::ffff:10.0.0.1")), ip("10.0.0.1"));
    }
}
