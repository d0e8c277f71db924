//! This manager's view of the cluster's time.
//!
//! Steady time runs on the host's uptime. Followers take it from the leader, so that a change of
//! leader does not disturb it. It is also saved with the ID of the current boot, so that a restart
//! of the daemon does not either.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_io::clock::{Clock, boot_id, uptime};
use swarmr_plan::{ClockReading, SteadyClock};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_raft::Status;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use tokio_util::sync::CancellationToken;

use crate::peers::ask;
use crate::store::Store;

/// The file in the Raft directory that holds the boot ID and the steady time of that boot.
const FILE: &str = "clock";
/// Interval at which a follower asks the leader for the time. Uptimes drift apart only slowly.
const SYNC_EVERY: Duration = Duration::from_secs(10);
/// The interval while the time is unknown, or the leader does not respond.
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// Deadline of that request. Half of it bounds the error.
const SYNC_DEADLINE: Duration = Duration::from_secs(2);
/// The change of the steady time of boot for which the file is written again.
const SAVE_THRESHOLD: Nanos = Nanos::from_millis(250);
/// The longest time between two readings that still count as simultaneous.
const MAX_READING_GAP: Nanos = Nanos::from_millis(1);

#[derive(Debug)]
pub(crate) struct ClusterClock {
    wall: Arc<dyn Clock>,
    steady: Mutex<SteadyClock>,
}

impl ClusterClock {
    pub(crate) fn new(wall: Arc<dyn Clock>) -> Self {
        Self {
            wall,
            steady: Mutex::default(),
        }
    }

    pub(crate) fn wall(&self) -> Timestamp {
        self.wall.now()
    }

    /// Whether steady time has stopped depending on the wall clock.
    pub(crate) fn is_set(&self) -> bool {
        self.steady.lock().boot().is_some()
    }

    pub(crate) fn steady(&self, state: &State) -> Timestamp {
        self.steady.lock().now(state, self.read())
    }

    /// Returns the timestamp for a command. Only the leader calls this, once it has caught up.
    pub(crate) fn stamp(&self, state: &State) -> Timestamp {
        self.steady.lock().start(state, self.read())
    }

    /// See [`SteadyClock::jump`].
    pub(crate) fn jump(&self, state: &State) -> Option<Nanos> {
        self.steady.lock().jump(state, self.read())
    }

    /// Continues the steady time that an earlier daemon saved since the host booted.
    pub(crate) async fn load(&self, dir: &Path) {
        // Without a usable file, the time comes from the leader or from the wall clock.
        let saved = tokio::fs::read_to_string(dir.join(FILE)).await;
        if let Some(boot) = saved.ok().and_then(|text| parse(&text, &boot_id()?)) {
            self.steady.lock().set(boot, Nanos::ZERO);
        }
    }

    fn read(&self) -> ClockReading {
        let read = || ClockReading {
            uptime: uptime(),
            wall: self.wall(),
        };
        // A thread that is suspended between the two readings would see a jump.
        let first = read();
        if uptime().0 - first.uptime.0 <= MAX_READING_GAP.0 {
            first
        } else {
            read()
        }
    }
}

/// Returns the steady time of boot in a saved file, if it is complete and belongs to this boot.
fn parse(text: &str, boot_id: &str) -> Option<Timestamp> {
    let (id, boot) = text.strip_suffix('\n')?.split_once(' ')?;
    boot.parse().ok().filter(|_| id == boot_id).map(Timestamp)
}

/// Keeps the steady time in step with the leader's, and saves it, until the manager stops.
pub(crate) async fn follow(store: Store, dir: PathBuf, stop: CancellationToken) {
    let mut statuses = store.raft().watch();
    let mut saved = None;
    let leader_of = |status: &Status| status.leader.as_ref().map(|leader| leader.id);
    let sync_loop = async {
        loop {
            let status = statuses.borrow_and_update().clone();
            let pause = synchronize(&store, &status).await;
            save(store.clock(), &dir, &mut saved).await;
            let changed = statuses.wait_for(|it| leader_of(it) != leader_of(&status));
            if matches!(tokio::time::timeout(pause, changed).await, Ok(Err(_))) {
                return;
            }
        }
    };
    stop.run_until_cancelled(sync_loop).await;
}

/// Takes the steady time from the leader. Returns when to do so again.
async fn synchronize(store: &Store, status: &Status) -> Duration {
    let leader = status.leader.as_ref().filter(|it| it.id != status.id);
    let Some((Ok(node), addr)) = leader.map(|it| (it.label.parse(), &it.addr)) else {
        return if store.clock().is_set() {
            SYNC_EVERY
        } else {
            RETRY_AFTER
        };
    };
    let request = ControlRequest::SteadyTime;
    let sent_at = uptime();
    match ask(store.pool(), node, addr, &request, SYNC_DEADLINE).await {
        Ok(ControlResponse::SteadyTime(steady)) => {
            let halfway = Nanos(sent_at.0.midpoint(uptime().0));
            store.clock().steady.lock().set(steady, halfway);
            SYNC_EVERY
        }
        _ => RETRY_AFTER,
    }
}

async fn save(clock: &ClusterClock, dir: &Path, saved: &mut Option<Timestamp>) {
    let has_changed = |boot: &Timestamp| {
        saved.is_none_or(|saved| (*boot - saved).0.saturating_abs() > SAVE_THRESHOLD.0)
    };
    let boot = clock.steady.lock().boot();
    let Some((boot, id)) = boot
        .filter(has_changed)
        .and_then(|it| Some((it, boot_id()?)))
    else {
        return;
    };
    // The file is useless after a reboot, so it needs no fsync.
    match tokio::fs::write(dir.join(FILE), format!("{id} {}\n", boot.0)).await {
        Ok(()) => *saved = Some(boot),
        Err(error) => tracing::debug!(%error, "cannot save the steady time"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_time_is_used_only_if_it_is_complete_and_of_this_boot() {
        assert_eq!(parse("a1 1700\n", "a1"), Some(Timestamp(1_700)));
        assert_eq!(parse("a1 1700\n", "b2"), None);
        assert_eq!(parse("a1 17", "a1"), None);
        assert_eq!(parse("", "a1"), None);
    }
}
