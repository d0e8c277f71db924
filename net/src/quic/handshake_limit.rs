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
    Unproven,
    Proven,
    Anonymous,
}

#[derive(Debug)]
pub(crate) struct HandshakeLimiter {
    limits: Limits,
    unproven: usize,
    proven: Counter,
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
            unproven: 0,
            proven: Counter::default(),
            anonymous: Counter::default(),
        }
    }

    /// Decides whether a handshake from `address` may start. `proven` is true if that source
    /// address has been validated.
    pub(crate) fn check(&self, address: IpAddr, proven: bool) -> Verdict {
        let limits = &self.limits;
        if !proven {
            return if self.unproven < limits.validate_above {
                Verdict::Admit
            } else {
                Verdict::Validate
            };
        }
        let fits =
            self.proven
                .has_room(address, limits.max_pending, limits.max_pending_per_address);
        if fits {
            Verdict::Admit
        } else {
            Verdict::Refuse
        }
    }

    /// Returns whether one more connection without a certificate is allowed.
    pub(crate) fn has_room_for_anonymous(&self, address: IpAddr) -> bool {
        self.anonymous.has_room(
            address,
            self.limits.max_anonymous,
            self.limits.max_anonymous_per_address,
        )
    }

    pub(crate) fn enter(&mut self, place: PermitKind, address: IpAddr) {
        match place {
            PermitKind::Unproven => self.unproven += 1,
            PermitKind::Proven => self.proven.add(address),
            PermitKind::Anonymous => self.anonymous.add(address),
        }
    }

    pub(crate) fn leave(&mut self, place: PermitKind, address: IpAddr) {
        match place {
            PermitKind::Unproven => self.unproven = self.unproven.saturating_sub(1),
            PermitKind::Proven => self.proven.remove(address),
            PermitKind::Anonymous => self.anonymous.remove(address),
        }
    }

    pub(crate) fn pending(&self) -> usize {
        self.unproven + self.proven.total
    }

    pub(crate) fn anonymous(&self) -> usize {
        self.anonymous.total
    }
}

impl Counter {
    fn has_room(&self, address: IpAddr, max: usize, max_per_address: usize) -> bool {
        let here = self.by_address.get(&network(address)).copied();
        self.total < max && here.unwrap_or(0) < max_per_address
    }

    fn add(&mut self, address: IpAddr) {
        self.total += 1;
        *self.by_address.entry(network(address)).or_default() += 1;
    }

    fn remove(&mut self, address: IpAddr) {
        self.total = self.total.saturating_sub(1);
        let network = network(address);
        if let Some(here) = self.by_address.get_mut(&network) {
            *here -= 1;
            if *here == 0 {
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
    place: PermitKind,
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
    pub(crate) fn try_acquire(&self, address: IpAddr, proven: bool) -> Result<Permit, Verdict> {
        let mut limiter = self.lock();
        match limiter.check(address, proven) {
            Verdict::Admit => {
                let place = if proven {
                    PermitKind::Proven
                } else {
                    PermitKind::Unproven
                };
                limiter.enter(place, address);
                Ok(self.pass(place, address))
            }
            verdict => Err(verdict),
        }
    }

    pub(crate) fn stay_anonymous(&self, address: IpAddr) -> Option<Permit> {
        let mut limiter = self.lock();
        limiter.has_room_for_anonymous(address).then(|| {
            limiter.enter(PermitKind::Anonymous, address);
            self.pass(PermitKind::Anonymous, address)
        })
    }

    fn pass(&self, place: PermitKind, address: IpAddr) -> Permit {
        Permit {
            limiter: self.clone(),
            place,
            address,
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.limiter.lock().leave(self.place, self.address);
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
    fn forged_sources_use_up_nobodys_places() {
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
        let proven = limiter.try_acquire(victim, true).unwrap();
        assert_eq!(limiter.lock().pending(), 3);
        drop((forged, proven));
        assert_eq!(limiter.lock().pending(), 0);
        assert!(limiter.try_acquire(victim, false).is_ok());
    }

    #[test]
    fn one_address_cannot_take_all_places_and_all_cannot_take_more_than_there_are() {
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
        assert!(limiter.lock().proven.by_address.is_empty());
    }

    #[test]
    fn a_v6_network_counts_as_one_address_and_mapped_v4_as_itself() {
        let limiter = SharedLimiter::new(limits());
        let _held = limiter.stay_anonymous(ip("2001:db8::1")).unwrap();
        assert!(limiter.stay_anonymous(ip("2001:db8::ffff")).is_none());
        let _other = limiter.stay_anonymous(ip("2001:db8:0:1::1")).unwrap();
        assert_eq!(limiter.lock().anonymous(), 2);
        assert_eq!(network(ip("::ffff:10.0.0.1")), ip("10.0.0.1"));
    }
}
