//! The timing in use: the configured [`Timing`], lengthened to fit the measured round trips and
//! flush times.
//!
//! Members measure independently, so their timing differs. That is safe because only timeouts
//! adapt, and only upwards from the configured ones. The heartbeat interval and the read lease,
//! which derives from it, never adapt. An idle leader skips heartbeats (`quiescence`).

mod flush_times;
mod probe;
mod quiescence;
mod samples;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use self::flush_times::FlushTimes;
pub(crate) use self::probe::probe_peers;
pub(crate) use self::quiescence::Quiescence;
use self::samples::Samples;
use crate::clock;
use crate::config::Timing;
use crate::member::MemberId;
use crate::status::Status;

/// The lease, as a multiple of one round trip plus one flush. A leader has one heartbeat in flight
/// per follower, so its newest acknowledgement can be two such exchanges old.
const EXCHANGES_PER_LEASE: u32 = 3;

/// A difference between round trips that is too small to need more samples.
const NOISE: Duration = Duration::from_millis(10);

/// A member's measurements, and the timing derived from them. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct AdaptiveTiming(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    configured: Timing,
    flushes: Arc<FlushTimes>,
    peers: Mutex<BTreeMap<MemberId, PeerLatency>>,
    probe_requested: Notify,
    quiescence: Quiescence,
}

#[derive(Debug, Default)]
struct PeerLatency {
    is_voter: bool,
    is_leader: bool,
    round_trips: Samples,
    /// The latest probe's result, or `None` if it failed.
    latest: Option<ProbeResult>,
    needs_probe: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct ProbeResult {
    round_trip: Duration,
    /// The peer's estimate of its own flush time.
    flush: Duration,
}

impl AdaptiveTiming {
    pub(crate) fn new(configured: Timing, flushes: Arc<FlushTimes>) -> Self {
        Self(Arc::new(Shared {
            configured,
            flushes,
            peers: Mutex::default(),
            probe_requested: Notify::new(),
            quiescence: Quiescence::new(configured.quiet_interval()),
        }))
    }

    pub(crate) fn quiescence(&self) -> &Quiescence {
        &self.0.quiescence
    }

    /// Returns the timing for elections and for operations that need a quorum. It fits the nearest
    /// voters that still form a majority when one of them fails.
    pub(crate) fn current(&self) -> Timing {
        let flush = self.flush_time();
        let peers = self.peers();
        let voters = peers.values().filter(|peer| peer.is_voter);
        let mut exchanges: Vec<_> = voters.map(|peer| peer.exchange(flush)).collect();
        exchanges.sort_unstable();
        exchanges.truncate(exchanges.len().div_ceil(2) + 1);
        self.for_exchange_time(exchanges.pop().unwrap_or(flush))
    }

    /// Returns the timing for calls to one member, which may be further away than the majority.
    pub(crate) fn for_peer(&self, id: MemberId) -> Timing {
        let flush = self.flush_time();
        let exchange = self.peers().get(&id).map(|peer| peer.exchange(flush));
        let lease = self.for_exchange_time(exchange.unwrap_or(flush)).lease;
        self.current().with_lease_at_least(lease)
    }

    /// Returns the estimate of this member's own flush time.
    pub(crate) fn flush_time(&self) -> Duration {
        self.0.flushes.estimate(clock::now())
    }

    /// Completes when `timeout` has passed since `start`. It is extended if the timing has become
    /// longer in the meantime.
    pub(crate) async fn expired(&self, start: Instant, timeout: fn(&Timing) -> Duration) {
        loop {
            let end = start + timeout(&self.current());
            if Instant::now() >= end {
                return;
            }
            tokio::time::sleep_until(end).await;
        }
    }

    /// Requests new measurements of all peers.
    pub(crate) fn probe_all(&self) {
        for peer in self.peers().values_mut() {
            peer.needs_probe = true;
        }
        self.0.probe_requested.notify_one();
    }

    /// Records the outcome of a call. The peer is measured again if the call timed out, or if the
    /// peer responds although its last probe failed.
    pub(crate) fn on_call(&self, id: MemberId, timed_out: bool) {
        if let Some(peer) = self.peers().get_mut(&id)
            && (timed_out || peer.latest.is_none())
        {
            peer.needs_probe = true;
            self.0.probe_requested.notify_one();
        }
    }

    /// Returns whether routine probes are useful. A quiet leader with the shortest timing needs
    /// none, because a heartbeat that times out triggers one.
    fn needs_routine_probes(&self) -> bool {
        self.quiescence().quiet_interval().is_none() || self.current() != self.0.configured
    }

    /// Updates the peers to match the membership.
    fn set_members(&self, status: &Status) {
        let mut peers = self.peers();
        peers.retain(|id, _| status.member(*id).is_some());
        let members = status.members.iter().chain(&status.learners);
        for member in members.filter(|member| member.id != status.id) {
            let peer = peers.entry(member.id).or_default();
            peer.is_voter = status.members.contains(member);
            peer.is_leader = status.leader.as_ref() == Some(member);
            peer.needs_probe |= peer.latest.is_none();
        }
    }

    /// Returns whether a probe of this peer was requested, and clears the request.
    fn take_probe_request(&self, id: MemberId) -> bool {
        let mut peers = self.peers();
        let peer = peers.get_mut(&id);
        peer.is_some_and(|peer| std::mem::take(&mut peer.needs_probe))
    }

    /// Records a probe's result. Returns whether another probe is needed, because the round trip
    /// is either an outlier or the first sign of a change.
    fn record(&self, id: MemberId, result: Option<ProbeResult>) -> bool {
        let mut peers = self.peers();
        let Some(peer) = peers.get_mut(&id) else {
            return false;
        };
        peer.latest = result;
        let Some(ProbeResult { round_trip, .. }) = result else {
            return false;
        };
        peer.round_trips.push(round_trip);
        let median = peer.round_trips.median();
        round_trip.abs_diff(median) > median / 2 + NOISE
    }

    fn for_exchange_time(&self, exchange: Duration) -> Timing {
        let lease = exchange.saturating_mul(EXCHANGES_PER_LEASE);
        let configured = self.0.configured;
        configured.with_lease_at_least(lease.min(Timing::ADAPTIVE_LEASE_MAX))
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<MemberId, PeerLatency>> {
        self.0.peers.lock().expect("lock poisoned")
    }
}

impl PeerLatency {
    /// Returns the time for a round trip and a flush on the slower of the two disks.
    fn exchange(&self, own_flush: Duration) -> Duration {
        let latest = self.latest.unwrap_or_default();
        // Heartbeats do not wait for the leader's disk, and a leader whose disk hangs before it
        // fails must not delay the failover.
        let flush = if self.is_leader {
            own_flush
        } else {
            own_flush.max(latest.flush)
        };
        let round_trip = self.round_trips.median().max(latest.round_trip);
        round_trip.saturating_add(flush)
    }
}
