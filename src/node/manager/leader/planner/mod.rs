//! Runs the planner, and hands out each plan as a series of log entries. A service that cannot be
//! planned is suspended and reported, and the others continue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use swarmr_plan::WorkQueue;
use swarmr_spec::{ServiceId, Timestamp};
use swarmr_state::{Change, State};
use tokio::time::Instant;

use super::batch;
use super::failures::Failures;

/// Number of changes that are committed before planning again. The rest of a larger plan is
/// discarded and recomputed, so that other services and new requests do not wait for all of it.
const CHANGES_PER_PLAN: usize = 20_000;
/// How long a service stays suspended, unless a user changes it.
const SUSPENSION: Duration = Duration::from_secs(30);
/// Number of consecutive plans without any effect after which their services are suspended. A few
/// are normal when writes race with the planner.
const NO_OP_PLANS_MAX: u32 = 20;

#[derive(Debug)]
pub(super) struct Planner {
    queue: WorkQueue,
    /// The rest of the current plan.
    pending: VecDeque<Change>,
    /// The services of the batch that was handed out last.
    in_flight: BTreeSet<ServiceId>,
    /// Number of plans since a change last took effect, including the current one.
    no_op_plans: u32,
    suspended: BTreeMap<ServiceId, Suspension>,
    /// Services that were resumed. Their failure is cleared once a plan completes without them
    /// being suspended again.
    resumed: BTreeMap<ServiceId, String>,
    failures: Failures,
}

#[derive(Debug)]
struct Suspension {
    until: Instant,
    /// The service's `spec_written` when it was suspended.
    spec_written: Option<u64>,
    activity: String,
}

impl Planner {
    pub(super) fn new(failures: Failures) -> Self {
        Self {
            queue: WorkQueue::new_leader(),
            pending: VecDeque::new(),
            in_flight: BTreeSet::new(),
            no_op_plans: 0,
            suspended: BTreeMap::new(),
            resumed: BTreeMap::new(),
            failures,
        }
    }

    /// Returns the changes for the next log entry, which are empty if there is nothing to do. The
    /// caller must report the outcome before it calls again.
    pub(super) fn next_batch(&mut self, state: &State, now: Timestamp) -> Vec<Change> {
        if self.pending.is_empty() {
            self.plan(state, now);
        }
        let batch = batch::take(&mut self.pending);
        let services = batch.iter().filter_map(|change| service_of(change, state));
        self.in_flight = services.collect();
        batch
    }

    /// Records that the last batch was committed, and that `taken` of its changes took effect.
    pub(super) fn committed(&mut self, state: &State, taken: u64) {
        if taken > 0 {
            self.no_op_plans = 0;
        } else if self.no_op_plans >= NO_OP_PLANS_MAX {
            self.no_op_plans = 0;
            self.refused(state, "the scheduler's changes have no effect");
        }
    }

    /// Records that the last batch can never be committed, and suspends its services.
    pub(super) fn refused(&mut self, state: &State, why: &str) {
        for service in std::mem::take(&mut self.in_flight) {
            self.suspend(state, service, why);
        }
        self.abandon_plan();
    }

    /// Discards the rest of the plan, after a batch that may not have been committed. Its services
    /// are still in the work queue, and are planned again.
    pub(super) fn abandon_plan(&mut self) {
        self.pending.clear();
        self.no_op_plans = 0;
    }

    /// Returns when `next_batch` is due if the state does not change.
    pub(super) fn wake_at(&self, now: Timestamp) -> Option<Instant> {
        let timer = self.queue.wake_at();
        let timer = timer.map(|at| Instant::now() + (at - now).to_std());
        let suspensions = self.suspended.values().map(|it| it.until);
        suspensions.chain(timer).min()
    }

    fn plan(&mut self, state: &State, now: Timestamp) {
        if self.no_op_plans == 0 {
            for activity in std::mem::take(&mut self.resumed).into_values() {
                self.failures.clear(&activity);
            }
        }
        self.resume_due(state);
        // Each panic suspends one more service, so this loop ends.
        let plan = loop {
            match catch_unwind(AssertUnwindSafe(|| self.queue.pass(state, now))) {
                Ok(plan) => break plan,
                Err(panic) => {
                    let Some(service) = self.queue.interrupted() else {
                        resume_unwind(panic);
                    };
                    self.queue = WorkQueue::new_leader();
                    self.suspend(state, service, "internal error in the scheduler");
                    for service in self.suspended.keys() {
                        self.queue.suspend(*service);
                    }
                }
            }
        };
        self.no_op_plans = if plan.changes.is_empty() {
            0
        } else {
            self.no_op_plans + 1
        };
        self.pending = plan.changes.into_iter().take(CHANGES_PER_PLAN).collect();
    }

    fn suspend(&mut self, state: &State, id: ServiceId, why: &str) {
        let service = state.service(id);
        let name = service.map_or_else(|| id.to_string(), |it| it.name().to_owned());
        tracing::error!(
            service = name,
            why,
            "cannot schedule a service; retrying later"
        );
        let activity = format!("scheduling service {name}");
        self.failures.failed(&activity, why);
        self.queue.suspend(id);
        self.resumed.remove(&id);
        let suspension = Suspension {
            until: Instant::now() + SUSPENSION,
            spec_written: service.map(|it| it.spec_written),
            activity,
        };
        self.suspended.insert(id, suspension);
    }

    fn resume_due(&mut self, state: &State) {
        let now = Instant::now();
        let is_due = |id: &ServiceId, it: &mut Suspension| {
            it.until <= now || state.service(*id).map(|it| it.spec_written) != it.spec_written
        };
        for (id, suspension) in self.suspended.extract_if(.., is_due) {
            self.queue.resume(id);
            self.resumed.insert(id, suspension.activity);
        }
    }
}

/// Returns the service that a change concerns, unless that is a task that no longer exists.
fn service_of(change: &Change, state: &State) -> Option<ServiceId> {
    match change {
        Change::CreateTask(new) | Change::ReplaceTask { new, .. } => Some(new.service),
        Change::SetRollout { service, .. }
        | Change::SetJob { service, .. }
        | Change::EndRebalance { service }
        | Change::RollBack { service, .. } => Some(*service),
        Change::Assign { task, .. }
        | Change::SetDesired { task, .. }
        | Change::SetState { task, .. }
        | Change::SetWaiting { task, .. }
        | Change::DeleteTask { task }
        | Change::BindVolumes { task }
        | Change::SetDisplaced { task, .. }
        | Change::Preempt { task, .. }
        | Change::Reinstate { task } => state.task(*task).map(|task| task.service),
    }
}

#[cfg(test)]
mod tests;
