//! Staged updates: in each step, a number of slots get the new spec, and the update then waits for
//! a user to promote it or for a delay.
//!
//! A step's size is computed from the current number of slots, so scaling changes it. Slots that
//! have the new spec are reverted only by a rollback, which has no steps.

use swarmr_spec::Timestamp;
use swarmr_spec::extension::{Step, StepUnit};
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};

use crate::reconcile::depends;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::wait::{Stage, Wait};

/// The current step of an update.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CurrentStep {
    step: Step,
    unit: StepUnit,
    number: u64,
    of: u64,
}

impl CurrentStep {
    /// Resolves the step's size for `total` slots.
    pub(crate) fn stage(&self, total: u64) -> Stage {
        Stage {
            number: self.number,
            of: self.of,
            slots: self.unit.slots(self.step.size, total),
            total,
        }
    }
}

/// Returns the step that currently limits the service's update, or `None` if the update may replace
/// the tasks of all slots.
pub(crate) fn next(reconciler: &ServiceReconciler<'_>) -> Option<CurrentStep> {
    let rollout = reconciler
        .rollout
        .as_ref()
        .filter(|it| it.is_unfinished())?;
    if rollout.state.is_rollback() || rollout.restart {
        return None;
    }
    let steps = reconciler.service.spec.update_steps();
    let step = *steps.get(usize::try_from(rollout.step).ok()?)?;
    Some(CurrentStep {
        step,
        unit: reconciler.service.spec.steps_by(),
        number: rollout.step + 1,
        // The remaining slots form an implicit last step.
        of: steps.len() as u64 + 1,
    })
}

/// Skips all steps if the update belongs to the rollback of a stack.
pub(crate) fn skip_in_stack_rollback(reconciler: &mut ServiceReconciler<'_>) {
    let is_rollback = depends::changing_release(reconciler)
        .is_some_and(|active| active.release.rollback_to.is_some());
    if is_rollback
        && let Some(current) = next(reconciler)
        && let Some(rollout) = reconciler.rollout.as_mut()
    {
        rollout.step = current.of - 1;
    }
}

/// Advances the rollout once the step's delay has passed, or holds it for `service promote` if the
/// step has no delay. The delay counts from `since`, when the step was completed. Call this only
/// after the step's tasks have run for the monitor time.
pub(crate) fn wait_after_step(
    reconciler: &mut ServiceReconciler<'_>,
    rollout: &mut Rollout,
    stage: Stage,
    since: Timestamp,
) {
    let Some(next) = next(reconciler) else {
        return;
    };
    let Some(until) = next.step.delay.map(|delay| since + delay) else {
        rollout.hold = Some(Hold::Promotion);
        rollout.message = format!(
            "update waits for promotion after {stage}: swarmr service promote {}",
            reconciler.service.name()
        );
        return reconciler.wait(Wait::Promotion { step: stage });
    };
    if until > reconciler.now {
        reconciler.wake(until);
        return reconciler.wait(Wait::Step { step: stage, until });
    }
    rollout.step += 1;
    rollout.settled_at = None;
}

/// Ends the wait for promotion because the current step has more slots to update, for example after
/// scaling.
pub(crate) fn resume(reconciler: &mut ServiceReconciler<'_>) {
    if let Some(rollout) = reconciler.rollout.as_mut()
        && rollout.hold == Some(Hold::Promotion)
        && rollout.state == RolloutState::Updating
    {
        rollout.hold = None;
        "update in progress".clone_into(&mut rollout.message);
    }
}
