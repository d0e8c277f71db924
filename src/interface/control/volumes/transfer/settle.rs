//! Makes the state follow a volume's new content: no replica brings the previous one back, and the volume
//! is bound to it where tasks would miss it. Every step may be repeated.

use std::time::Duration;

use swarmr_spec::NodeId;
use swarmr_spec::shell::quote;
use swarmr_state::objects::protection::{ProtectionChange, RestoredBackup};
use swarmr_state::objects::volume::{
    Affinity, CopyRecord, RestoreSource, VolumeAction, VolumeRestore,
};
use swarmr_state::{Op, Reply, State};
use tokio::time::{sleep, timeout};

use crate::request::{RequestContext, RequestError};
use crate::volumes::{change, operation, wait_for_report};

const PROPOSAL_DEADLINE: Duration = Duration::from_secs(20);
const PROPOSAL_RETRY: Duration = Duration::from_secs(1);

/// Proposes a step that the cluster must not miss, for as long as this node is a manager. It may be applied
/// more than once.
pub(crate) async fn commit(api: &RequestContext, op: Op) -> Result<(), RequestError> {
    loop {
        match timeout(PROPOSAL_DEADLINE, api.control.propose(op.clone(), None)).await {
            Ok(Ok(Reply::Rejected(rejected))) => {
                return Err(api.conceal_rejection(rejected).into());
            }
            Ok(Ok(_)) => return Ok(()),
            _ if api.shutdown.is_cancelled() || !api.control.standing().is_manager() => {
                return Err(RequestError::Failed("this manager has stopped".to_owned()));
            }
            _ => sleep(PROPOSAL_RETRY).await,
        }
    }
}

/// Returns warnings about tasks that do not get the restored data.
pub(crate) async fn settle(
    api: &RequestContext,
    restore: &VolumeRestore,
) -> Result<Vec<String>, RequestError> {
    let (name, node) = (&restore.volume, restore.node);
    if api.control.local_state().protection(name).is_some() {
        let name = name.clone();
        commit(
            api,
            operation(ProtectionChange::ContentReplaced { name, node }),
        )
        .await?;
    }
    // The restore may have created the volume, and the client's next request must find it.
    let is_listed = |state: &State| {
        let copy = state.reported_copy(name, node);
        copy.is_some_and(|it| it.record != Some(CopyRecord::Partial))
    };
    wait_for_report(api, is_listed).await;
    let state = api.control.local_state();
    let is_avoided = match state.volume_node(name) {
        Some(bound) => bound != node && state.is_volume_lost(name),
        None => state.is_outdated_copy(name, node),
    };
    let bind = change(name, VolumeAction::Bind { node });
    // Replicas and read-only mounts bind no volume themselves, and would start on empty ones elsewhere. A
    // restore on a node that the services exclude is valid, and ends with a warning.
    if is_avoided
        || matches!(restore.source, RestoreSource::Deleted { .. })
        || (can_bind_only_copy(&state, name, node) && api.try_out(&state, &bind).is_ok())
    {
        commit(api, bind).await?;
    }
    let state = api.control.local_state();
    let other_node = state.volume_node(name).filter(|bound| *bound != node);
    if let (
        RestoreSource::Backup {
            volume, id, time, ..
        },
        None,
    ) = (&restore.source, other_node)
    {
        let backup = (volume == name).then(|| RestoredBackup {
            id: id.clone(),
            time: *time,
        });
        let name = name.clone();
        let restored = operation(ProtectionChange::BackupRestored { name, backup });
        // A later restore then at worst asks which lineage is meant.
        if let Err(error) = commit(api, restored).await {
            tracing::warn!(%error, "cannot record that a backup was restored");
        }
    }
    let hostname = state.volume_host(name, node);
    let command = format!("swarmr volume bind {name} {}", quote(&hostname));
    let mut warnings = Vec::new();
    if let Some(bound) = other_node {
        warnings.push(format!(
            "tasks use the copy on node {}; run `{command}` to use this one",
            state.volume_host(name, bound)
        ));
    } else if may_miss_copy(&state, name, node) {
        warnings.push(format!(
            "volume {name} is not bound, so tasks on other nodes do not get the restored data; restore it \
             there too, or run `{command}` to use only this copy"
        ));
    }
    if !is_listed(&state) {
        warnings.push(format!(
            "node {hostname} has not reported the volume yet, so other commands may not find it"
        ));
    }
    Ok(warnings)
}

/// Returns whether `node` has the only copy of an unbound volume, and all of its tasks can follow it.
fn can_bind_only_copy(state: &State, name: &str, node: NodeId) -> bool {
    state.volume_node(name).is_none()
        && !state.is_network_volume(name)
        && state.volume_holders(name).iter().all(|it| *it == node)
        && state
            .volume_tasks(name)
            .all(|(task, _)| task.node == Some(node) || task.has_ended())
        && state.volume_users(name).iter().all(|(service, used)| {
            let slots = state.slot_volumes(service.id, &service.spec);
            let mut mounted_together = slots.iter().filter(|uses| uses.contains(used)).flatten();
            used.is_local()
                && !service.spec.must_spread()
                && mounted_together.all(|it| it.is_reachable_from(node))
        })
}

/// Returns whether tasks may use an unbound volume on another node than `node`.
fn may_miss_copy(state: &State, name: &str, node: NodeId) -> bool {
    state.volume_node(name).is_none()
        && state.volume_users(name).iter().any(|(service, used)| {
            used.affinity == Affinity::Preferred
                && state.nodes().any(|other| {
                    other.id != node && other.unmet_constraint(&service.spec).is_none()
                })
        })
}
