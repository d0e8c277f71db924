//! The checks of namespaces, and of what their quotas require of services.

use swarmr_spec::namespace::NamespaceSpec;
use swarmr_spec::validate::validate_namespace;
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::command::{ServiceAction, ServiceChange};
use swarmr_state::{Op, State};

use super::{AdmissionError, require_none};

pub(super) fn check(op: &Op, state: &State) -> Result<(), AdmissionError> {
    match op {
        Op::WriteNamespace { spec, .. } => require_none("namespace", validate_namespace(spec)),
        _ => next_spec(op, state).map_or(Ok(()), |spec| check_resources(spec, state)),
    }
}

/// Fills in the default limits and reservations of the service's namespace, and requires those
/// that its quota counts.
pub fn apply_defaults(spec: &mut ServiceSpec, state: &State) -> Result<(), AdmissionError> {
    if let Some(namespace) = governing_namespace(spec, state) {
        namespace.apply_defaults(spec);
    }
    check_resources(spec, state)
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
    let missing = governing_namespace(spec, state).map(|it| it.missing_resources(spec));
    require_none("service", missing.unwrap_or_default())
}

/// Returns the namespace whose defaults and quota apply to a new spec. A service that is older than
/// those rules can shrink without restarting its tasks.
fn governing_namespace<'a>(spec: &ServiceSpec, state: &'a State) -> Option<&'a NamespaceSpec> {
    let shrinks = || {
        let stored = state.find_service_named(&spec.name);
        stored.is_some_and(|it| only_scales_down(&it.spec, spec) || keeps_pods(&it.spec, spec))
    };
    if !state.has_namespaces() || shrinks() {
        return None;
    }
    Some(&state.namespace(state.namespace_of(&spec.name))?.spec)
}

/// Returns whether an update of a workload keeps its template and adds no replicas, as when its
/// autoscaler, disruption budget or service account changes.
fn keeps_pods(stored: &ServiceSpec, spec: &ServiceSpec) -> bool {
    stored.has_pod_template_of(spec) && spec.replicas() <= stored.replicas()
}

fn only_scales_down(stored: &ServiceSpec, spec: &ServiceSpec) -> bool {
    let is_replicated = matches!(
        (&stored.mode, &spec.mode),
        (Mode::Replicated(_), Mode::Replicated(_))
    );
    let unscaled = || ServiceSpec {
        mode: stored.mode.clone(),
        ..spec.clone()
    };
    is_replicated && spec.replicas() < stored.replicas() && unscaled() == *stored
}
