//! The checks of namespaces, and of what their quotas require of services.

use swarmr_spec::ServiceSpec;
use swarmr_spec::validate::validate_namespace;
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::{Op, State};

use super::{AdmissionError, require_none};

pub(super) fn check(op: &Op, state: &State) -> Result<(), AdmissionError> {
    match op {
        Op::WriteNamespace { spec, .. } => require_none("namespace", validate_namespace(spec)),
        _ => next_spec(op, state).map_or(Ok(()), |spec| check_resources(spec, state)),
    }
}

/// Returns the spec that an operation gives a service, also by a rollback.
fn next_spec<'a>(op: &'a Op, state: &'a State) -> Option<&'a ServiceSpec> {
    match op {
        Op::CreateService { spec, .. } => Some(spec),
        Op::UpdateService { id, change, .. } => match &**change {
            ServiceChange::Spec(spec) => Some(spec),
            ServiceChange::RollBack => Some(&state.service(*id)?.previous.as_ref()?.spec),
        },
        Op::SteerService {
            id,
            steer: ServiceAction::RollBackTo { revision },
        } => Some(&state.service(*id)?.revision_at(*revision)?.spec),
        _ => None,
    }
}

/// Refuses containers that would not count against a quota. A revision may be older than the quota.
fn check_resources(spec: &ServiceSpec, state: &State) -> Result<(), AdmissionError> {
    let namespace = state.namespace(state.namespace_of(&spec.name));
    let missing = namespace.map(|it| it.spec.missing_resources(spec));
    require_none("service", missing.unwrap_or_default())
}
