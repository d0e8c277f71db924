//! Handles a returning manager whose Raft group was replaced by a recovery.

use std::sync::Arc;

use anyhow::bail;
use swarmr_manager::Manager;
use swarmr_spec::NodeId;
use swarmr_state::assignment::ManagerAddr;

use super::Node;

impl Node {
    /// Leaves the replaced group at the request of `from`, a manager of the new group in `term`.
    /// The new group decides this node's role.
    pub(crate) async fn supersede(
        self: &Arc<Self>,
        manager: Option<&Manager>,
        from: NodeId,
        term: u64,
        managers: Vec<ManagerAddr>,
    ) -> anyhow::Result<()> {
        if let Some(manager) = manager {
            let ours = manager.store().status().term;
            if !is_later_epoch(term, ours) {
                bail!("this manager is in term {ours}: term {term} is not from a later recovery");
            }
            tracing::warn!(
                %from, term,
                "the managers lost their quorum, and {from} recovered the cluster: this node is rejoining the \
                 recovered cluster"
            );
            // Run to completion even if the caller is cancelled. A partial retirement would revive
            // the old group at the next start.
            let node = self.clone();
            let retiring = self
                .tracker
                .spawn(async move { node.retire_manager().await });
            let retired = retiring.await?;
            retired?;
        } else if self.settings().raft_id.is_some() {
            bail!("this node's manager is starting or stopping: retry the request");
        }
        self.set_managers(managers)
    }
}

/// Returns whether `term` is in a later recovery epoch. Elections alone never change the epoch.
const fn is_later_epoch(term: u64, than: u64) -> bool {
    term / swarmr_raft::ERA > than / swarmr_raft::ERA
}

#[cfg(test)]
mod tests {
    use swarmr_raft::ERA;

    use super::*;

    #[test]
    fn later_term_is_not_a_later_recovery_epoch() {
        assert!(!is_later_epoch(9_000, 3));
        assert!(!is_later_epoch(ERA + 5, ERA));
        assert!(!is_later_epoch(3, ERA));
        assert!(is_later_epoch(ERA, 9_000));
        assert!(is_later_epoch(2 * ERA, ERA + 9_000));
    }
}
