//! Operations on the volumes of all nodes, which involve both the cluster's state and the nodes' data.
//!
//! `moves`, `failover` and `deletion` check and carry out the requests of those names. A backup or a
//! restore is a `transfer`, on the node that `locate` chooses. `users` and `siblings` may refuse it, and
//! `backups` chooses the backups to restore.

pub mod backups;
pub mod deletion;
pub mod failover;
pub(crate) mod locate;
pub mod moves;
mod policies;
pub mod shared_backup;
pub mod siblings;
pub mod stored_snapshots;
pub mod transfer;
pub(crate) mod users;
mod warnings;

use std::time::Duration;

use swarmr_protocol::volume::DeletionRequest;
use swarmr_spec::NodeId;
use swarmr_state::objects::protection::ProtectionChange;
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{FindError, Op, Rejected, State};
use tokio::time::timeout;

pub use self::policies::check_rollback;
pub use self::warnings::warnings;
use crate::request::RequestContext;

/// How long a request waits for a node's new list of volumes to be replicated.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Has the nodes delete their copies of a volume whose removal has been committed.
pub async fn remove_copies(
    api: &RequestContext,
    state: &State,
    name: &str,
    only: Option<NodeId>,
    purges: bool,
) -> Result<(), Rejected> {
    let copies = state
        .volume_copies(name)
        .filter(|id| only.is_none_or(|only| only == *id));
    let nodes: Vec<_> = copies.filter_map(|id| state.node(id)).cloned().collect();
    let mut removed = Vec::new();
    let mut errors = Vec::new();
    for node in nodes {
        let result = if !node.responds() {
            Err("the node does not respond".to_owned())
        } else if purges {
            let request = DeletionRequest::RemoveNow {
                name: name.to_owned(),
            };
            api.control.volume_deletion(node.id, request).await
        } else {
            api.control.remove_volume(node.id, name).await
        };
        match result {
            Ok(()) => removed.push(node.id),
            Err(error) => errors.push(format!("node {}: {error}", node.description.hostname)),
        }
    }
    wait_until_unlisted(api, name, &removed).await;
    if errors.is_empty() {
        return Ok(());
    }
    Err(refused(
        name,
        format!("cannot remove it from {}", errors.join("; ")),
    ))
}

/// Waits until the state no longer lists removed copies, so that a service which is created right
/// afterwards is not bound to one of them. The nodes have confirmed the removal, so a timeout is no error.
pub async fn wait_until_unlisted(api: &RequestContext, name: &str, nodes: &[NodeId]) {
    wait_for_report(api, |state| {
        !state.volume_copies(name).any(|it| nodes.contains(&it))
    })
    .await;
}

pub fn refused(name: &str, problem: String) -> Rejected {
    let name = name.to_owned();
    Rejected::Volume { name, problem }
}

pub async fn wait_for_report(api: &RequestContext, is_reported: impl Fn(&State) -> bool) {
    let mut states = api.control.watch_state();
    let reported = async { drop(states.wait_for(|state| is_reported(state)).await) };
    let _ = timeout(REPORT_TIMEOUT, reported).await;
}

pub fn change(name: &str, action: VolumeAction) -> Op {
    let name = name.to_owned();
    Op::ChangeVolume { name, action }
}

pub fn operation(change: ProtectionChange) -> Op {
    Op::ChangeProtection(Box::new(change))
}

/// Finds the node that a request names. An empty name is none.
pub fn requested_node(state: &State, name: Option<&str>) -> Result<Option<NodeId>, FindError> {
    let name = name.filter(|name| !name.is_empty());
    name.map(|name| Ok(state.find_node(name)?.id)).transpose()
}
