//! Restores below format level 6, which has no operations: one volume, which no running task mounts.

use std::time::Duration;

use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_spec::NodeId;
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::VolumeRestore;

use super::migrations::restore_of;
use super::request::check_placement;
use crate::request::{RequestContext, RequestError};
use crate::volumes::change;
use crate::volumes::transfer::{Progress, Staging, Upload, settle};

pub(super) fn check_unused(
    api: &RequestContext,
    name: &str,
    node: NodeId,
) -> Result<(), RequestError> {
    let state = api.control.local_state();
    let tasks = state.volume_tasks(name).map(|(task, _)| task);
    let mut running =
        tasks.filter(|it| it.node == Some(node) && it.status.state == TaskState::Running);
    let Some(service) = running.find_map(|task| state.service(task.service)) else {
        return Ok(());
    };
    let service = service.name();
    Err(RequestError::Conflict(api.conceal(&format!(
        "service {service} uses volume {name}, and --stop needs format level 6. Finish the upgrade, or \
         run `swarmr service stop {service}`, repeat this once its tasks have ended, and run `swarmr \
         service start {service}`"
    ))))
}

/// Replaces a volume's content. The caller has authorized the source.
pub async fn restore(
    api: &RequestContext,
    volume: &VolumeRestore,
    force: bool,
    upload: Option<Upload<'_>>,
) -> Result<VolumeRestored, RequestError> {
    let (name, node) = (&volume.volume, volume.node);
    let state = api.read_unrestricted().await?;
    check_placement(api, &state, volume)?;
    check_unused(api, name, node)?;
    let chosen = restore_of(&state, vec![volume.clone()], force);
    let mut warnings = Vec::new();
    for job in chosen.rerun.iter().filter_map(|id| state.service(*id)) {
        warnings.push(format!(
            "{0} is not repeated below format level 6. Once its database runs, run `swarmr service update \
             --force {0}`",
            job.name()
        ));
    }
    let hostname = state.volume_host(name, node);
    drop(state);
    let staging = Staging {
        api,
        stop: false,
        force,
        keep_as: None,
        patience: Duration::ZERO,
    };
    let progress = Progress::new((0, 0));
    let mut staged = staging.stage(volume, upload, &progress).await?;
    api.propose(change(name, volume.action())).await?;
    staged.swap(api, volume).await?;
    staged.close(api, volume).await;
    warnings.extend(settle(api, volume).await?);
    Ok(VolumeRestored {
        node_id: node,
        hostname,
        warnings: warnings.iter().map(|it| api.conceal(it)).collect(),
        operation: None,
    })
}
