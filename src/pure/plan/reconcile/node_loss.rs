//! Handles the tasks of a node or an engine that is down: decides whether they are replaced now, later or never,
//! and which of them are kept when the node returns. The more harm a second copy of a task could
//! do, the longer its replacement is delayed.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::{Mode, Nanos, Timestamp};
use swarmr_state::objects::fence::ENGINE_RESTARTS_WITHIN;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{Displaced, Replacement, Slot, TaskState, Waiting};
use swarmr_state::objects::volume::VolumeProblem;
use swarmr_state::{Change, Node, Task};

use super::reconciler::ServiceReconciler;
use super::{ordered, volumes};
use crate::nodes::filters::Requirements;
use crate::reconcile::scheduler::place;

fn has_failed(node: &Node) -> bool {
    !node.responds() || node.is_engine_down()
}

/// Returns whether a node or its engine is unresponsive but may come back to its tasks: the node has
/// not left the cluster, and no drain deadline has passed.
pub(crate) fn may_return(node: &Node, now: Timestamp) -> bool {
    has_failed(node) && !node.status.has_left() && node.drained_by().is_none_or(|by| by > now)
}

/// Returns the wait of a task that stays with a node whose engine may only be restarting.
pub(crate) fn engine_restart(node: &Node, now: Timestamp) -> Option<Waiting> {
    let until = node.engine_down_since? + ENGINE_RESTARTS_WITHIN;
    let waits = until > now && node.responds() && !node.is_drained();
    waits.then_some(Waiting::NodeDown(Replacement::At(until)))
}

/// Returns why a task is not replaced although its node is down, or `None` if there is no reason to
/// keep it.
pub(crate) fn reason_to_keep(reconciler: &ServiceReconciler<'_>, task: &Task) -> Option<Waiting> {
    let node = reconciler.state.node(task.node?)?;
    if !may_return(node, reconciler.now) || !reconciler.is_lost(task) {
        return None;
    }
    if let Some(name) = volumes::pinning_volume(reconciler, task) {
        let wait = reconciler
            .state
            .volume_wait(&name, node.id, VolumeProblem::Down);
        return Some(Waiting::Volume(Box::new(wait)));
    }
    let replacement = delayed_replacement(reconciler, task, node);
    let waiting = replacement.map(Waiting::NodeDown);
    waiting.or_else(|| engine_restart(node, reconciler.now))
}

/// Applies `--replace-after` and its defaults. Returns `None` if they allow a replacement now.
fn delayed_replacement(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    node: &Node,
) -> Option<Replacement> {
    let setting = replace_after(reconciler);
    let has_not_started = setting.is_none() && task.status.state < TaskState::Starting;
    if has_not_started || node.is_drained() || node.was_shut_down() {
        return None;
    }
    let replacement = match setting.unwrap_or_else(|| default_setting(reconciler, task)) {
        ReplaceAfter::Never if reconciler.service.spec.replace_after().is_none() => {
            Replacement::Ordered
        }
        ReplaceAfter::Never => Replacement::Never,
        ReplaceAfter::Silence(_) if !has_other_node(reconciler, task) => Replacement::WhenPossible,
        ReplaceAfter::Silence(silence) => {
            let at = node.silent_since() + silence;
            Replacement::At(Some(at).filter(|at| silence > Nanos::ZERO && *at > reconciler.now)?)
        }
    };
    Some(replacement)
}

/// Returns the service's `--replace-after` setting, which is `never` by default if it is ordered.
fn replace_after(reconciler: &ServiceReconciler<'_>) -> Option<ReplaceAfter> {
    let default = ordered::is_ordered(reconciler).then_some(ReplaceAfter::Never);
    reconciler.service.spec.replace_after().or(default)
}

/// Returns when an ordered service's `--replace-after` allows a second copy of a task whose node is
/// silent, if that is in the future.
pub(crate) fn duplicate_allowed_at(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
) -> Option<Timestamp> {
    let setting = replace_after(reconciler).filter(|_| ordered::is_ordered(reconciler));
    let ReplaceAfter::Silence(silence) = setting? else {
        return None;
    };
    let node = reconciler
        .state
        .node(task.node?)
        .filter(|node| has_failed(node))?;
    Some(node.silent_since() + silence).filter(|at| *at > reconciler.now)
}

/// Returns whether `--replace-after` forbids a second copy of a task whose node has failed. In that
/// case, an update also waits for the node to return.
pub(crate) fn forbids_duplicate(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    (replace_after(reconciler) == Some(ReplaceAfter::Never)
        || duplicate_allowed_at(reconciler, task).is_some())
        && task
            .node
            .and_then(|node| reconciler.state.node(node))
            .is_some_and(|node| may_return(node, reconciler.now) && !node.is_drained())
}

fn default_setting(reconciler: &ServiceReconciler<'_>, task: &Task) -> ReplaceAfter {
    let has_local_data = || {
        volumes::of(reconciler, task)
            .iter()
            .any(|used| used.is_local())
    };
    ReplaceAfter::Silence(if reconciler.service.spec.is_single() || has_local_data() {
        ReplaceAfter::CAUTIOUS
    } else {
        Nanos::ZERO
    })
}

/// Returns whether a replacement could be placed on some node. Affinity rules are ignored, because
/// they would still count the task that is to be replaced. If those rules leave the replacement
/// without a node, the task is reinstated when its own node returns.
fn has_other_node(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let requirements = Requirements::of(reconciler.state, reconciler.placing_spec_of(task));
    let own = (requirements.max_replicas > 0).then(|| place::own_by_node(reconciler));
    reconciler.state.nodes().any(|node| {
        let own = own.as_ref().and_then(|own| own.get(&node.id)).copied();
        let usage = reconciler.state.usage(node.id);
        requirements.reject(node, usage, own.unwrap_or(0)).is_none()
    })
}

/// Records why a task on a failed node is kept, and requests a reconciliation for the time at which
/// that reason expires.
pub(crate) fn keep(reconciler: &mut ServiceReconciler<'_>, task: &Task, reason: Waiting) {
    if let Waiting::NodeDown(Replacement::At(at)) = reason {
        reconciler.wake(at);
    }
    let node = task.node.and_then(|node| reconciler.state.node(node));
    if let Some(deadline) = node.and_then(|node| node.drained_by()) {
        reconciler.wake(deadline);
    }
    reconciler.hold(task.id, reason);
}

/// Marks a task that was just stopped as displaced, if it was stopped because its node is down. The
/// mark records whether the task may be reinstated when the node returns.
pub(crate) fn displace(reconciler: &mut ServiceReconciler<'_>, task: &Task) {
    let node = task.node.and_then(|node| reconciler.state.node(node));
    let Some(node) = node.filter(|node| node.is_down() && !node.status.has_left()) else {
        return;
    };
    let is_revocable = task.status.state == TaskState::Running
        && may_return(node, reconciler.now)
        && task.slot.node().is_none()
        && !reconciler.is_strict(task);
    reconciler.note(Change::SetDisplaced {
        task: task.id,
        displaced: if is_revocable {
            Displaced::Revocable
        } else {
            Displaced::Final
        },
    });
}

/// Reinstates displaced tasks whose nodes returned before their replacements ran, and makes the
/// displacement final for tasks that are no longer needed. Returns whether any task is reinstated;
/// the service is then reconciled again.
pub(crate) fn settle_displaced(reconciler: &mut ServiceReconciler<'_>) -> bool {
    let displaced = reconciler.tasks().filter(|task| task.may_be_reinstated());
    let mut reinstates = false;
    let mut live_slots = None;
    for task in displaced.cloned().collect::<Vec<_>>() {
        let node = task.node.and_then(|node| reconciler.state.node(node));
        let node = node.filter(|node| {
            !node.is_drained()
                && is_still_useful(reconciler, &task, node)
                && (node.status.state != NodeState::Ready
                    || try_claim_job_slot(reconciler, &task, &mut live_slots))
        });
        match node {
            None => reconciler.note(Change::SetDisplaced {
                task: task.id,
                displaced: Displaced::Final,
            }),
            Some(node) if node.status.state == NodeState::Ready => {
                reconciler.note(Change::Reinstate { task: task.id });
                reinstates = true;
            }
            Some(_) => {}
        }
    }
    reinstates
}

/// Counts a job's task among the live slots of its run, unless that would run too many at once. If
/// the restart policy gave up on its slot, another slot has taken its turn.
fn try_claim_job_slot(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    live_slots: &mut Option<BTreeMap<Option<u64>, BTreeSet<Slot>>>,
) -> bool {
    let Mode::ReplicatedJob(job) = &reconciler.service.spec.mode else {
        return true;
    };
    let by_run = live_slots.get_or_insert_with(|| {
        let mut by_run: BTreeMap<_, BTreeSet<Slot>> = BTreeMap::new();
        for live in reconciler.tasks() {
            if live.is_wanted() && live.status.state != TaskState::Complete {
                by_run.entry(live.slot.run()).or_default().insert(live.slot);
            }
        }
        by_run
    });
    let live = by_run.entry(task.slot.run()).or_default();
    live.contains(&task.slot)
        || ((live.len() as u64) < job.max_concurrent() && live.insert(task.slot))
}

fn is_still_useful(reconciler: &ServiceReconciler<'_>, task: &Task, node: &Node) -> bool {
    let mut successors = reconciler.in_slot(task.slot).filter(|other| {
        other.id != task.id && (other.is_wanted() || other.meta.created_at > task.meta.created_at)
    });
    let is_superseded = successors.any(|other| {
        other.running_since.is_some()
            || other.status.state == TaskState::Complete
            || (other.spec_version != task.spec_version && !reconciler.is_clean(task))
    });
    let is_live = |run| reconciler.job.as_ref().is_some_and(|job| job.is_live(run));
    !is_superseded
        && !reconciler.service.stopped
        && task.slot.run().is_none_or(is_live)
        && reconciler
            .state
            .volumes_allow(&volumes::of(reconciler, task), node.id)
}
