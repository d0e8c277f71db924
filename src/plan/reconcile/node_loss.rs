//! The reaction to a node that is down: whether its tasks are replaced now, later or never, and which
//! of them are kept when it returns. The more a second copy of a task would cost, the longer it is kept.

use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{Displaced, Replacement, TaskState, Waiting};
use swarmr_state::objects::volume::VolumeProblem;
use swarmr_state::{Change, ClusterVersion, Node, Task};

use super::reconciler::ServiceReconciler;
use super::volumes;
use crate::nodes::filters::Needs;
use crate::reconcile::scheduler::place;

/// Whether a node failed, as opposed to having left or being emptied by a deadline.
pub(crate) fn may_return(node: &Node, now: Timestamp) -> bool {
    !node.responds() && !node.status.has_left() && node.drained_by().is_none_or(|by| by > now)
}

/// Why a task is kept although its node is down; `None` if it is not.
pub(crate) fn reason_to_keep(desk: &ServiceReconciler<'_>, task: &Task) -> Option<Waiting> {
    let node = desk.state.node(task.node?)?;
    if !may_return(node, desk.now) || !desk.is_lost(task) {
        return None;
    }
    if let Some(name) = volumes::holding(desk, task) {
        let wait = desk.state.volume_wait(&name, node.id, VolumeProblem::Down);
        return Some(Waiting::Volume(Box::new(wait)));
    }
    let setting = desk.service.spec.replace_after();
    let has_not_started = setting.is_none() && task.status.state < TaskState::Starting;
    if has_not_started || node.is_drained() || node.was_shut_down() {
        return None;
    }
    let replacement = match setting.unwrap_or_else(|| default_setting(desk, task)) {
        ReplaceAfter::Never => Replacement::Never,
        ReplaceAfter::Silence(_) if !has_other_node(desk, task) => Replacement::WhenPossible,
        ReplaceAfter::Silence(silence) => {
            let at = node.silent_since() + silence;
            Replacement::At(Some(at).filter(|at| silence > Nanos::ZERO && *at > desk.now)?)
        }
    };
    Some(Waiting::NodeDown(replacement))
}

/// Whether `--replace-after never` forbids a second copy of a task whose node has failed. An update then
/// waits for that node too.
pub(crate) fn forbids_duplicate(desk: &ServiceReconciler<'_>, task: &Task) -> bool {
    desk.service.spec.replace_after() == Some(ReplaceAfter::Never)
        && task
            .node
            .and_then(|node| desk.state.node(node))
            .is_some_and(|node| may_return(node, desk.now) && !node.is_drained())
}

fn default_setting(desk: &ServiceReconciler<'_>, task: &Task) -> ReplaceAfter {
    let has_local_data = || volumes::of(desk, task).iter().any(|used| used.is_local());
    ReplaceAfter::Silence(if desk.service.spec.is_single() || has_local_data() {
        ReplaceAfter::CAUTIOUS
    } else {
        Nanos::ZERO
    })
}

/// Whether a replacement could be placed. Affinity rules are left out, because the task itself still
/// counts for them. If they leave the replacement without a node, the task is reinstated on return.
fn has_other_node(desk: &ServiceReconciler<'_>, task: &Task) -> bool {
    let needs = Needs::of(desk.state, desk.placing_spec_of(task));
    let own = (needs.max_replicas > 0).then(|| place::own_by_node(desk));
    desk.state.nodes().any(|node| {
        let own = own.as_ref().and_then(|own| own.get(&node.id)).copied();
        let usage = desk.state.usage(node.id);
        needs.reject(node, usage, own.unwrap_or(0)).is_none()
    })
}

/// Records why a task is kept, and schedules the time at which that ends.
pub(crate) fn keep(desk: &mut ServiceReconciler<'_>, task: &Task, reason: Waiting) {
    if let Waiting::NodeDown(Replacement::At(at)) = reason {
        desk.wake(at);
    }
    let node = task.node.and_then(|node| desk.state.node(node));
    if let Some(deadline) = node.and_then(|node| node.drained_by()) {
        desk.wake(deadline);
    }
    // Managers of earlier levels cannot decode these reasons.
    if desk.state.level() >= ClusterVersion::THIRD {
        desk.hold(task.id, reason);
    }
}

/// Marks a task that was just stopped, if the reason is that its node is down.
pub(crate) fn displace(desk: &mut ServiceReconciler<'_>, task: &Task) {
    let node = task.node.and_then(|node| desk.state.node(node));
    let Some(node) = node.filter(|node| node.is_down() && !node.status.has_left()) else {
        return;
    };
    if desk.state.level() < ClusterVersion::THIRD {
        return;
    }
    let is_revocable = task.status.state == TaskState::Running
        && may_return(node, desk.now)
        && task.slot.node().is_none()
        && !desk.is_strict(task);
    desk.note(Change::SetDisplaced {
        task: task.id,
        displaced: if is_revocable {
            Displaced::Revocable
        } else {
            Displaced::Final
        },
    });
}

/// Reinstates displaced tasks whose nodes returned before their replacements ran, and gives up those
/// that were overtaken. Returns whether any is reinstated; the service is then reconciled again.
pub(crate) fn settle_displaced(desk: &mut ServiceReconciler<'_>) -> bool {
    let displaced = desk.tasks().filter(|task| task.may_be_reinstated());
    let mut reinstates = false;
    for task in displaced.cloned().collect::<Vec<_>>() {
        let node = task.node.and_then(|node| desk.state.node(node));
        match node.filter(|node| !node.is_drained() && is_still_useful(desk, &task, node)) {
            None => desk.note(Change::SetDisplaced {
                task: task.id,
                displaced: Displaced::Final,
            }),
            Some(node) if node.status.state == NodeState::Ready => {
                desk.note(Change::Reinstate { task: task.id });
                reinstates = true;
            }
            Some(_) => {}
        }
    }
    reinstates
}

fn is_still_useful(desk: &ServiceReconciler<'_>, task: &Task, node: &Node) -> bool {
    let mut successors = desk.in_slot(task.slot).filter(|other| {
        other.id != task.id && (other.is_wanted() || other.meta.created_at > task.meta.created_at)
    });
    let is_overtaken = successors.any(|other| {
        other.running_since.is_some()
            || other.status.state == TaskState::Complete
            || (other.spec_version != task.spec_version && !desk.is_clean(task))
    });
    let is_live = |run| desk.job.as_ref().is_some_and(|job| job.is_live(run));
    !is_overtaken
        && !desk.service.stopped
        && task.slot.run().is_none_or(is_live)
        && desk.state.volumes_allow(&volumes::of(desk, task), node.id)
}
