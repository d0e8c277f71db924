//! The update strategies of Deployments, StatefulSets and DaemonSets, and pausing.

use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::extension::{Ordered, ReplaceAfter, RollingExtension};
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::validate::MAX_REPLICAS;
use swarmr_spec::{Nanos, ServiceSpec};
use swarmr_state::command::ServiceAction;
use swarmr_state::objects::service::Hold;

use super::Subject;
use crate::json::{amount, seconds};

const MAX_EARLIER_REVISIONS: u64 = 99;

pub(super) fn apply(subject: &Subject<'_>, spec: &mut ServiceSpec) {
    let own = k8s::Workload::new(subject.object).spec();
    let extension = spec.swarmr.get_or_insert_default();
    let earlier = checked::<u64>(own.revision_history_limit());
    extension.revisions_limit = earlier.map(|it| it.min(MAX_EARLIER_REVISIONS) + 1);
    let mut update = RollingExtension {
        // Only Deployments have a deadline, and zero means none.
        progress_deadline: Some(Nanos::ZERO),
        ..RollingExtension::default()
    };
    let strategy = match subject.kind {
        WorkloadKind::StatefulSet => {
            let set = k8s::StatefulSet::new(subject.object).spec();
            let partition = set.update_strategy().rolling_update().partition();
            extension.ordered = Some(Ordered {
                parallel_start: set.pod_management_policy() == "Parallel",
                partition: checked(partition).unwrap_or(0).min(MAX_REPLICAS),
                ..Ordered::default()
            });
            // A pod on an unreachable node may still run, and no two pods may have one identity.
            extension.replace_after = Some(ReplaceAfter::Never);
            set.update_strategy().type_()
        }
        WorkloadKind::DaemonSet => {
            let strategy = k8s::DaemonSet::new(subject.object).spec().update_strategy();
            if strategy.type_() == "RollingUpdate" {
                update.max_surge = amount(strategy.rolling_update().max_surge());
                update.max_unavailable = amount(strategy.rolling_update().max_unavailable());
            }
            strategy.type_()
        }
        _ => {
            let deployment = k8s::Deployment::new(subject.object).spec();
            let deadline = seconds(deployment.progress_deadline_seconds());
            update.progress_deadline = Some(deadline.unwrap_or(Nanos::ZERO));
            let strategy = deployment.strategy();
            if strategy.type_() == "RollingUpdate" {
                update.max_surge = amount(strategy.rolling_update().max_surge());
                update.max_unavailable = amount(strategy.rolling_update().max_unavailable());
            }
            strategy.type_()
        }
    };
    update.recreate = strategy == "Recreate";
    extension.update = Some(update);
    if let Some(workload) = &mut extension.kubernetes {
        workload.min_ready = seconds(own.min_ready_seconds()).unwrap_or_default();
        workload.update_on_delete = strategy == "OnDelete";
    }
}

/// Returns what must follow the write of `spec`, so that a paused or suspended workload holds still.
pub(super) fn actions(subject: &Subject<'_>, spec: &ServiceSpec) -> Vec<ServiceAction> {
    let is_held = match subject.kind {
        WorkloadKind::Deployment => subject.is_paused(),
        WorkloadKind::Job => k8s::Job::new(subject.object).spec().suspend() == Some(true),
        _ => return Vec::new(),
    };
    let Some(service) = subject.service else {
        return Vec::from_iter(is_held.then_some(ServiceAction::Stop));
    };
    // A new template starts a new rollout, which is not paused.
    let starts_rollout = !service.spec.extends_same_tasks(spec);
    let rollout = service.rollout.as_ref();
    // The rollout of an account's settings has no pods to replace, and so nothing to pause.
    let keeps_pods = service.spec.has_pod_template_of(spec)
        && service.spec.task_template == spec.task_template
        && rollout.is_none_or(|rollout| !rollout.is_unfinished());
    let is_rolling =
        (starts_rollout && !keeps_pods) || rollout.is_some_and(|it| it.state.is_active());
    let is_paused = !starts_rollout && rollout.is_some_and(|it| it.hold == Some(Hold::User));
    Vec::from_iter(match (is_held, service.stopped) {
        (true, false) if subject.kind == WorkloadKind::Job => Some(ServiceAction::Stop),
        (true, false) if is_rolling => Some(ServiceAction::Pause),
        (false, true) => Some(ServiceAction::Start),
        (false, false) if is_paused => Some(ServiceAction::Resume),
        _ => None,
    })
}
