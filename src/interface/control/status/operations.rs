//! Status findings about operations on volumes.

use std::collections::BTreeSet;

use swarmr_api_types::alert_kind::RESTORE_FAILED;
use swarmr_api_types::operation::OperationKind;
use swarmr_api_types::status::StatusReport;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;
use swarmr_state::judge::convergence::Phase;
use swarmr_state::objects::volume::{OperationPhase, VolumeOperation};

/// How long a failure that has left everything running is mentioned.
const WARNING_TIME: Nanos = Nanos::from_secs(24 * 3600);

pub(super) fn describe(state: &State, report: &mut StatusReport) {
    let now = report.at;
    let mut newest_first = Vec::from_iter(state.operations());
    newest_first.sort_by_key(|it| std::cmp::Reverse(it.id));
    // The volumes of later operations of the same kind.
    let mut repeated = BTreeSet::new();
    for operation in newest_first {
        let (id, work) = (operation.id, &operation.spec.work);
        let volumes = Vec::from_iter(work.volumes());
        let kind = OperationKind::of(work).word();
        let title = format!("{kind} {id} of {}", volumes.join(", "));
        let known = repeated.len();
        repeated.extend(volumes.iter().map(|name| (work.noun(), name.clone())));
        if !operation.has_ended() {
            // The move itself is listed until then.
            if operation.move_id.is_none() || operation.phase == OperationPhase::Starting {
                let phase = operation.phase.word();
                report.converging.push(format!("{title}: {phase}"));
            }
            continue;
        }
        let Some(error) = operation.error.as_ref().filter(|_| repeated.len() > known) else {
            continue;
        };
        let what = format!("{title} has failed: {error}");
        if let Some(name) = operation.replaced.first()
            && is_still_down(state, operation, now)
        {
            let next = if state.is_volume_unprepared(name) {
                "fix the on_copy jobs and deploy with --data-from again, or restore the stack"
            } else {
                "restore again, or fix the cause and start the services"
            };
            let next = next.to_owned();
            report.problem(RESTORE_FAILED, (name, Some(operation.since)), what, next);
        } else if !operation.is_cancelled && now < operation.since + WARNING_TIME {
            report.warnings.push(what);
        }
    }
}

/// Returns whether a member is as the failure has left it: stopped, or failing.
fn is_still_down(state: &State, operation: &VolumeOperation, now: Timestamp) -> bool {
    let members = operation.members.services.keys();
    let members = members.filter_map(|id| state.service(*id));
    let mut unchanged = members.filter(|it| it.meta.updated_at <= operation.since);
    unchanged.any(|service| match &operation.failure {
        Some(failure) => {
            failure.service == service.name()
                && !matches!(state.convergence(service, now).phase, Phase::Converged(_))
        }
        None => service.stopped,
    })
}
