//! Quiescence on the leader: whether it sends heartbeats at the normal or at the slow rate.
//!
//! Safety does not depend on it. Leases count from real acknowledgements, so a quiet leader simply
//! has none for most of the time. The follower's side is in `leader_contact`.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::clock;

/// The heartbeat rate of a leader. On other members it is never quiet.
#[derive(Debug)]
pub(crate) struct Quiescence {
    interval: Duration,
    state: Mutex<State>,
    resumed: Notify,
}

#[derive(Debug, Default)]
struct State {
    is_quiet: bool,
    last_activity: Option<Instant>,
    /// When the last quiet period ended.
    resumed_at: Option<Instant>,
}

impl Quiescence {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            state: Mutex::default(),
            resumed: Notify::new(),
        }
    }

    /// Returns the interval between heartbeats if the leader is quiet.
    pub(crate) fn quiet_interval(&self) -> Option<Duration> {
        self.state().is_quiet.then_some(self.interval)
    }

    /// Records activity, which keeps the normal rate for one slow interval.
    pub(crate) fn wake(&self) {
        let now = clock::now();
        let mut state = self.state();
        state.last_activity = Some(now);
        if std::mem::take(&mut state.is_quiet) {
            state.resumed_at = Some(now);
            self.resumed.notify_one();
        }
    }

    /// Completes when a quiet period has ended.
    pub(crate) async fn resumed(&self) {
        self.resumed.notified().await;
    }

    /// Returns whether the leader uses the normal rate although nothing has needed it for a while.
    pub(crate) fn is_idle(&self) -> bool {
        self.state().is_idle(self.interval)
    }

    /// Begins a quiet period, unless there has been activity since `is_idle` was called.
    pub(crate) fn quiesce(&self) {
        let mut state = self.state();
        state.is_quiet |= state.is_idle(self.interval);
    }

    /// Returns the time since the leader was last quiet, or `None` if it never was. Followers are
    /// not to blame for any longer silence, because they had nothing to acknowledge.
    pub(crate) fn since_quiet(&self) -> Option<Duration> {
        let state = self.state();
        if state.is_quiet {
            return Some(Duration::ZERO);
        }
        state.resumed_at.map(elapsed)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}

impl State {
    fn is_idle(&self, interval: Duration) -> bool {
        !self.is_quiet && self.last_activity.is_none_or(|at| elapsed(at) >= interval)
    }
}

fn elapsed(since: Instant) -> Duration {
    clock::now().saturating_duration_since(since)
}
