//! What a user may expect of one workload, given the commands that were run and their exit codes.

use std::fmt;

use swarmr_spec::Timestamp;

use super::engine::Rows;

/// A promise that the product has broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Violation {
    /// A task runs on a volume that lacks acknowledged writes.
    StaleData,
    /// A task runs on a part of a copy.
    PartialData,
    /// Acknowledged writes can neither be read nor undeleted.
    DataLost,
    /// A command exited with 0, but did not have its effect.
    FalseSuccess,
    /// A backup exited with 0, but lacks acknowledged writes.
    IncompleteBackup,
    /// A restore did not give the newest acknowledged backup of the data that was meant.
    WrongBackup,
    /// A valid command was refused in a sound cluster.
    Refused,
    /// The status is healthy although a workload does not run, or a node's fault is not reported.
    FalseHealth,
    /// The cluster neither converges nor has a reason to wait that it names.
    NotConverged,
    /// A routed service did not answer during a deployment, or a node does not serve although all
    /// faults have ended.
    Outage,
    /// A stack's history has a release that was never deployed, or is wrong about one.
    FalseHistory,
    /// Deploying an unchanged source restarted a task or recorded a release.
    NeedlessChange,
    /// A deployment changed other objects than its preview listed.
    FalsePreview,
    /// A stack whose releases have finished does not run exactly the last one that succeeded.
    MixedReleases,
    KilledMigration,
    /// A release has served although its migration did not complete.
    SkippedMigration,
    /// A renamed service runs beside its predecessor, on the same volume.
    TwoWriters,
    /// A stack runs an image that was built for another.
    ForeignBuild,
    /// Managers answer differently, or a clone leads a cluster of its own.
    SplitBrain,
    /// A ready node does not run what it is assigned.
    IgnoredAssignment,
    Panicked,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for Violation {}

/// The state that the user has asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Desired {
    #[default]
    Absent,
    Stopped,
    Running,
    /// A command has failed in a way that leaves its outcome open.
    Unknown,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    pub(super) desired: Desired,
    /// Whether a claim certainly owns the volume.
    pub(super) has_claim: bool,
    /// The rows that a task must see.
    pub(super) visible: Rows,
    /// The rows that a task must not see, because a restore has replaced them.
    pub(super) replaced: Rows,
    /// The rows that must be in some copy or deleted volume.
    pub(super) recoverable: Rows,
    /// Sets of rows that were written together.
    batches: Vec<Rows>,
    /// The visible rows over time, oldest first.
    history: Vec<View>,
    /// Counts the commands that gave the volume other content.
    pub(super) generation: u32,
    /// Whether the user or a fault has given the workload a reason to wait.
    pub(super) may_wait: bool,
    /// Whether the volume was removed on its engine, and has not been in use since.
    pub(super) is_lost: bool,
    /// Whether a command that gives the volume other content may still take effect.
    pub(super) has_pending_change: bool,
}

/// The rows that a task had to see from a certain time on.
#[derive(Debug, Clone)]
struct View {
    since: Timestamp,
    rows: Rows,
}

impl Model {
    /// Records a command that lets tasks see other data. What they saw must remain recoverable.
    pub(super) fn change_content(&mut self) {
        self.visible.clear();
        self.replaced.clear();
        self.generation += 1;
        self.may_wait = true;
        // The content may have changed at any time after the last write.
        if let Some(last) = self.history.last() {
            self.history.push(View {
                since: last.since,
                rows: Rows::new(),
            });
        }
    }

    /// Records that the volume's new content is a snapshot, which a command has stated to be of `time`.
    pub(super) fn return_to(&mut self, time: Timestamp) {
        let view = self.history.iter().rfind(|view| view.since < time);
        self.visible = view.map(|view| view.rows.clone()).unwrap_or_default();
        self.forget_batches();
    }

    /// Allows tasks to see part of any batch that need not be visible. On the fake engine, a scheduled
    /// snapshot can be taken in the middle of one.
    pub(super) fn forget_batches(&mut self) {
        self.batches.retain(|batch| batch.is_subset(&self.visible));
    }

    /// Returns whether a removal of the volume must be refused.
    pub(super) fn is_protected(&self) -> bool {
        let has_owner =
            self.has_claim || matches!(self.desired, Desired::Running | Desired::Stopped);
        has_owner && !self.may_wait
    }

    pub(super) fn set_desired(&mut self, desired: Desired) {
        self.desired = desired;
        // A lost volume is remembered only while something needs it.
        if self.is_lost && !self.has_claim && matches!(desired, Desired::Absent | Desired::Unknown)
        {
            self.change_content();
        }
    }

    /// Records rows that an application has acknowledged. `is_current` is unset if the cluster has
    /// given its task up, for example because its node is cut off.
    pub(super) fn acknowledge(&mut self, rows: &Rows, is_current: bool, at: Timestamp) {
        self.recoverable.extend(rows);
        if is_current {
            self.visible.extend(rows);
            self.history.push(View {
                since: at,
                rows: self.visible.clone(),
            });
        }
        if rows.len() > 1 {
            self.batches.push(rows.clone());
        }
    }

    /// Checks what the workload's current task sees. The error has the rows that are wrong.
    pub(super) fn check_view(&self, seen: &Rows) -> Result<(), (Violation, Rows)> {
        if !self.visible.is_subset(seen) {
            return Err((Violation::StaleData, &self.visible - seen));
        }
        if !self.replaced.is_disjoint(seen) {
            return Err((Violation::FalseSuccess, &self.replaced & seen));
        }
        match self
            .batches
            .iter()
            .find(|batch| !batch.is_subset(seen) && !batch.is_disjoint(seen))
        {
            Some(batch) => Err((Violation::PartialData, batch - seen)),
            None => Ok(()),
        }
    }
}

#[test]
fn a_view_must_have_all_rows_since_the_last_change_and_whole_batches() {
    let mut model = Model::default();
    model.acknowledge(&[1, 2].into(), true, Timestamp(10));
    model.acknowledge(&[3].into(), false, Timestamp(20));
    assert_eq!(model.check_view(&[1, 2].into()), Ok(()));
    assert_eq!(
        model.check_view(&[3].into()),
        Err((Violation::StaleData, [1, 2].into()))
    );
    model.change_content();
    assert_eq!(model.check_view(&Rows::new()), Ok(()));
    assert_eq!(
        model.check_view(&[1].into()),
        Err((Violation::PartialData, [2].into()))
    );
    assert_eq!(model.recoverable, [1, 2, 3].into());
}

#[test]
fn a_snapshot_must_have_the_rows_that_were_visible_before_its_time() {
    let mut model = Model::default();
    model.acknowledge(&[1].into(), true, Timestamp(10));
    model.acknowledge(&[2].into(), true, Timestamp(20));
    model.acknowledge(&[3].into(), true, Timestamp(30));
    model.change_content();
    model.acknowledge(&[4].into(), true, Timestamp(50));
    for (time, rows) in [(5, &[][..]), (25, &[1, 2]), (40, &[]), (60, &[4])] {
        model.return_to(Timestamp(time));
        assert_eq!(Vec::from_iter(model.visible.clone()), rows, "at {time}");
    }
}
