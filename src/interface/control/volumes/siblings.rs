//! Keeps a restore from starting a task on volumes of different times. A database would replay a later
//! log on earlier files, or lack the log that its files need.

use std::collections::BTreeSet;

use swarmr_state::State;
use swarmr_state::objects::volume::VolumeRestore;

use super::refused;
use super::users::stays_finished_after_restore;
use crate::request::{RequestContext, RequestError};

/// Refuses a restore after which a task would start on one of `volumes`, and write to another volume that
/// keeps its present data. `state` is unrestricted.
pub(crate) fn check_siblings(
    api: &RequestContext,
    state: &State,
    volumes: &[VolumeRestore],
) -> Result<(), RequestError> {
    for VolumeRestore { volume, node, .. } in volumes {
        // Lost volumes can be restored one after the other, because their tasks wait for the last.
        if state.volume_node(volume) != Some(*node) || state.is_volume_lost(volume) {
            continue;
        }
        let is_restored = |name: &str| volumes.iter().any(|it| it.volume == name);
        if let Some(problem) = mixed_times(state, volume, is_restored) {
            let problem =
                format!("{problem}. Name them all in one restore with --from, or add --only");
            return Err(api.conceal_rejection(refused(volume, problem)).into());
        }
    }
    Ok(())
}

/// Names a service that would start on a restored `volume`, and the others that it writes to, which are not.
pub fn mixed_times(
    state: &State,
    volume: &str,
    is_restored: impl Fn(&str) -> bool,
) -> Option<String> {
    for (service, _) in state.volume_users(volume) {
        let is_off = service.stopped || service.spec.replicas() == Some(0);
        if is_off || service.spec.mode.is_job() || stays_finished_after_restore(state, service) {
            continue;
        }
        let slots = state.slot_volumes(service.id, &service.spec).into_iter();
        let beside = slots.filter(|uses| uses.iter().any(|used| used.name == volume));
        let written = beside.flatten().filter(|it| it.writable);
        let mut others = BTreeSet::from_iter(written.map(|used| used.name));
        others.retain(|name| !state.is_network_volume(name) && !is_restored(name));
        if !others.is_empty() {
            return Some(format!(
                "{} also writes to {}, and a database breaks if it starts on volumes of different times",
                service.name(),
                Vec::from_iter(others).join(", ")
            ));
        }
    }
    None
}
