//! Records the requests, progress and results of drills.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use crate::State;
use crate::objects::drill::{DrillResult, DrillStep};
use crate::objects::rejected::Rejected;

impl State {
    pub(super) fn change_drill(
        &mut self,
        index: u64,
        at: Timestamp,
        stack: String,
        step: DrillStep,
    ) -> Result<(), Rejected> {
        if self.stack_services(&stack).next().is_none() {
            let problem = format!("stack {stack} has no services");
            return Err(Rejected::Conflict { problem });
        }
        let mut drill = Arc::unwrap_or_clone(self.drill(&stack).cloned().unwrap_or_default());
        match step {
            DrillStep::Request => {
                drill.stack.clone_from(&stack);
                drill.request = index;
                drill.requested_at = Some(at);
            }
            DrillStep::Begin(running) if drill.is_due() => {
                let interrupted = self.drills().find(|it| it.running.is_some()).cloned();
                if let Some(mut other) = interrupted {
                    Arc::make_mut(&mut other).running = None;
                    self.drills.insert(other.stack.clone(), other);
                }
                drill.running = Some(running);
            }
            DrillStep::Progress(running) if drill.attempt() == Some(running.attempt) => {
                drill.running = Some(running);
            }
            DrillStep::Finish { attempt, result } if drill.attempt() == Some(attempt) => {
                self.record_tested_backups(at, &result);
                // The runs that are due name the backup that retention must keep.
                self.touched.mark_all_assignments(index);
                drill.running = None;
                drill.last = Some(DrillResult {
                    ended_at: at,
                    ..result
                });
            }
            _ => return Ok(()),
        }
        self.drills.insert(stack, Arc::new(drill));
        Ok(())
    }

    fn record_tested_backups(&mut self, at: Timestamp, result: &DrillResult) {
        for tested in &result.backups {
            self.edit_protection(&tested.volume, |record| {
                if record.destination.as_ref() != Some(&tested.destination) {
                    return;
                }
                if result.error.is_none() {
                    record.backup.last_verified = Some(at);
                    record.backup.verified_snapshot = Some(tested.time);
                    for copy in record
                        .copies
                        .values_mut()
                        .filter(|it| it.last_success == Some(tested.time))
                    {
                        copy.verified_snapshot = Some(tested.time);
                    }
                } else if result.unreadable_volume.as_ref() == Some(&tested.volume) {
                    record.backup.needs_verification = true;
                }
            });
        }
    }

    /// Ends the drills of a stack whose last service was removed.
    pub(super) fn forget_drills(&mut self, stack: &str) {
        if self.drills.contains_key(stack) && self.stack_services(stack).next().is_none() {
            self.drills.remove(stack);
        }
    }
}
