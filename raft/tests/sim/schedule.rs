//! The pace of clients and faults in one history.

use std::time::Duration;

use rand::RngExt as _;
use tokio::time::{Instant, sleep};

use super::steps::{draw, pause};

/// With bursts, clients work for `BURST_MS` at the start of each cycle. The rest is long enough for
/// the leader to become quiet, and to send a slow heartbeat.
const CYCLE_MS: u64 = 2_700;
const BURST_MS: u64 = 400;

#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    began: Instant,
    /// Whether clients work in bursts and faults are rare, so that many hit a quiet group.
    has_bursts: bool,
}

impl Schedule {
    /// Chooses a schedule that begins now.
    pub(super) fn choose() -> Self {
        Self {
            began: Instant::now(),
            has_bursts: draw(|random| random.random_ratio(1, 4)),
        }
    }

    /// Returns whether clients and faults continue.
    pub(super) fn is_running(self) -> bool {
        let length_ms = if self.has_bursts {
            3 * CYCLE_MS + BURST_MS
        } else {
            4_000
        };
        self.began.elapsed() < Duration::from_millis(length_ms)
    }

    pub(super) async fn before_request(self) {
        let elapsed_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap();
        let position_ms = elapsed_ms % CYCLE_MS;
        if self.has_bursts && position_ms >= BURST_MS {
            sleep(Duration::from_millis(CYCLE_MS - position_ms)).await;
        }
        pause(1..=80).await;
    }

    pub(super) async fn before_fault(self) {
        let longest_ms = if self.has_bursts { CYCLE_MS } else { 450 };
        pause(50..=longest_ms).await;
    }
}
