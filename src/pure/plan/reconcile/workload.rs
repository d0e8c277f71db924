//! The rules that apply only to the services of Kubernetes workloads: claims, the minimum ready time,
//! updates on deletion, and bare and orphaned pods. `job::limits` has those of Jobs.

use std::sync::Arc;

use swarmr_spec::extension::dependency::Condition;
use swarmr_spec::kubernetes::{Workload, WorkloadKind};
use swarmr_spec::semantics::Semantics;
use swarmr_spec::{Availability, ServiceSpec, Timestamp};
use swarmr_state::Task;
use swarmr_state::objects::dependency::{DependencyState, Unmet};
use swarmr_state::objects::task::{DesiredState, Gate, Slot, Waiting};

use super::reconciler::ServiceReconciler;
use super::{restart, volumes};

impl<'a> ServiceReconciler<'a> {
    pub(crate) fn workload(&self) -> Option<&'a Workload> {
        self.service.spec.workload()
    }

    pub(crate) fn semantics(&self) -> &'static Semantics {
        self.service.spec.semantics()
    }

    pub(crate) fn is_workload_of(&self, kind: WorkloadKind) -> bool {
        self.service.spec.is_workload_of(kind)
    }

    /// Returns when a task that is ready begins to count as available, if that is in the future.
    pub(crate) fn matures_at(&self, task: &Task) -> Option<Timestamp> {
        let at = task.status.applied_at + self.workload()?.min_ready;
        (at > self.now && task.is_serving()).then_some(at)
    }
}

/// Returns the wait of a task whose service account does not exist. That of a bare pod was checked
/// when the pod was created.
fn missing_account(reconciler: &ServiceReconciler<'_>, task: &Task) -> Option<Waiting> {
    let state = reconciler.state;
    let account = reconciler
        .spec_of(task)
        .workload()?
        .service_account
        .as_str();
    let namespace = state.namespace_of(&reconciler.service.spec.name);
    let is_missing = !matches!(account, "" | "default")
        && !reconciler.is_workload_of(WorkloadKind::Pod)
        && state.account_uid(namespace, account).is_none();
    is_missing.then(|| {
        // Older managers can read this reason too, and show it as "service account NAME".
        Waiting::Dependency(Box::new(Unmet {
            service: format!("account {account}"),
            condition: Condition::Started,
            standing: DependencyState::Missing,
        }))
    })
}

/// Keeps tasks from being placed while a claim or their service account is missing, or while the pod
/// of the same name of a removed StatefulSet may still write to their volumes.
pub(crate) fn hold_unplaced(reconciler: &mut ServiceReconciler<'_>) {
    if !reconciler.service.spec.is_workload() {
        return;
    }
    let state = reconciler.state;
    let unplaced = reconciler.tasks().filter(|task| task.is_unplaced());
    let held = unplaced.filter_map(|task| {
        let same_name_predecessor =
            || Some(Waiting::Predecessor(state.departed_namesake(task)?.id));
        Some((
            task.id,
            state
                .missing_claim(task)
                .map(Waiting::Claim)
                .or_else(|| missing_account(reconciler, task))
                .or_else(same_name_predecessor)?,
        ))
    });
    for (task, waiting) in held.collect::<Vec<_>>() {
        reconciler.hold(task, waiting);
    }
}

/// Records which tasks are ready but not available yet. The end of that wait is then a change of the
/// task, which watches of its workload can see.
pub(crate) fn hold_maturing(reconciler: &mut ServiceReconciler<'_>) {
    if !reconciler.service.spec.is_workload() {
        return;
    }
    let maturing = reconciler
        .tasks()
        .filter_map(|task| Some((task.id, reconciler.matures_at(task)?)));
    for (task, at) in maturing.collect::<Vec<_>>() {
        reconciler.hold(task, Waiting::MinReady(at));
        reconciler.wake(at);
    }
}

/// Returns whether a slot keeps an outdated task until that is deleted. A restart still replaces it.
pub(crate) fn awaits_deletion(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    let is_restarted =
        |task: &Arc<Task>| task.is_wanted() && task.spec_version < reconciler.service.renewed;
    reconciler.workload().is_some_and(|it| it.update_on_delete)
        && !reconciler.in_slot(slot).any(is_restarted)
}

/// Gives a bare pod its only task, and stops that when its node is drained or its deadline passes.
pub(crate) fn settle_bare_pod(reconciler: &mut ServiceReconciler<'_>) {
    let Some(task) = reconciler.tasks().next().cloned() else {
        return reconciler.create(
            Slot::Replica(1),
            reconciler.service.spec_version,
            Gate::default(),
        );
    };
    if !task.is_wanted() || !task.occupies_node() {
        return;
    }
    let deadline = reconciler.workload().and_then(|it| it.job?.deadline);
    match deadline.map(|it| task.meta.created_at + it) {
        _ if is_evicted(reconciler, &task) => {
            reconciler.set_desired(task.id, DesiredState::Shutdown)
        }
        Some(end) if end <= reconciler.now => {
            reconciler.set_desired(task.id, DesiredState::Shutdown)
        }
        Some(end) => reconciler.wake(end),
        None => {}
    }
}

/// Drops the orphaned tasks that have not begun to start, and stops those whose node is drained,
/// unless a volume ties them to it.
pub(crate) fn settle_orphans(reconciler: &mut ServiceReconciler<'_>) {
    let live = reconciler
        .tasks()
        .filter(|task| task.is_wanted() && !task.has_ended());
    for task in live.cloned().collect::<Vec<_>>() {
        if task.is_unplaced()
            || task.desired == DesiredState::Ready
            || (is_evicted(reconciler, &task)
                && volumes::pinning_volume(reconciler, &task).is_none())
        {
            reconciler.set_desired(task.id, DesiredState::Remove);
        }
    }
}

/// Returns whether a pod without a controller must leave its node.
fn is_evicted(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let node = task.node.and_then(|node| reconciler.state.node(node));
    // On a node that is merely down, it may still run, and nothing would replace it.
    let must_leave = reconciler.is_leaving(task)
        || (restart::has_lost_node(reconciler, task)
            && node.is_none_or(|it| it.is_drained() || it.status.has_left()));
    let awaits_reboot = reconciler.service.spec.survives_reboot()
        && node
            .is_some_and(|it| it.spec.availability != Availability::Drain && !it.status.has_left());
    must_leave && !awaits_reboot
}

/// Returns whether a StatefulSet has adopted pods with its own template, but with other claims or
/// another Service. As in Kubernetes, only their successors get the new ones.
pub(crate) fn keeps_adopted(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let both = old.workload().zip(new.workload());
    both.is_some_and(|(old, new)| old.uid != new.uid)
        && old.has_pod_template_of(new)
        && old.task_template.force_update == new.task_template.force_update
}
