//! The planner's work queue. A pass reconciles only the services that changed since the last pass
//! or whose timer has expired, so its cost is proportional to the changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Excluded, Unbounded};
use std::ops::ControlFlow::{Break, Continue};

use swarmr_spec::{ServiceId, Timestamp};
use swarmr_state::{Change, State};

use crate::nodes::candidate_cache::CandidateCache;
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::scheduler::{place, sharing};
use crate::{ReconcileResult, finish, prepare, reconcile};

/// Number of changes after which a pass defers the remaining services to the next one. A single
/// service may exceed it, so the leader splits a plan into log entries itself.
const CHANGES_PER_PASS: usize = 10_000;

/// The services that the next pass must reconcile. There is one queue per leadership term. It can
/// be discarded at any time, because a new queue merely reconciles more services than necessary.
///
/// A leader first applies everything that was in the log when it was elected. It then calls `pass`
/// in a loop. If there are changes, it proposes them and waits until they are applied. Otherwise it
/// waits for a state change or for `wake_at`. Only one plan may be in flight, because a second one
/// from the same state would repeat the same decisions.
#[derive(Debug, Clone, Default)]
pub struct WorkQueue {
    /// Changes up to this log index have been reconciled.
    seen: u64,
    /// The version of the cluster object at the last pass. A change of the cluster's settings
    /// affects every service.
    cluster_version: u64,
    /// Services to reconcile when their timer expires.
    timers: BTreeMap<ServiceId, Timestamp>,
    /// The entries of `timers`, ordered by time.
    timer_order: BTreeSet<(Timestamp, ServiceId)>,
    /// Services that the next pass must reconcile in any case, because their proposed changes may
    /// be lost or because the last pass reached `CHANGES_PER_PASS` before it got to them.
    unsettled: BTreeSet<ServiceId>,
    /// Whether tasks were placed or stopped since the last pass that produced no changes. If so,
    /// the reason why other tasks wait for a node may have changed.
    placed: bool,
    /// Up to this log index, the consequences of node changes have been committed for all services
    /// except those in `unreconciled`.
    settled: Option<u64>,
    /// Services that this leader has not reconciled yet. A service stays here while its
    /// reconciliations evict tasks from ineligible nodes, because those evictions may not be
    /// committed.
    unreconciled: BTreeSet<ServiceId>,
    /// Cached node rankings, which make the cost of placement proportional to the changes on nodes.
    rankings: CandidateCache,
    /// The service that filled the last pass. The next one reconciles it last, so that it cannot
    /// starve the others.
    filled_by: Option<ServiceId>,
    /// Services that passes skip.
    suspended: BTreeSet<ServiceId>,
    /// The service that is being reconciled. It remains set if that panics.
    in_progress: Option<ServiceId>,
}

/// The result of one pass.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Plan {
    /// Must be applied in this order. They may be split into several commands at any point.
    pub changes: Vec<Change>,
    /// When to call again if the state does not change. If there are changes, call again as soon as
    /// they are applied.
    pub wake_at: Option<Timestamp>,
}

impl WorkQueue {
    /// Creates the queue of a newly elected leader, whose first pass reconciles every service.
    pub fn new_leader() -> Self {
        Self::default()
    }

    /// Computes the changes to make to `state`.
    ///
    /// `now` is the cluster time. If the state's clock is ahead, the pass uses that instead.
    pub fn pass(&mut self, state: &State, now: Timestamp) -> Plan {
        let Some(cluster) = state.cluster() else {
            return Plan::default();
        };
        let now = now.max(state.clock());
        let mut due = self.due(state, now, cluster.meta.version);
        if self.placed {
            // For other services, a placement usually just reduces the free capacity. But a service
            // with affinity rules may be waiting for exactly that placement.
            due.extend(state.services_waiting_for_neighbours());
        }
        let settled = *self.settled.get_or_insert_with(|| {
            self.unreconciled.clone_from(&due);
            state.index()
        });
        let changed = state.touched().nodes_since(settled);
        let changed = changed.map(Iterator::collect);
        let mut capacity =
            CapacityTracker::with(state, std::mem::take(&mut self.rankings), changed);
        let mut changes = self.reconcile_due(&mut due, state, now, &mut capacity);
        if changes.is_empty() && std::mem::take(&mut self.placed) {
            due.extend(state.services_waiting_for_nodes());
            due.extend(state.services_leaving_nodes());
            changes = self.reconcile_due(&mut due, state, now, &mut capacity);
        }
        self.rankings = capacity.into_rankings();
        // Advance `settled` only after a pass without changes. A plan may be lost, and it can be
        // recomputed only while the node changes that caused it are still newer than `settled`.
        if due.is_empty() && changes.is_empty() {
            self.settled = Some(state.index());
        }
        self.unsettled.extend(due);
        self.seen = state.index();
        self.cluster_version = cluster.meta.version;
        Plan {
            changes,
            wake_at: self.wake_at(),
        }
    }

    /// Returns when the next pass is due if the state does not change.
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.timer_order.first().map(|(at, _)| *at)
    }

    /// Excludes a service from passes, so that its failure does not hold up the others.
    pub fn suspend(&mut self, service: ServiceId) {
        self.suspended.insert(service);
        self.set_timer(service, None);
    }

    /// Ends a suspension. The next pass reconciles the service in full.
    pub fn resume(&mut self, service: ServiceId) {
        self.suspended.remove(&service);
        self.unreconciled.insert(service);
        self.unsettled.insert(service);
    }

    /// Returns the service whose reconciliation panicked in the last pass. The queue must be
    /// replaced after a panic.
    pub const fn interrupted(&self) -> Option<ServiceId> {
        self.in_progress
    }

    /// Reconciles services until the limit of changes is reached, and leaves the rest in `due`.
    fn reconcile_due(
        &mut self,
        due: &mut BTreeSet<ServiceId>,
        state: &State,
        now: Timestamp,
        capacity: &mut CapacityTracker<'_>,
    ) -> Vec<Change> {
        let mut changes = Vec::new();
        if sharing::is_needed(state) {
            self.reconcile_together(due, state, now, capacity, &mut changes);
        } else {
            let start = self.filled_by.take().map_or(Unbounded, Excluded);
            while let Some(service) = self.begin_next(due, start, state, capacity) {
                let result = reconcile(state, service, now, capacity);
                self.record(service, result, &mut changes);
                if changes.len() >= CHANGES_PER_PASS {
                    self.filled_by = Some(service);
                    break;
                }
            }
        }
        self.in_progress = None;
        let affects_placement = |change: &Change| {
            let stops = matches!(
                change,
                Change::SetDesired { .. } | Change::ReplaceTask { .. } | Change::Preempt { .. }
            );
            stops || change.placed_on().is_some()
        };
        self.placed |= changes.iter().any(affects_placement);
        changes
    }

    /// Reconciles services that compete for capacity: all are prepared first, and their tasks are
    /// then placed in the order of priorities and fair shares.
    fn reconcile_together(
        &mut self,
        due: &mut BTreeSet<ServiceId>,
        state: &State,
        now: Timestamp,
        capacity: &mut CapacityTracker<'_>,
        changes: &mut Vec<Change>,
    ) {
        let mut contenders = Vec::new();
        let mut begun = BTreeSet::new();
        let mut deferred = 0;
        let start = self.filled_by.take().map_or(Unbounded, Excluded);
        while let Some(service) = self.begin_next(due, start, state, capacity) {
            begun.insert(service);
            if let Some(contender) = self.prepare(service, state, now, capacity, changes) {
                deferred += contender.changes().len();
                contenders.push(contender);
            }
            if changes.len() + deferred >= CHANGES_PER_PASS {
                self.filled_by = Some(service);
                break;
            }
        }
        // Whatever frees capacity makes the waiting services due, so new tasks alone cannot help them.
        let only_adds_tasks = matches!(&contenders[..], [only] if only.changes().iter().all(creates_task))
            && changes.is_empty()
            && due.is_empty()
            && !self.placed
            && state.services_waiting_for_neighbours().next().is_none();
        // Otherwise they compete too. Besides, any change may have made a preemption possible, for
        // example by restoring a disruption budget.
        let is_contested = !contenders.is_empty() && !only_adds_tasks;
        if is_contested || (state.has_priorities() && !begun.is_empty()) {
            let waiting = state.services_waiting_for_nodes();
            let mut waiting = waiting.filter(|it| !begun.contains(it)).collect();
            while let Some(service) = self.begin_next(&mut waiting, Unbounded, state, capacity) {
                due.remove(&service);
                contenders.extend(self.prepare(service, state, now, capacity, changes));
            }
        }
        contenders.sort_by_key(|it| it.service.id);
        sharing::place(&mut contenders, capacity, &mut self.in_progress);
        for contender in contenders {
            let service = contender.service.id;
            self.in_progress = Some(service);
            self.record(service, finish(contender), changes);
        }
    }

    /// Reconciles a service up to placement. Returns its reconciler if it has tasks to place, and
    /// otherwise finishes it.
    fn prepare<'a>(
        &mut self,
        service: ServiceId,
        state: &'a State,
        now: Timestamp,
        capacity: &mut CapacityTracker<'_>,
        changes: &mut Vec<Change>,
    ) -> Option<ServiceReconciler<'a>> {
        let result = match prepare(state, service, now, capacity) {
            Continue(reconciler) if place::pending(&reconciler).is_empty() => finish(reconciler),
            Continue(reconciler) => return Some(reconciler),
            Break(result) => result,
        };
        capacity.note_stops(&result.changes);
        self.record(service, result, changes);
        None
    }

    /// Takes the next service from `due`, the first after `start` if there is one, and begins its
    /// reconciliation.
    fn begin_next(
        &mut self,
        due: &mut BTreeSet<ServiceId>,
        start: Bound<ServiceId>,
        state: &State,
        capacity: &mut CapacityTracker<'_>,
    ) -> Option<ServiceId> {
        loop {
            let service = *due.range((start, Unbounded)).next().or(due.first())?;
            due.remove(&service);
            if !self.suspended.contains(&service) {
                self.in_progress = Some(service);
                let changed_at = state.service(service).map(|service| service.meta.version);
                let changed = changed_at.is_none_or(|at| at > self.settled.unwrap_or(0));
                capacity.begin_service(self.unreconciled.contains(&service) || changed);
                return Some(service);
            }
        }
    }

    fn record(&mut self, service: ServiceId, result: ReconcileResult, changes: &mut Vec<Change>) {
        // A taint evicts a task by replacing it.
        let evicts = |it: &Change| it.rejects() || matches!(it, Change::ReplaceTask { .. });
        if !result.changes.iter().any(evicts) {
            self.unreconciled.remove(&service);
        }
        if !result.changes.is_empty() {
            self.unsettled.insert(service);
        }
        self.set_timer(service, result.wake_at);
        changes.extend(result.changes);
    }

    fn due(&mut self, state: &State, now: Timestamp, cluster_version: u64) -> BTreeSet<ServiceId> {
        let seen = if cluster_version == self.cluster_version {
            self.seen
        } else {
            0
        };
        let mut due = std::mem::take(&mut self.unsettled);
        let mut stacks = BTreeSet::new();
        let mut migrating = BTreeSet::new();
        for id in state.touched().services_since(seen) {
            due.insert(id);
            if let Some(service) = state.service(id) {
                stacks.extend(service.spec.stack());
                // Its dependents may be waiting for this change.
                due.extend(state.dependents_of(service.name()));
                migrating.extend(service.spec.stack().filter(|_| state.is_migration(service)));
            }
        }
        // A migration is also awaited indirectly.
        for stack in migrating {
            due.extend(state.stack_services(stack).map(|member| member.id));
        }
        // A release's migration also waits for the updates of indirect dependencies.
        for active in stacks.into_iter().filter_map(|it| state.active_release(it)) {
            let changed = active.progress.changed.iter();
            let changed = changed.filter_map(|id| state.service(*id));
            due.extend(changed.filter(|it| state.is_migration(it)).map(|it| it.id));
        }
        if state.documents_written("serviceaccounts") > seen {
            // Their unplaced tasks may be waiting for the account.
            due.extend(state.services_waiting_for_nodes());
        }
        let expired = self.timer_order.iter().take_while(|(at, _)| *at <= now);
        due.extend(expired.map(|(_, service)| *service));
        due
    }

    fn set_timer(&mut self, service: ServiceId, at: Option<Timestamp>) {
        if let Some(old) = self.timers.remove(&service) {
            self.timer_order.remove(&(old, service));
        }
        if let Some(at) = at {
            self.timers.insert(service, at);
            self.timer_order.insert((at, service));
        }
    }
}

const fn creates_task(change: &Change) -> bool {
    matches!(change, Change::CreateTask(_))
}
