//! The orchestrator and scheduler: a function from `State` and the time to a list of `Change`s.
//!
//! The leader loop calls [`WorkQueue::pass`] whenever the state changes or a timer expires. It
//! proposes the changes as one command, waits until that is applied, and repeats until a pass finds
//! nothing to do. Between passes, the planner keeps only its work queue and caches. All progress of
//! restarts and rollouts is in the state, so a new leader continues where the old one stopped and
//! makes the same decisions.
//!
//! `work_queue` decides when a service is reconciled, `reconcile` how, and `nodes` where its tasks
//! may run. `autoscale` scales services, `error_rate` rolls back updates that fail requests, and
//! `autopilot` chooses managers. `release` finishes the releases of stacks.
//! `protection` plans the replicas and backups of volumes. `explain` and
//! `convergence` answer clients, and `clock` detects jumps of the wall clock.

mod autopilot;
mod autoscale;
mod clock;
mod convergence;
mod error_rate;
mod explain;
mod nodes;
mod protection;
mod reconcile;
mod release;
mod searches;
mod work_queue;

pub use autopilot::{AutopilotStatus, Voters, choose_managers};
pub use autoscale::{
    Advice, Measured, Need, Restraint, RoutedTraffic, ScalingMetrics, add_routed_traffic,
    autoscale, wake,
};
pub use clock::{ClockReading, SteadyClock, correct_report_times};
pub use convergence::{assess, current_tasks};
pub use error_rate::{RequestCounts, check_error_rate, error_rate_limit};
pub use explain::drain::{DrainDryRun, dry_run_drain};
pub use explain::dry_run::{DryRun, Step, dry_run};
pub use explain::filter_failures::{FilterFailure, Verdict};
pub use explain::fixes::Fix;
pub use explain::report::{Explanation, WaitingTasks, explain};
pub use explain::suggestions::Suggestion;
pub use explain::volume_move::{check_failover, check_move};
pub use nodes::filters::eligible_nodes;
pub use protection::{ProtectionPlan, ProtectionPlanner};
pub use reconcile::rollout::probation::MAX_PROBATION;
pub use reconcile::wait::{Stage, Wait};
pub use release::{ReleaseFault, fail_release, finish_release};
pub use work_queue::{Plan, WorkQueue};

use std::ops::ControlFlow::{self, Break, Continue};

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{Mode, ServiceId, Timestamp};
use swarmr_state::{Change, State};

use self::reconcile::rollout::{deadline, drain, failure_policy, handover, rebalance, update};
use self::reconcile::scheduler::{place, sharing};
use self::reconcile::{
    enforce, gate, global, job, migration, node_loss, operation, ordered, reap, replicas, restart,
    stopped, volumes, workload,
};
use nodes::capacity::CapacityTracker;
use reconcile::reconciler::ServiceReconciler;
use reconcile::rollout::failure_policy::FailureOutcome;

/// Returns what a service's rollout or a job's next run is waiting for. The list is empty if the
/// service has neither. It is derived from the state, so any manager can compute it. The reason why
/// an individual task waits is in `Task::waiting`.
pub fn waits(state: &State, service: ServiceId, now: Timestamp) -> Vec<Wait> {
    let now = now.max(state.clock());
    reconcile(state, service, now, &mut CapacityTracker::new(state)).waits
}

/// The result of reconciling one service.
#[derive(Debug, Default)]
struct ReconcileResult {
    changes: Vec<Change>,
    /// When to reconcile again if the state does not change.
    wake_at: Option<Timestamp>,
    waits: Vec<Wait>,
}

/// Reconciles one service as if no other competed with it for capacity.
fn reconcile(
    state: &State,
    service: ServiceId,
    now: Timestamp,
    capacity: &mut CapacityTracker<'_>,
) -> ReconcileResult {
    let mut reconciler = match prepare(state, service, now, capacity) {
        Continue(reconciler) => reconciler,
        Break(result) => return result,
    };
    if sharing::is_needed(state) {
        sharing::place(std::slice::from_mut(&mut reconciler), capacity, &mut None);
    } else {
        place::place(&mut reconciler, capacity);
    }
    finish(reconciler)
}

/// Runs the steps of a reconciliation that come before placement, and breaks if they end it. Their
/// order matters, because each sees the changes of those before it.
fn prepare<'a>(
    state: &'a State,
    service: ServiceId,
    now: Timestamp,
    capacity: &mut CapacityTracker<'_>,
) -> ControlFlow<ReconcileResult, ServiceReconciler<'a>> {
    let Some(mut reconciler) = ServiceReconciler::of(state, service, now) else {
        return Break(reap::clean_up_removed_service(state, service, now));
    };
    reconciler.cleared = capacity.cleared.clone();
    if node_loss::settle_displaced(&mut reconciler) {
        return Break(reconciler.close());
    }
    if reconciler.service.stopped || state.stopping_operation(service).is_some() {
        stopped::settle(&mut reconciler);
        return Break(reconciler.close());
    }
    if reconciler.service.spec.is_orphaned() {
        workload::settle_orphans(&mut reconciler);
        volumes::evict(&mut reconciler);
        reap::prune(&mut reconciler);
        return Break(reconciler.close());
    }
    if migration::hold(&mut reconciler) {
        return Break(reconciler.close());
    }
    if deadline::begin_if_overdue(&mut reconciler) {
        // The rollout decides which slots are unsettled, so the other steps run in the next pass.
        return Break(reconciler.close());
    }
    enforce::reject_misplaced(&mut reconciler, capacity);
    if failure_policy::count_failures(&mut reconciler) == FailureOutcome::RollBack {
        // The remaining steps would act on a spec that is about to be replaced.
        return Break(reconciler.close());
    }
    if reconciler.is_workload_of(WorkloadKind::Pod) {
        workload::settle_bare_pod(&mut reconciler);
        volumes::evict(&mut reconciler);
        workload::hold_unplaced(&mut reconciler);
        return Continue(reconciler);
    }
    let slots = match &reconciler.service.spec.mode {
        Mode::Replicated(_) if ordered::is_ordered(&reconciler) => {
            Some(ordered::settle(&mut reconciler))
        }
        Mode::Replicated(_) => Some(replicas::settle(&mut reconciler)),
        Mode::Global(_) => Some(global::settle(&mut reconciler)),
        Mode::ReplicatedJob(_) | Mode::GlobalJob(_) => None,
    };
    if volumes::bind(&mut reconciler) {
        // The remaining steps depend on the new volume bindings, so they run in the next pass.
        return Break(reconciler.close());
    }
    volumes::evict(&mut reconciler);
    match slots {
        Some(slots) => {
            drain::settle(&mut reconciler, &slots);
            update::step(&mut reconciler, &slots);
            drain::step(&mut reconciler, capacity, &slots);
            rebalance::step(&mut reconciler, capacity, &slots);
            restart::repair(&mut reconciler, &slots);
            ordered::hold_back(&mut reconciler, &slots);
        }
        None => job::step(&mut reconciler, capacity),
    }
    if operation::holds_placement(&mut reconciler) {
        return Break(reconciler.close());
    }
    workload::hold_unplaced(&mut reconciler);
    Continue(reconciler)
}

/// Runs the steps of a reconciliation that come after placement.
fn finish(mut reconciler: ServiceReconciler<'_>) -> ReconcileResult {
    handover::step(&mut reconciler);
    gate::open(&mut reconciler);
    workload::hold_maturing(&mut reconciler);
    reconciler.record_waiting_reasons();
    reap::prune(&mut reconciler);
    job::prune(&mut reconciler);
    reconciler.close()
}
