//! Ends a restore: puts the staged files in place, and binds the volume to them where tasks would miss them.

use std::time::Duration;

use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::NodeId;
use swarmr_spec::shell::quote;
use swarmr_state::State;
use swarmr_state::objects::volume::{Affinity, BindCause, CopyRecord, VolumeAction};
use tokio::time::timeout;

use super::{ArchiveTransfer, out_of_order};
use crate::request::RequestError;
use crate::volumes::change;
use crate::volumes::deletion::supersede_replicas;
use crate::volumes::users::stays_finished_after_restore;

/// How long a node may take to report the copy that a restore has created or completed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

impl ArchiveTransfer {
    /// Has the node replace the volume's content with the files that it has staged.
    pub async fn commit_restore(&mut self) -> Result<(), RequestError> {
        let node = self.node;
        self.record(VolumeAction::Restore { node }).await?;
        self.check_no_failover()?;
        if self.stops_services {
            self.stop_services(stays_finished_after_restore).await?;
        }
        self.send(&ArchiveMessage::Proceed).await?;
        if self.receive().await? != ArchiveMessage::Proceed {
            return Err(out_of_order());
        }
        supersede_replicas(&self.api, &self.name, node).await?;
        self.check_no_failover()?;
        // If the volume is still lost, or this copy was marked as outdated when the volume was released,
        // bind the volume to it. Otherwise tasks would avoid the restored data.
        let state = self.api.control.local_state();
        let needs_binding = match state.volume_node(&self.name) {
            Some(bound) => self.lost_node == Some(bound) && state.is_volume_lost(&self.name),
            None => self.lost_node.is_some() || state.is_outdated_copy(&self.name, node),
        };
        if needs_binding {
            // After a timeout, binding an incomplete copy is refused with the reason.
            self.wait_until_listed().await;
            self.record(VolumeAction::Bind { node }).await?;
        } else if can_bind_only_copy(&state, &self.name, node) {
            self.bind_only_copy().await?;
        }
        Ok(())
    }

    /// Replicas and read-only mounts bind no volume themselves, and would start on empty ones elsewhere.
    async fn bind_only_copy(&mut self) -> Result<(), RequestError> {
        self.wait_until_listed().await;
        let state = self.api.control.local_state();
        let bind = change(&self.name, VolumeAction::Bind { node: self.node });
        // A restore on a node that the services exclude is valid, and ends with a warning.
        if can_bind_only_copy(&state, &self.name, self.node)
            && self.api.try_out(&state, &bind).is_ok()
        {
            self.propose(bind).await?;
        }
        Ok(())
    }

    /// Fails if the restore was meant for the volume's tasks, and these have failed over since it began.
    fn check_no_failover(&self) -> Result<(), RequestError> {
        let state = self.api.control.local_state();
        let name = &self.name;
        if let Some((before, now)) = self.binding.as_ref().zip(state.volume_binding(name))
            && (before.node == self.node || self.lost_node.is_some())
            && now.cause == BindCause::Failover
            && now.since != before.since
        {
            return Err(RequestError::Conflict(format!(
                "volume {name} failed over to node {} during the restore, so its tasks do not use the \
                 restored data; restore it again",
                now.hostname
            )));
        }
        Ok(())
    }

    /// Waits until the node has reported a complete copy. Returns `false` after a timeout.
    async fn wait_until_listed(&mut self) -> bool {
        let mut states = self.api.control.watch_state();
        let name = &self.name;
        let node = self.node;
        let listed = states.wait_for(|state| {
            let copy = state.reported_copy(name, node);
            copy.is_some_and(|it| it.record != Some(CopyRecord::Partial))
        });
        matches!(timeout(REPORT_TIMEOUT, listed).await, Ok(Ok(_)))
    }

    /// Starts the services again, and returns the outcome of the restore.
    pub async fn end_restore(
        mut self,
        restored: Result<(), RequestError>,
    ) -> Result<VolumeRestored, RequestError> {
        self.finish(restored).await?;
        // Wait for the node to release the volume, which it does after deleting the previous files. The
        // outcome of that cleanup does not affect the result.
        let _ = self.receive().await;
        // The restore may have created the volume, and the client's next request must find it.
        let is_listed = self.wait_until_listed().await;
        let state = self.api.control.local_state();
        let name = &self.name;
        let hostname = self.hostname;
        let bind = format!("swarmr volume bind {name} {}", quote(&hostname));
        let other_node = state.volume_node(name).filter(|bound| *bound != self.node);
        let warning = other_node.map(|bound| {
            format!(
                "tasks use the copy on node {}; run `{bind}` to use this one",
                state.volume_host(name, bound)
            )
        });
        let warning = warning.or_else(|| {
            may_miss_copy(&state, name, self.node).then(|| {
                format!(
                    "volume {name} is not bound, so tasks on other nodes do not get the restored data; \
                     restore it there too, or run `{bind}` to use only this copy"
                )
            })
        });
        let unlisted = (!is_listed).then(|| {
            format!(
                "node {hostname} has not reported the volume yet, so other commands may not find it"
            )
        });
        Ok(VolumeRestored {
            node_id: self.node,
            hostname,
            warnings: warning.into_iter().chain(unlisted).collect(),
        })
    }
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
