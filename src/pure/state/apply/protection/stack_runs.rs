//! The stages of a stack's backup run. Below format level 6 no run has one, so nothing here has an effect.

use swarmr_spec::Timestamp;

use crate::State;
use crate::objects::protection::{
    BackupOutcome, BackupRun, BackupSnapshot, CaptureStage, StackRun, StackVolumes,
};

impl State {
    pub(super) fn share_snapshot(&mut self, index: u64, shared: &StackVolumes) {
        for name in &shared.volumes {
            self.edit_protection(name, |record| {
                if record.backup.run.is_some_and(|run| run.id == index) {
                    record.backup.stack_run = Some(StackRun {
                        stack: shared.stack.clone(),
                        stage: CaptureStage::Pending,
                        is_repeat: false,
                    });
                }
            });
        }
    }

    pub(super) fn record_capture(
        &mut self,
        index: u64,
        stack: &str,
        run: u64,
        snapshot: Option<&BackupSnapshot>,
        problem: &str,
    ) {
        let pending = self.pending_captures().remove(&(stack.to_owned(), run));
        for name in pending.unwrap_or_default() {
            let stage = match snapshot.filter(|it| it.volumes.contains(&name)) {
                Some(snapshot) => CaptureStage::Captured(snapshot.clone()),
                None => CaptureStage::Alone {
                    reason: problem.to_owned(),
                },
            };
            self.edit_protection(&name, |record| {
                if let Some(shared) = &mut record.backup.stack_run {
                    shared.stage = stage;
                }
            });
            self.mark_source_assignment(index, &name);
        }
    }

    /// Returns a volume's part in a stack's run, if that is the run which is due.
    fn due_stack_run(&self, name: &str, run: u64) -> Option<(BackupRun, &StackRun)> {
        let status = &self.protection(name)?.backup;
        let due = status.run.filter(|it| it.id == run)?;
        Some((due, status.stack_run.as_ref()?))
    }

    /// Starts the run again for all volumes of a snapshot, if a node has had to upload another one. Returns
    /// whether it did.
    pub(super) fn repeat_lost_snapshot(
        &mut self,
        index: u64,
        name: &str,
        run: u64,
        outcome: &BackupOutcome,
    ) -> bool {
        let Some((due, shared)) = self.due_stack_run(name, run) else {
            return false;
        };
        let shared = shared.clone();
        let is_lost = |it: &&BackupSnapshot| stored_time(outcome).is_some_and(|at| at != it.time);
        let Some(snapshot) = shared.snapshot().filter(is_lost) else {
            return false;
        };
        if shared.is_repeat {
            return false;
        }
        for member in &snapshot.volumes {
            self.edit_protection(member, |record| {
                // The others have a later run.
                if record.backup.stack_run.as_ref() == Some(&shared) {
                    let verify = record.backup.run.is_some_and(|it| it.verify);
                    record.backup.run = Some(BackupRun {
                        id: index,
                        verify,
                        ..due
                    });
                    record.backup.stack_run = Some(StackRun {
                        stack: shared.stack.clone(),
                        stage: CaptureStage::Pending,
                        is_repeat: true,
                    });
                }
            });
            self.mark_source_assignment(index, member);
        }
        true
    }

    pub(super) fn warn_of_other_instant(&self, name: &str, run: u64, outcome: &mut BackupOutcome) {
        let Some((_, shared)) = self.due_stack_run(name, run) else {
            return;
        };
        let BackupOutcome::Succeeded {
            snapshot_at,
            warning,
            ..
        } = outcome
        else {
            return;
        };
        let reason = match &shared.stage {
            CaptureStage::Captured(snapshot) if snapshot.time == *snapshot_at => return,
            CaptureStage::Alone { reason } => reason.as_str(),
            CaptureStage::Captured(_) | CaptureStage::Pending => {
                "its node did not have that snapshot"
            }
        };
        let text = format!(
            "it is not part of a snapshot of stack {}: {reason}",
            shared.stack
        );
        *warning = Some(match warning.take() {
            Some(other) => format!("{other}; {text}"),
            None => text,
        });
    }

    /// Protects a snapshot from retention once the last of its volumes is stored.
    pub(super) fn record_complete_snapshot(&mut self, index: u64, name: &str) {
        let record = self.protection(name);
        let snapshot = record.and_then(|it| it.backup.stack_run.as_ref()?.snapshot());
        let Some(snapshot) = snapshot.filter(|it| !it.is_partial).cloned() else {
            return;
        };
        let is_stored = |member: &String| {
            let record = self.protection(member);
            record.is_some_and(|it| it.backup.last_success == Some(snapshot.time))
        };
        if snapshot.volumes.iter().all(is_stored) {
            for member in &snapshot.volumes {
                self.edit_protection(member, |record| {
                    record.backup.stack_snapshot_at = Some(snapshot.time);
                });
                self.mark_source_assignment(index, member);
            }
        }
    }
}

const fn stored_time(outcome: &BackupOutcome) -> Option<Timestamp> {
    match outcome {
        BackupOutcome::Succeeded { snapshot_at, .. } => Some(*snapshot_at),
        BackupOutcome::Failed { .. } => None,
    }
}
