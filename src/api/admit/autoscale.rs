//! Services that scale by themselves: what their labels say of it, and what a number of tasks means that a client
//! sends. A client that does not know of it must neither lose it nor fight with it.

use crate::api::error::ApiError;
use crate::spec::validate::{allow_stored, validate};
use crate::spec::{Mode, ServiceSpec};
use crate::state::Service;

/// Lets a new service scale as its labels say.
pub(in crate::api) fn scale_new(spec: &mut ServiceSpec) -> Result<(), ApiError> {
    heed_labels(spec, &ServiceSpec::default())
}

/// The same for a change of one. Whoever `knows_ours` means the number of tasks that he sends, unless it is the one
/// that he was shown. Others send what stands in their files: that counts when it is another than before.
pub(in crate::api) fn scale_changed(
    spec: &mut ServiceSpec,
    service: &Service,
    knows_ours: bool,
) -> Result<(), ApiError> {
    heed_labels(spec, &service.spec)?;
    let scales = spec.autoscale().is_some() && service.spec.autoscale().is_some();
    if let Mode::Replicated(mode) = &mut spec.mode
        && scales
        && !knows_ours
        && mode.replicas == service.scaling.asked
    {
        mode.replicas = None;
    }
    Ok(())
}

fn heed_labels(spec: &mut ServiceSpec, stored: &ServiceSpec) -> Result<(), ApiError> {
    spec.heed_autoscale_labels(&stored.labels)
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    if spec.autoscale().is_none() {
        return Ok(());
    }
    // It came from another place than the rest, which may not fit it.
    let mut problems = validate(spec);
    allow_stored(&mut problems, stored);
    match problems.is_empty() {
        true => Ok(()),
        false => Err(ApiError::invalid("service", problems)),
    }
}

/// What becomes of a number of tasks that somebody asks for who has read that version of the service.
pub(in crate::api) fn asked_for(
    service: &Service,
    spec: &ServiceSpec,
    read: u64,
) -> Option<String> {
    let bounds = spec.autoscale()?.widest();
    let asked = service.newly_asked(spec, read)?;
    let (name, from) = (&spec.name, bounds.nearest(asked));
    Some(match from == asked {
        true => format!("{name} scales by itself, {bounds} tasks: it goes on from {from}"),
        false => {
            format!("{name} scales by itself, {bounds} tasks: it goes on from {from}, not {asked}")
        }
    })
}
