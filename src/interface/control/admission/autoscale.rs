//! Admission of autoscaled services: applies the autoscaling labels and interprets the replica
//! count that a client sends. A client that is unaware of autoscaling must neither remove it nor
//! override it.

use swarmr_spec::validate::{allow_stored, validate};
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::Service;

use super::{AdmissionError, require_none};

/// Sets up autoscaling for a new service from its labels.
pub fn scale_new(spec: &mut ServiceSpec) -> Result<(), AdmissionError> {
    apply_labels(spec, &ServiceSpec::default())
}

/// Sets up autoscaling for an updated service from its labels.
///
/// If the client knows swarmr's extensions (`client_knows_extension`), its replica count is taken as a request
/// to scale, unless it is the count that the client read. Other clients resend the count from their
/// files with every update, so it takes effect only if it differs from the previously requested
/// count.
pub fn scale_changed(
    spec: &mut ServiceSpec,
    service: &Service,
    client_knows_extension: bool,
) -> Result<(), AdmissionError> {
    apply_labels(spec, &service.spec)?;
    let scales = spec.autoscale().is_some() && service.spec.autoscale().is_some();
    if let Mode::Replicated(mode) = &mut spec.mode
        && scales
        && !client_knows_extension
        && mode.replicas == service.scaling.asked
    {
        mode.replicas = None;
    }
    Ok(())
}

fn apply_labels(spec: &mut ServiceSpec, stored: &ServiceSpec) -> Result<(), AdmissionError> {
    spec.heed_autoscale_labels(&stored.labels)
        .map_err(|error| AdmissionError::Refused(error.to_string()))?;
    if spec.autoscale().is_none() {
        return Ok(());
    }
    // The settings came from labels, so they may conflict with the rest of the spec.
    let mut problems = validate(spec);
    allow_stored(&mut problems, stored);
    require_none("service", problems)
}

/// Returns a notice about the effect of a replica count on an autoscaled service. `read` is the
/// version of the service that the client read.
pub fn replica_notice(service: &Service, spec: &ServiceSpec, read: u64) -> Option<String> {
    let bounds = spec.autoscale()?.widest();
    let requested = service.newly_asked(spec, read)?;
    let name = &spec.name;
    let from = bounds.nearest(requested);
    Some(if from == requested {
        format!("{name} is autoscaled ({bounds} tasks): autoscaling continues from {from}")
    } else {
        format!(
            "{name} is autoscaled ({bounds} tasks): autoscaling continues from {from}, not {requested}"
        )
    })
}
