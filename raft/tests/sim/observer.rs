//! Receives every event in a simulation and checks it against the invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use history::Operation;
use tokio::time::Instant;

use super::faults::Fault;
use super::invariants::{self, Invariant};
use super::steps;
use crate::{CallKind, Integrity, MemberId};

/// A term and a candidate. Votes are ordered by this pair.
pub(super) type Ballot = (u64, MemberId);

/// A simulation event. Entries and machine states are represented by their hashes.
#[allow(dead_code, reason = "some fields are read only by Debug")]
#[derive(Debug)]
pub(super) enum Event<'a> {
    /// A member's process starts. `incarnation` counts its incarnations from 1.
    Started {
        member: MemberId,
        incarnation: u64,
    },
    /// The vote that a member recovered at startup.
    RecoveredVote {
        member: MemberId,
        vote: Ballot,
    },
    /// A member starts on another disk than the one that it left.
    DiskReplaced {
        member: MemberId,
    },
    IntegrityChanged {
        member: MemberId,
        integrity: Integrity,
    },
    /// A member granted its vote to a candidate.
    Voted {
        member: MemberId,
        vote: Ballot,
    },
    Leads {
        member: MemberId,
        incarnation: u64,
        vote: Ballot,
    },
    /// A configuration was committed. It has two sets of voters during a membership change.
    Configured {
        member: MemberId,
        index: u64,
        voters: &'a [BTreeSet<MemberId>],
    },
    /// The state machine applied an entry.
    Applied {
        member: MemberId,
        index: u64,
        entry: u64,
        state: u64,
    },
    /// The state machine published its state, after a batch of entries or a snapshot.
    Published {
        member: MemberId,
        index: u64,
        state: u64,
    },
    /// A client was notified that its entry was applied.
    Acknowledged {
        index: u64,
        entry: u64,
    },
    /// The complete client history of one register, reported at the end.
    RegisterHistory {
        register: u64,
        history: &'a [Operation],
    },
    Sent {
        from: MemberId,
        to: MemberId,
        kind: CallKind,
        bytes: usize,
    },
    Failed(Fault),
}

/// A text trace of all events.
pub(super) type TraceLines = Arc<Mutex<Vec<String>>>;

pub(super) struct Observer(Mutex<ObserverState>);

struct ObserverState {
    began: Instant,
    invariants: Vec<Box<dyn Invariant>>,
    faults: BTreeMap<Fault, u64>,
    /// Set if a trace was requested.
    lines: Option<TraceLines>,
}

impl Observer {
    pub(super) fn new(lines: Option<TraceLines>) -> Self {
        Self::checking(invariants::all(), lines)
    }

    /// Creates an observer for histories in which Raft's guarantees cannot hold.
    pub(super) fn without_invariants(lines: Option<TraceLines>) -> Self {
        Self::checking(Vec::new(), lines)
    }

    fn checking(invariants: Vec<Box<dyn Invariant>>, lines: Option<TraceLines>) -> Self {
        Self(Mutex::new(ObserverState {
            began: Instant::now(),
            invariants,
            faults: BTreeMap::new(),
            lines,
        }))
    }

    /// Records an event. An invariant violation ends the simulation.
    pub(super) fn record(&self, event: &Event<'_>) {
        let mut state = self.lock();
        let ObserverState {
            began,
            invariants,
            faults,
            lines,
        } = &mut *state;
        if let Some(lines) = lines {
            let line = format!("{:>8?} {event:?}", began.elapsed());
            lines.lock().unwrap().push(line);
        }
        if let Event::Failed(fault) = event {
            *faults.entry(*fault).or_default() += 1;
        }
        for invariant in invariants {
            if let Err(why) = invariant.observe(event) {
                steps::fail(why);
            }
        }
    }

    /// Returns how many times each fault occurred.
    pub(super) fn faults(&self) -> BTreeMap<Fault, u64> {
        self.lock().faults.clone()
    }

    fn lock(&self) -> MutexGuard<'_, ObserverState> {
        self.0.lock().expect("lock poisoned")
    }
}
