//! What a user may expect of one workload, given the commands that were run and their exit codes.

use std::fmt;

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
    /// A valid command was refused in a sound cluster.
    Refused,
    /// The status is healthy although a workload does not run, or a node's fault is not reported.
    FalseHealth,
    /// The cluster neither converges nor has a reason to wait that it names.
    NotConverged,
    /// A routed service did not answer during a deployment.
    Outage,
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
    /// Counts the commands that gave the volume other content.
    pub(super) generation: u32,
    /// Whether the user or a fault has given the workload a reason to wait.
    pub(super) may_wait: bool,
    /// Whether the volume was removed on its engine, and has not been in use since.
    pub(super) is_lost: bool,
    /// Whether a command that gives the volume other content may still take effect.
    pub(super) has_pending_change: bool,
}

impl Model {
    /// Records a command that lets tasks see other data. What they saw must remain recoverable.
    pub(super) fn change_content(&mut self) {
        self.visible.clear();
        self.replaced.clear();
        self.generation += 1;
        self.may_wait = true;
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
    pub(super) fn acknowledge(&mut self, rows: &Rows, is_current: bool) {
        self.recoverable.extend(rows);
        if is_current {
            self.visible.extend(rows);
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
    model.acknowledge(&[1, 2].into(), true);
    model.acknowledge(&[3].into(), false);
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
