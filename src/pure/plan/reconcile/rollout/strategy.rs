//! The strategies of a rollout, which decide how many outdated slots are replaced at once, and
//! whether each new task starts before or after the old one stops.

use std::cmp::Reverse;
use std::sync::Arc;

use swarmr_spec::extension::RollingExtension;
use swarmr_spec::{ServiceSpec, UpdateOrder, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::task::{Slot, TaskState};

use super::flight::{InFlightSlots, Progress};
use super::handover;
use crate::reconcile::ordered;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::wait::Wait;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// Docker's: the policy's parallelism and order.
    Parallel,
    /// A Deployment's rolling update.
    Bounded(Bounds),
    /// All old tasks stop before any new one starts.
    Recreate,
    /// One slot at a time, from the highest.
    Ordered,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The number of slots that may have a second task.
    surge: u64,
    /// The number of slots that may be unavailable.
    unavailable: u64,
    /// The number of slots that may be unavailable if there is no room for the surge.
    unavailable_without_surge: u64,
}

impl Bounds {
    fn of(limits: &RollingExtension, slots: u64) -> Self {
        let surge = limits.max_surge.map(|it| it.round_up(slots));
        let unavailable = limits.max_unavailable.map(|it| it.round_down(slots));
        let is_never_down = limits.max_unavailable.is_some_and(|it| it.round_up(1) == 0);
        let (surge, down) = match (surge.unwrap_or(0), unavailable.unwrap_or(0)) {
            (0, 0) if is_never_down => (1, 0),
            // The update could not proceed otherwise.
            (0, 0) => (0, 1),
            both => both,
        };
        Self {
            surge,
            unavailable: down,
            unavailable_without_surge: unavailable.map_or(1, |_| down),
        }
    }

    const fn total(self) -> u64 {
        self.surge.saturating_add(self.unavailable)
    }
}

impl Strategy {
    pub(crate) fn of(reconciler: &ServiceReconciler<'_>) -> Self {
        let spec = &reconciler.service.spec;
        if spec.ordered().is_some() {
            return Self::Ordered;
        }
        match limits(spec, reconciler.is_rolling_back()) {
            None => Self::Parallel,
            Some(limits) if limits.recreate => Self::Recreate,
            Some(limits) => {
                let slots = spec.replicas().unwrap_or_else(|| {
                    let slots = reconciler.slots().into_iter();
                    slots.filter(|slot| is_wanted(reconciler, *slot)).count() as u64
                });
                let bounds = Bounds::of(limits, slots);
                Self::Bounded(if spec.is_strict_single() {
                    Bounds {
                        surge: 0,
                        unavailable: bounds.unavailable.max(1),
                        ..bounds
                    }
                } else {
                    bounds
                })
            }
        }
    }

    /// Returns `policy` with the order and parallelism that this strategy implies for moves.
    pub(crate) fn adjust(self, policy: UpdatePolicy) -> UpdatePolicy {
        let (order, parallelism) = match self {
            Self::Parallel => return policy,
            Self::Bounded(bounds) if bounds.surge > 0 => {
                (UpdateOrder::StartFirst, Some(bounds.surge))
            }
            Self::Bounded(bounds) => (UpdateOrder::StopFirst, Some(bounds.unavailable)),
            Self::Recreate => (UpdateOrder::StopFirst, policy.parallelism),
            Self::Ordered => (UpdateOrder::StopFirst, Some(1)),
        };
        UpdatePolicy {
            parallelism,
            order,
            ..policy
        }
    }

    /// Returns whether the user has forbidden that an update makes any slot unavailable.
    pub(super) const fn allows_no_downtime(self) -> bool {
        matches!(self, Self::Bounded(bounds) if bounds.unavailable_without_surge == 0)
    }

    /// Returns the number of slots that a rollout may have in flight, or `None` for no limit.
    pub(super) const fn in_flight_limit(self, policy: &UpdatePolicy) -> Option<u64> {
        match self {
            Self::Parallel | Self::Ordered => policy.parallelism,
            Self::Bounded(bounds) => Some(bounds.total()),
            Self::Recreate => None,
        }
    }
}

/// Returns the settings that replace parallelism and order, if there are any. A rollback follows
/// those of updates, unless it has its own or another parallelism or order than the default.
fn limits(spec: &ServiceSpec, rolling_back: bool) -> Option<&RollingExtension> {
    let extension = spec.swarmr.as_ref()?;
    let is_set = |it: &&RollingExtension| {
        it.recreate || it.max_surge.is_some() || it.max_unavailable.is_some()
    };
    let update = extension.update.as_ref().filter(is_set);
    if !rolling_back {
        return update;
    }
    let policy = spec.rollback_policy();
    let is_default = policy.parallelism == Some(1) && policy.order == UpdateOrder::StopFirst;
    let rollback_limits = extension.rollback.as_ref().filter(is_set);
    rollback_limits.or(update.filter(|_| is_default))
}

fn is_wanted(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    reconciler.in_slot(slot).any(|task| task.is_wanted())
}

/// Returns whether a slot is unavailable, or will be once its new task is prepared.
fn is_down(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    is_wanted(reconciler, slot)
        && (!reconciler.is_slot_available(slot) || is_handed_over(reconciler, slot))
}

fn is_handed_over(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    reconciler
        .in_slot(slot)
        .any(|task| handover::is_outgoing(reconciler, task))
}

/// Returns whether `old` may be stopped before its replacement has started, because there is no
/// room for both.
pub(crate) fn may_stop_first(reconciler: &ServiceReconciler<'_>, old: &Task) -> bool {
    let Strategy::Bounded(bounds) = Strategy::of(reconciler) else {
        return true;
    };
    let down = reconciler.slots().into_iter();
    let down = down.filter(|slot| is_down(reconciler, *slot)).count() as u64;
    !reconciler.is_available(old) || down < bounds.unavailable_without_surge
}

/// Returns whether tasks of the current spec must wait until all outdated ones have stopped.
pub(crate) fn is_recreating(reconciler: &ServiceReconciler<'_>) -> bool {
    Strategy::of(reconciler) == Strategy::Recreate
        && reconciler.tasks().any(|task| {
            task.occupies_node() && !reconciler.is_clean(task) && !reconciler.is_given_up(task)
        })
}

/// Admits outdated slots to a rollout, one by one, as far as its strategy allows now.
#[derive(Debug)]
pub(super) struct Pacer {
    strategy: Strategy,
    pub(super) order: UpdateOrder,
    /// The number of unavailable slots.
    down: u64,
    /// How many of those have the new spec.
    updated_down: u64,
    /// The number of slots with a second task.
    surge: u64,
    /// A slot that counts against the limits.
    blocker: Option<Slot>,
}

impl Pacer {
    pub(super) fn new(
        reconciler: &ServiceReconciler<'_>,
        slots: &[Slot],
        order: UpdateOrder,
    ) -> Self {
        let mut pacer = Self {
            strategy: Strategy::of(reconciler),
            order,
            down: 0,
            updated_down: 0,
            surge: 0,
            blocker: None,
        };
        if matches!(pacer.strategy, Strategy::Parallel | Strategy::Recreate) {
            return pacer;
        }
        for slot in slots.iter().copied() {
            let desired_tasks = reconciler.desired_tasks(slot);
            let is_down = is_down(reconciler, slot);
            let is_doubled = desired_tasks.len() > 1 && !is_handed_over(reconciler, slot);
            let is_updated = desired_tasks.iter().any(|task| reconciler.is_clean(task));
            pacer.down += u64::from(is_down);
            pacer.updated_down += u64::from(is_down && is_updated && !is_doubled);
            pacer.surge += u64::from(is_doubled);
            if is_down || is_doubled {
                pacer.blocker.get_or_insert(slot);
            }
        }
        // An ordered service finishes scaling down first.
        for slot in reconciler.slots() {
            if ordered::is_surplus(reconciler, slot) && ordered::has_container(reconciler, slot) {
                pacer.down += 1;
                pacer.blocker = Some(slot);
            }
        }
        pacer
    }

    /// Sorts outdated tasks in the order of their replacement. Those that are not running or not
    /// ready go first, because replacing them costs no availability. In a staged update, tasks with
    /// the newest outdated spec go next, because the previous steps were trying out that spec.
    pub(super) fn sort(
        &self,
        reconciler: &ServiceReconciler<'_>,
        dirty: &mut [Arc<Task>],
        stepped: bool,
    ) {
        dirty.sort_by_key(|task| {
            let is_running = task.status.state == TaskState::Running && !reconciler.is_lost(task);
            let age = Reverse(if stepped { task.spec_version } else { 0 });
            let downwards = self.strategy == Strategy::Ordered && is_running;
            let from_the_top = Reverse(downwards.then_some(task.slot));
            (
                is_running,
                is_running && task.is_ready(),
                age,
                from_the_top,
                task.slot,
            )
        });
    }

    /// Returns the order in which `old` is replaced now, or `None` if it has to wait.
    pub(super) fn admit(
        &mut self,
        reconciler: &mut ServiceReconciler<'_>,
        old: &Task,
        flight: &mut InFlightSlots,
    ) -> Option<UpdateOrder> {
        let is_running = old.is_wanted() && old.status.state == TaskState::Running;
        let is_available = reconciler.is_available(old);
        let order = match self.strategy {
            Strategy::Parallel | Strategy::Recreate => self.order,
            Strategy::Bounded(bounds) => self.within(bounds, is_running, is_available)?,
            // Its successor could not start before its node returns.
            Strategy::Ordered if old.occupies_node() && reconciler.is_lost(old) => return None,
            // Replacing it costs nothing, and other slots may need it to become ready.
            Strategy::Ordered if !is_running => {
                flight.note(reconciler, Progress::InFlight(old.id));
                return Some(UpdateOrder::StopFirst);
            }
            Strategy::Ordered if is_available && self.down > 0 => return None,
            Strategy::Ordered => UpdateOrder::StopFirst,
        };
        if !flight.try_take_slot() {
            return None;
        }
        match order {
            UpdateOrder::StartFirst => self.surge += 1,
            UpdateOrder::StopFirst => {
                self.down += u64::from(is_available);
                self.updated_down += 1;
            }
        }
        Some(order)
    }

    /// Chooses an order that keeps the bounds. Old tasks that are unavailable do not count against
    /// their own replacement, so they never block the update that would fix them.
    fn within(&self, bounds: Bounds, is_running: bool, is_available: bool) -> Option<UpdateOrder> {
        let start_first = (self.surge < bounds.surge).then_some(UpdateOrder::StartFirst);
        let stop_first = |is_allowed: bool| is_allowed.then_some(UpdateOrder::StopFirst);
        if is_available {
            start_first.or(stop_first(self.down < bounds.unavailable))
        } else if is_running {
            stop_first(self.updated_down < bounds.unavailable).or(start_first)
        } else {
            stop_first(self.updated_down + self.surge < bounds.total())
        }
    }

    /// Returns what holds up the rollout although no slot is in flight.
    pub(super) fn wait(&self) -> Option<Wait> {
        self.blocker.map(Wait::Unavailable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surge_rounds_up_and_unavailability_rounds_down() {
        let rows = [
            (Some("25%"), Some("25%"), 10, (3, 2, 2)),
            (Some("25%"), Some("25%"), 3, (1, 0, 0)),
            (Some("2"), None, 10, (2, 0, 1)),
            (None, Some("30%"), 10, (0, 3, 3)),
            (None, Some("10%"), 3, (0, 1, 1)),
            (Some("0"), Some("10%"), 3, (0, 1, 1)),
            (None, Some("0"), 3, (1, 0, 0)),
            (None, Some("0%"), 3, (1, 0, 0)),
        ];
        for (surge, unavailable, slots, expected) in rows {
            let limits = RollingExtension {
                max_surge: surge.map(|text| text.parse().unwrap()),
                max_unavailable: unavailable.map(|text| text.parse().unwrap()),
                ..RollingExtension::default()
            };
            let bounds = Bounds::of(&limits, slots);
            let found = (
                bounds.surge,
                bounds.unavailable,
                bounds.unavailable_without_surge,
            );
            assert_eq!(found, expected, "{surge:?} {unavailable:?} of {slots}");
        }
    }
}
