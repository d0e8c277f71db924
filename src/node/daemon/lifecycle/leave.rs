//! Leaves a cluster.

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use swarmr_control::daemon::LifecycleError;
use swarmr_manager::peers::ask;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::image::copies::StrandedCause;
use swarmr_spec::Role;
use tokio::time::Instant;

use super::failed;
use crate::node::{Node, group};
use crate::{Daemon, STOP_DEADLINE};

/// Deadline for the cluster to remove a manager from the Raft group.
const LEAVE_DEADLINE: Duration = Duration::from_secs(15);
/// Deadline for one manager's response.
const REQUEST_DEADLINE: Duration = Duration::from_secs(5);

impl Daemon {
    pub(crate) async fn leave_cluster(&self, force: bool) -> Result<(), LifecycleError> {
        if !force {
            self.await_demotion().await;
        }
        let _guard = self.lifecycle.write().await;
        if self.original().is_some() {
            return self.leave_as_clone().await;
        }
        let Some(node) = self.node.borrow().clone() else {
            return self.leave_locked(force).await;
        };
        if let Some(manager) = node.manager()
            && !force
        {
            let voters = manager.store().status().members.len();
            let has_autopilot = manager.state().autopilot().is_some();
            return Err(LifecycleError::Unsafe(manager_leave_warning(
                voters,
                has_autopilot,
            )));
        }
        if !force {
            hand_over_images(&node).await?;
        }
        if let Err(why) = notify_managers(&node).await {
            if !force {
                return Err(LifecycleError::Unreachable(format!(
                    "cannot notify any manager that this node is leaving: {why}. Use --force to leave anyway"
                )));
            }
            tracing::warn!(%why, "left the cluster without notifying the managers");
        }
        self.retire(node).await;
        self.disk.clear_all().map_err(failed)
    }

    /// Waits until a demoted node's manager has stopped. The node reports the worker role shortly
    /// before that, so an immediate `leave` would otherwise be refused.
    async fn await_demotion(&self) {
        let is_stopping = || {
            let node = self.node.borrow().clone();
            node.is_some_and(|node| node.role() == Role::Worker && node.manager().is_some())
        };
        let deadline = Instant::now() + LEAVE_DEADLINE;
        while is_stopping() && Instant::now() < deadline {
            tokio::time::sleep(group::POLL_INTERVAL).await;
        }
    }

    /// Stops the node and removes the cluster's containers and networks from the engine. The state
    /// directory is kept.
    pub(crate) async fn retire(&self, node: Arc<Node>) {
        self.node.send_replace(None);
        let cluster = node.cluster;
        node.stop(STOP_DEADLINE).await;
        drop(node);
        self.engine.remove_everything(cluster).await;
        self.states.send_replace(Arc::default());
    }
}

/// Fails if a service would lose an image that it requires.
async fn hand_over_images(node: &Node) -> Result<(), LifecycleError> {
    // Older managers refuse the request, and unreachable ones make the next step fail.
    let stranded = Box::pin(node.hand_over_images(node.id)).await;
    let lost: Vec<String> = stranded
        .into_iter()
        .flatten()
        .filter(|it| it.is_required && it.cause != StrandedCause::NoHolder)
        .map(|it| it.to_string())
        .collect();
    if lost.is_empty() {
        return Ok(());
    }
    Err(LifecycleError::Unsafe(format!(
        "{}. Try again later, or use --force to leave anyway",
        lost.join("; ")
    )))
}

/// Notifies the managers that this node is leaving. If this node is a manager, also waits until it
/// has left the Raft group.
async fn notify_managers(node: &Node) -> anyhow::Result<()> {
    let managers = node.settings().managers;
    let deadline = Instant::now() + LEAVE_DEADLINE;
    if node.manager().is_some() && managers.len() < 2 {
        return Ok(());
    }
    let mut reason = "no manager is known".to_owned();
    for manager in managers.iter().filter(|manager| manager.node != node.id) {
        let left = deadline
            .saturating_duration_since(Instant::now())
            .min(REQUEST_DEADLINE);
        match ask(
            &node.pool,
            manager.node,
            &manager.addr,
            &ControlRequest::Leave { force: true },
            left,
        )
        .await
        {
            Ok(ControlResponse::Done) => {
                while !group::has_left_group(node).await {
                    if Instant::now() >= deadline {
                        bail!("this manager is still in the Raft group");
                    }
                    tokio::time::sleep(group::POLL_INTERVAL).await;
                }
                return Ok(());
            }
            Ok(other) => {
                reason = format!(
                    "unexpected response from manager {}: {other:?}",
                    manager.node
                )
            }
            Err(error) => reason = error.to_string(),
        }
    }
    bail!(reason)
}

/// Builds the warning for a manager that leaves without `--force`. `has_autopilot` is set if managers are
/// chosen automatically.
fn manager_leave_warning(voters: usize, has_autopilot: bool) -> String {
    let intro =
        "You are attempting to leave the swarm on a node that is participating as a manager.";
    let first = if has_autopilot {
        "Have another node replace it first (swarmr node update --label-add swarmr.manager=never self)"
    } else {
        "Demote it first (swarmr node demote self on another manager)"
    };
    let next = format!("{first}, or use --force to suppress this message.");
    match voters {
        1 => format!(
            "{intro} Removing the last manager erases all current state of the swarm. {next}"
        ),
        _ => {
            let left = voters - 1;
            let needed = voters / 2 + 1;
            format!(
                "{intro} The cluster has {voters} managers and needs {needed} for a quorum; without this one, \
                 {left} would remain. {next}"
            )
        }
    }
}
