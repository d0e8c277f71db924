//! The update strategies of Deployments, StatefulSets and DaemonSets, and pausing.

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
    let own = subject.spec();
    let strategy = own.get("strategy").unwrap_or(&own["updateStrategy"]);
    let rolling = &strategy["rollingUpdate"];
    let extension = spec.swarmr.get_or_insert_default();
    let earlier = own["revisionHistoryLimit"].as_u64();
    extension.revisions_limit = earlier.map(|it| it.min(MAX_EARLIER_REVISIONS) + 1);
    let mut update = RollingExtension {
        // Only Deployments have a deadline, and zero means none.
        progress_deadline: Some(seconds(&own["progressDeadlineSeconds"]).unwrap_or(Nanos::ZERO)),
        recreate: strategy["type"] == "Recreate",
        ..RollingExtension::default()
    };
    if subject.kind == WorkloadKind::StatefulSet {
        extension.ordered = Some(Ordered {
            parallel_start: own["podManagementPolicy"] == "Parallel",
            partition: rolling["partition"].as_u64().unwrap_or(0).min(MAX_REPLICAS),
            ..Ordered::default()
        });
        // A pod on an unreachable node may still run, and no two pods may have one identity.
        extension.replace_after = Some(ReplaceAfter::Never);
    } else if strategy["type"] == "RollingUpdate" {
        update.max_surge = amount(&rolling["maxSurge"]);
        update.max_unavailable = amount(&rolling["maxUnavailable"]);
    }
    extension.update = Some(update);
    if let Some(workload) = &mut extension.kubernetes {
        workload.min_ready = seconds(&own["minReadySeconds"]).unwrap_or_default();
        workload.update_on_delete = strategy["type"] == "OnDelete";
    }
}

/// Returns what must follow the write of `spec`, so that a paused or suspended workload holds still.
pub(super) fn actions(subject: &Subject<'_>, spec: &ServiceSpec) -> Vec<ServiceAction> {
    let is_held = match subject.kind {
        WorkloadKind::Deployment => subject.spec()["paused"] == true,
        WorkloadKind::Job => subject.spec()["suspend"] == true,
        _ => return Vec::new(),
    };
    let Some(service) = subject.service else {
        return Vec::from_iter(is_held.then_some(ServiceAction::Stop));
    };
    // A new template starts a new rollout, which is not paused.
    let starts_rollout = !service.spec.extends_same_tasks(spec);
    let rollout = service.rollout.as_ref();
    let is_rolling = starts_rollout || rollout.is_some_and(|it| it.state.is_active());
    let is_paused = !starts_rollout && rollout.is_some_and(|it| it.hold == Some(Hold::User));
    Vec::from_iter(match (is_held, service.stopped) {
        (true, false) if subject.kind == WorkloadKind::Job => Some(ServiceAction::Stop),
        (true, false) if is_rolling => Some(ServiceAction::Pause),
        (false, true) => Some(ServiceAction::Start),
        (false, false) if is_paused => Some(ServiceAction::Resume),
        _ => None,
    })
}
