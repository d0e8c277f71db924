//! The cluster's two time scales.
//!
//! *Steady time* never jumps, and commands are stamped with it. *Cluster time* is steady time plus
//! a replicated offset, which the leader changes when its wall clock jumps. Timestamps in the state
//! are in cluster time, and pending timers move together with the offset.

use serde::{Deserialize, Serialize};
use swarmr_spec::{Nanos, Timestamp};

use super::cluster::Cluster;
use super::level::ClusterVersion;
use crate::{Feature, State};

/// The offset of cluster time from steady time, and its latest changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClockAdjustment {
    /// The sum of all jumps. Always zero below format level 3.
    pub offset: Nanos,
    /// The cluster time right after the latest jump.
    pub jumped_at: Option<Timestamp>,
    /// The log index of the latest jump.
    pub index: u64,
    /// The part of the latest jump that did not undo an earlier one. If the clock jumps back, this
    /// is how wrong it has been since `jumped_at`.
    pub suspected_error: Nanos,
    /// When the cluster reached format level 3, until the next jump. Earlier levels cannot set the
    /// clock back, so they may have left timestamps in the future.
    pub upgraded_at: Option<Timestamp>,
}

impl Cluster {
    /// Raises the format level to `level`, unless it is already higher.
    pub(crate) fn raise_level(&mut self, level: ClusterVersion, at: Timestamp) {
        if !self.level.supports(Feature::ClockJumps) && level.supports(Feature::ClockJumps) {
            self.clock.upgraded_at = Some(at);
        }
        self.level = self.level.max(level);
    }
}

impl State {
    fn clock_adjustment(&self) -> ClockAdjustment {
        self.cluster().map(|it| it.clock).unwrap_or_default()
    }

    /// Returns how far cluster time is ahead of steady time.
    pub fn clock_offset(&self) -> Nanos {
        self.clock_adjustment().offset
    }

    /// Returns the cluster time right after its latest jump.
    pub fn clock_jumped_at(&self) -> Option<Timestamp> {
        self.clock_adjustment().jumped_at
    }

    /// Converts steady time to cluster time.
    pub fn to_cluster_time(&self, steady: Timestamp) -> Timestamp {
        steady + self.clock_offset()
    }

    /// Converts cluster time to steady time.
    pub fn to_steady_time(&self, at: Timestamp) -> Timestamp {
        Timestamp(at.0.saturating_sub(self.clock_offset().0))
    }

    /// Returns [`State::clock`] in steady time, which increases with every command.
    pub fn steady_clock(&self) -> Timestamp {
        self.to_steady_time(self.clock())
    }
}
