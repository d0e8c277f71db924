//! Per-neighbour state: last contact, probes in progress and queued updates.

use std::collections::BTreeMap;
use std::time::Duration;

use super::message::Kernel;
use super::rings::{MemberIndex, Neighbour};
use super::time::Time;

#[derive(Debug)]
pub(super) struct Link {
    pub(super) index: MemberIndex,
    /// The neighbour is adjacent on a ring, so updates are pushed to it immediately.
    pub(super) adjacent: bool,
    pub(super) heard: Time,
    pub(super) beat: Time,
    pub(super) active_probe: Option<ActiveProbe>,
    pub(super) kernel: KernelProbeState,
    pub(super) queue: Queue,
    /// Set while the neighbour's view hash differs from the local one. Holds the time at which to
    /// compare views, which leaves time for updates in flight to arrive, and the neighbour's hash.
    pub(super) differs: Option<(Time, u64)>,
    ping: (u32, Option<Time>),
    round_trip: Duration,
    /// Number of round-trip samples, capped at `FIRST_SAMPLES`.
    samples: u32,
}

/// Number of initial round-trip samples for which the estimate is their minimum instead of a moving
/// average. Early samples may include connection setup.
const FIRST_SAMPLES: u32 = 3;

/// An active probe of a silent neighbour.
#[derive(Debug)]
pub(super) struct ActiveProbe {
    pub(super) round: u32,
    pub(super) next: Time,
    /// Common neighbours that are asked to probe indirectly.
    pub(super) relays: Vec<MemberIndex>,
    pub(super) relay_answered: bool,
    pub(super) kernel_answered: bool,
    /// The probe has led to a suspicion.
    pub(super) accused: bool,
}

/// Tracks whether a neighbour's kernel answers probes. An unanswered probe indicates a host failure
/// only if the kernel has answered before, because a firewall may drop all probes.
#[derive(Debug)]
pub(super) struct KernelProbeState {
    pub(super) answers: bool,
    pub(super) probes_left: u32,
    pub(super) next: Time,
}

/// Maximum number of initial probes of a new neighbour's kernel. They stop at the first answer.
const MAX_KERNEL_PROBES: u32 = 5;
pub(super) const KERNEL_PAUSE: Duration = Duration::from_secs(2);

/// Pending updates for one neighbour, keyed by the member that each update is about. The content is
/// read at send time, so superseded state is never sent.
#[derive(Debug, Default)]
pub(super) struct Queue {
    about: BTreeMap<MemberIndex, Update>,
    /// The updates must not wait for the next heartbeat.
    pub(super) urgent: bool,
}

#[derive(Debug, Default)]
pub(super) struct Update {
    /// If set, send the member's liveness and all its facts that are newer than this version.
    pub(super) delta_since: Option<u64>,
    pub(super) suspicions: Vec<(MemberIndex, Kernel)>,
}

impl Link {
    pub(super) fn new(neighbour: Neighbour, now: Time, beat: Time) -> Self {
        Self {
            index: neighbour.index,
            adjacent: neighbour.adjacent,
            heard: now,
            beat,
            active_probe: None,
            kernel: KernelProbeState {
                answers: false,
                probes_left: MAX_KERNEL_PROBES,
                next: now,
            },
            queue: Queue::default(),
            differs: None,
            ping: (0, None),
            round_trip: Duration::ZERO,
            samples: 0,
        }
    }

    /// Translates the stored member indexes with `moved` after a membership change. Returns `false`
    /// if the neighbour is no longer a member.
    pub(super) fn remap_indexes(
        &mut self,
        moved: impl Fn(MemberIndex) -> Option<MemberIndex>,
    ) -> bool {
        // Anti-entropy recovers the updates that were not sent.
        self.queue = Queue::default();
        if let Some(probe) = &mut self.active_probe {
            let relays = probe.relays.iter();
            probe.relays = relays.filter_map(|index| moved(*index)).collect();
        }
        let index = moved(self.index);
        self.index = index.unwrap_or(self.index);
        index.is_some()
    }

    /// Records that a ping is sent now, and returns its sequence number.
    pub(super) fn ping(&mut self, now: Time) -> u32 {
        let number = self.ping.0.wrapping_add(1);
        self.ping = (number, Some(now));
        number
    }

    /// Records an acknowledgement. Returns whether another ping is needed to estimate the
    /// round-trip time.
    pub(super) fn pong(&mut self, number: u32, now: Time) -> bool {
        let (last, Some(sent)) = self.ping else {
            return false;
        };
        if last != number {
            return false;
        }
        self.ping.1 = None;
        let sample = now.since(sent);
        self.round_trip = match self.samples {
            0 => sample,
            1..FIRST_SAMPLES => self.round_trip.min(sample),
            _ => (self.round_trip * 7 + sample) / 8,
        };
        self.samples = FIRST_SAMPLES.min(self.samples + 1);
        self.samples < FIRST_SAMPLES
    }

    /// Returns the time to wait for a response before the next ping.
    pub(super) fn round(&self, minimum: Duration) -> Duration {
        minimum.max(2 * self.round_trip)
    }

    /// Returns the kernel state to report when this neighbour is suspected.
    pub(super) fn evidence(&self, probe_answered: bool) -> Kernel {
        match (probe_answered, self.kernel.answers) {
            (true, _) => Kernel::Answers,
            (false, true) => Kernel::Silent,
            (false, false) => Kernel::Unknown,
        }
    }
}

impl ActiveProbe {
    pub(super) const fn new(now: Time, relays: Vec<MemberIndex>) -> Self {
        Self {
            round: 0,
            next: now,
            relays,
            relay_answered: false,
            kernel_answered: false,
            accused: false,
        }
    }
}

impl Queue {
    pub(super) fn add_delta(&mut self, about: MemberIndex, since: u64, urgent: bool) {
        let update = self.about.entry(about).or_default();
        let since = update.delta_since.map_or(since, |known| known.min(since));
        update.delta_since = Some(since);
        self.urgent |= urgent;
    }

    pub(super) fn add_suspicion(&mut self, about: MemberIndex, by: MemberIndex, kernel: Kernel) {
        let update = self.about.entry(about).or_default();
        update.suspicions.retain(|(index, _)| *index != by);
        update.suspicions.push((by, kernel));
        self.urgent = true;
    }

    pub(super) fn pop(&mut self) -> Option<(MemberIndex, Update)> {
        let first = self.about.pop_first();
        if self.about.is_empty() {
            self.urgent = false;
        }
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_time_is_excluded_from_round_trip_time() {
        let neighbour = Neighbour {
            index: 1,
            adjacent: true,
        };
        let mut link = Link::new(neighbour, Time::ZERO, Time::ZERO);
        let mut now = Time::ZERO;
        for (milliseconds, more) in [(300, true), (2, true), (3, false)] {
            let number = link.ping(now);
            now += Duration::from_millis(milliseconds);
            assert_eq!(link.pong(number, now), more);
        }
        let minimum = Duration::from_millis(1);
        assert_eq!(link.round(minimum), Duration::from_millis(4));
        let number = link.ping(now);
        assert!(!link.pong(number + 1, now), "it was not a response");
        assert!(!link.pong(number, now));
    }
}
