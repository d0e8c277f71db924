//! The volumes that one request backs up at the same instant.

use swarmr_state::objects::protection::StackVolumes;
use swarmr_state::{Feature, State};

use super::wait_for_report;
use crate::request::{RequestContext, RequestError};

/// Returns the volumes of `name`'s stack that its run includes. `with` has the other volumes that the client
/// wants backed up, separated by commas, or is `*`. One that the client may not back up is left out.
pub async fn choose(
    api: &RequestContext,
    name: &str,
    with: &str,
) -> Result<Option<StackVolumes>, RequestError> {
    // The settings of a service that was just written take effect a moment later.
    wait_for_report(api, |state| knows_settings(state, name)).await;
    let state = api.read_unrestricted().await?;
    if !state.supports(Feature::StackBackups) {
        return Ok(None);
    }
    let is_requested = |volume: &str| with.split(',').any(|it| it == "*" || it == volume);
    let Some(mut shared) = state.shared_backup(name, &is_requested) else {
        return Ok(None);
    };
    for volume in shared.volumes.clone() {
        let allowed = api.check_policy(|it| it.change_volume(&volume)).await;
        if allowed.is_err() && volume != name {
            shared.volumes.remove(&volume);
        }
    }
    Ok(Some(shared))
}

fn knows_settings(state: &State, name: &str) -> bool {
    let stack = state.backup_stack(name);
    let others = stack
        .map(|it| state.written_volumes(&it))
        .unwrap_or_default();
    state.knows_declarers(name) && others.iter().all(|it| state.knows_declarers(it))
}

/// Returns those for which the request with this ID has started a run.
pub fn started(api: &RequestContext, shared: StackVolumes, id: u64) -> Vec<String> {
    let state = api.control.local_state();
    let has_started = |name: &String| {
        let status = state.protection(name).map(|it| &it.backup);
        status.is_some_and(|it| it.run.map_or(it.completed_run, |run| run.id) >= id)
    };
    shared.volumes.into_iter().filter(has_started).collect()
}
