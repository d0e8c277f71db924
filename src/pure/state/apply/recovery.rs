//! Recovery from a permanent loss of quorum, and from managers that have gone back in time.

use std::sync::Arc;

use swarmr_spec::{NodeId, Role, Timestamp};

use super::{Applied, not_found};
use crate::command::{Recovery, Reply};
use crate::objects::cluster::FormerManager;
use crate::objects::history::Rewind;
use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};

impl State {
    /// Makes the recovering manager the only member of a new Raft group. The other managers keep
    /// their role. When one of them comes back, it is notified that the old group is gone, and
    /// joins the new one.
    pub fn recover(&mut self, index: u64, at: Timestamp, recovery: Recovery) -> Applied {
        let cluster = self.cluster.as_mut().ok_or(Rejected::NoCluster)?;
        let Recovery { node, raft_id } = recovery;
        let own_id = node.id;
        let members = self.nodes.values().filter(|it| it.member.is_some());
        let previous = members
            .filter(|it| it.id != own_id)
            .map(|it| FormerManager {
                node: it.id,
                addr: it.addr.clone(),
            });
        let cluster = Arc::make_mut(cluster);
        // Raise the format level to this node's. It is the only Raft member, so no other manager
        // has to support that level.
        cluster.raise_level(node.description.level(), at);
        // Tasks that were created in lost log entries may still have running containers. Change the
        // seed so that the planner does not generate their IDs again.
        cluster.seed = cluster.seed.wrapping_add(raft_id);
        for previous in previous.collect::<Vec<_>>() {
            cluster
                .former_managers
                .retain(|it| it.node != previous.node);
            cluster.former_managers.push(previous);
        }
        cluster.former_managers.retain(|it| it.node != own_id);
        // The recovering node may be using the ID of a removed node, so lift any revocation of that
        // ID.
        cluster.revoked.retain(|it| it.node != own_id);
        let others: Vec<NodeId> = cluster.former_managers.iter().map(|it| it.node).collect();
        for other in others {
            if self.nodes.contains_key(&other) {
                self.set_member(index, at, other, None)?;
            }
        }
        match self.nodes.get_mut(&own_id) {
            None => drop(self.add_node(index, at, node)?),
            Some(known) => {
                let known = Arc::make_mut(known);
                known.spec.role = Role::Manager;
                known.addr = node.addr;
                known.data_path_addr = node.data_path_addr;
                known.description = node.description;
            }
        }
        self.index_node(own_id);
        self.rebuild_volume_index();
        if self.supports(Feature::VolumeRecords) {
            self.recover_volumes(index, at, raft_id);
            self.end_suspensions(index, |_| true);
            self.abort_operations(index, at);
        }
        if self.supports(Feature::VolumeReportsAfterRecovery) {
            self.await_volume_reports(Some(own_id));
        }
        self.activate_routes(index, at);
        // Sign-outs and password changes may be among the lost entries.
        self.sessions.clear();
        self.end_oidc_sessions(|_| true);
        self.set_member(index, at, own_id, Some(raft_id))
    }

    /// Takes the precautions of a recovery, because the nodes' disks are ahead of the state.
    pub(super) fn note_rewind(
        &mut self,
        index: u64,
        at: Timestamp,
        witness: NodeId,
        id: u64,
    ) -> Applied {
        let cluster = Arc::make_mut(self.cluster.as_mut().ok_or(Rejected::NoCluster)?);
        cluster.seed = cluster.seed.wrapping_add(id);
        self.history.last_rewind = Some(Rewind {
            noticed_at: at,
            witness,
        });
        self.recover_volumes(index, at, id);
        self.end_suspensions(index, |_| true);
        self.abort_operations(index, at);
        self.await_volume_reports(None);
        self.sessions.clear();
        self.end_oidc_sessions(|_| true);
        self.touched.mark_all_assignments(index);
        Ok(Reply::Done)
    }

    /// Records that a manager of the Raft group that lost quorum has been notified of the recovery.
    pub(super) fn former_manager_notified(&mut self, id: NodeId) -> Applied {
        if self.forget_former_manager(id) {
            Ok(Reply::Done)
        } else {
            Err(not_found(Kind::Node, &id))
        }
    }

    /// Removes a node from the managers that still have to be notified. Returns whether it was
    /// listed.
    pub(super) fn forget_former_manager(&mut self, id: NodeId) -> bool {
        let matches_id = |it: &FormerManager| it.node == id;
        let cluster = self.cluster.as_mut();
        let Some(cluster) = cluster.filter(|it| it.former_managers.iter().any(matches_id)) else {
            return false;
        };
        let cluster = Arc::make_mut(cluster);
        cluster.former_managers.retain(|it| !matches_id(it));
        true
    }
}
