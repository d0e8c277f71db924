//! Admission: the defaults and the validation of specs, whichever front end decoded them. Performs no
//! I/O.

pub mod autoscale;
mod drills;
pub mod limits;
#[cfg(test)]
mod manual_tests;
pub mod namespaces;
pub mod ports;
mod protection;
pub(crate) mod releases;
pub mod routing;
pub mod service;
#[cfg(test)]
mod tests;
pub(crate) mod webhook;

use swarmr_api_types::format::escape_controls;
use swarmr_spec::kubernetes::service_of_placeholder;
use swarmr_spec::redact::REDACTED;
use swarmr_spec::validate::{
    Problem, allow_stored, validate, validate_config, validate_network, validate_network_policy,
    validate_node, validate_secret, validate_selector_service,
};
use swarmr_state::command::ServiceChange;
use swarmr_state::{DocumentWrite, FindError, Op, State};

/// The reason why a spec is not admitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdmissionError {
    /// Fields of the spec are invalid. `kind` names the type of object, such as `service`.
    #[error("invalid {kind}:{}", list(problems))]
    Invalid {
        kind: &'static str,
        problems: Vec<Problem>,
    },
    /// The spec is unacceptable as a whole.
    #[error("{0}")]
    Refused(String),
    /// The spec refers to an object that cannot be found.
    #[error(transparent)]
    Reference(#[from] FindError),
}

fn list(problems: &[Problem]) -> String {
    let separator = if problems.len() == 1 { " " } else { "\n  " };
    problems
        .iter()
        // A line break in a rejected value must not look like another problem.
        .map(|it| format!("{separator}{}", escape_controls(&it.to_string())))
        .collect()
}

/// Fails unless `problems` is empty.
fn require_none(kind: &'static str, problems: Vec<Problem>) -> Result<(), AdmissionError> {
    if problems.is_empty() {
        Ok(())
    } else {
        Err(AdmissionError::Invalid { kind, problems })
    }
}

/// Only a write that stores an Ingress adds paths. In any other, a placeholder takes over those that were
/// admitted before, so the cluster's limits and settings do not refuse it.
fn check_effects(write: &DocumentWrite, state: &State) -> Result<(), AdmissionError> {
    const INGRESSES: &str = "ingresses.networking.k8s.io";
    let stores_ingress = write.changes.iter().any(|change| {
        change.key.resource == INGRESSES && change.content.as_ref().is_some_and(|it| !it.deleting)
    });
    write.effects.iter().try_for_each(|effect| match effect {
        Op::WriteSelectorService { spec, .. }
            if !stores_ingress
                && spec.kubernetes
                && service_of_placeholder(&spec.name).is_some() =>
        {
            require_none("selector service", validate_selector_service(spec))
        }
        _ => check(effect, state),
    })
}

/// Validates the spec in an operation, and checks the limits. Front ends should validate earlier, to report all problems
/// of a request together. This check prevents a front end that omits validation from storing an
/// invalid spec.
pub(crate) fn check(op: &Op, state: &State) -> Result<(), AdmissionError> {
    limits::check(op, state, &limits::CLUSTER)?;
    namespaces::check(op, state)?;
    drills::check(op, state)?;
    match op {
        Op::CreateService { id, spec, .. } => {
            require_none("service", validate(spec))?;
            ports::check_reserved(spec, state)?;
            protection::check_service(*id, spec, state)?;
            routing::check_service(spec, None, state)
        }
        Op::UpdateService { id, change, .. } => {
            let (ServiceChange::Spec(spec), Some(service)) = (&**change, state.service(*id)) else {
                return Ok(());
            };
            if spec.has_placeholder_for(&service.spec) {
                return Err(AdmissionError::Refused(format!(
                    "service {} would get {REDACTED} in place of a value or a command, as in a spec \
                     that a viewer has read; read it with the role operator",
                    spec.name
                )));
            }
            let mut problems = validate(spec);
            allow_stored(&mut problems, &service.spec);
            require_none("service", problems)?;
            ports::check_reserved(spec, state)?;
            protection::check_service(*id, spec, state)?;
            routing::check_service(spec, Some(&service.spec), state)
        }
        Op::CreateNetwork { spec, .. } => require_none("network", validate_network(spec)),
        Op::CreateConfig { spec, .. } => require_none("config", validate_config(spec)),
        Op::CreateSecret { spec, .. } => require_none("secret", validate_secret(spec)),
        Op::RenewSecret { former, spec, .. } => {
            // `apply` rejects a change of the name. The caller was authorized for the former name,
            // and must not learn what uses another.
            if state
                .secret(*former)
                .is_some_and(|it| it.spec.name != spec.name)
            {
                return Ok(());
            }
            routing::check_renewal(spec, state)?;
            webhook::check_renewal(spec, state)
        }
        Op::WriteSelectorService { spec, .. } => {
            require_none("selector service", validate_selector_service(spec))?;
            ports::check_selector_service(spec, state)?;
            routing::check_selector_service(spec, state)
        }
        Op::WriteDocuments(write) => check_effects(write, state),
        Op::WriteNetworkPolicy { spec, .. } => {
            require_none("network policy", validate_network_policy(spec))
        }
        Op::ChangeRelease(change) => releases::check(change, state),
        Op::CreateWebhook { want, .. } => webhook::check(want, state),
        Op::UpdateCluster { spec, .. } | Op::ChangeRoot { spec, .. } => {
            protection::check_cluster(spec, state)?;
            routing::check_cluster(spec, state)
        }
        Op::UpdateNode { spec, .. } => require_none("node", validate_node(spec)),
        _ => Ok(()),
    }
}
