//! The backups of a bind mount or an unbound volume, of which each node has its own copy.

use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, Timestamp};

use super::VolumeProtection;
use crate::State;

/// The progress of the backups of one node's copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyBackup {
    pub completed_run: u64,
    pub failed_run: u64,
    pub last_success: Option<Timestamp>,
    pub verified_snapshot: Option<Timestamp>,
}

impl State {
    /// Returns the record of a bind mount or an unbound volume whose copies are backed up.
    pub fn unbound_protection(&self, name: &str) -> Option<&VolumeProtection> {
        let record = self.protection(name)?;
        (!record.copies.is_empty() && self.volume_binding(name).is_none()).then_some(&**record)
    }

    /// Returns the nodes that should back up their copies now. They share a repository, whose pruning
    /// locks it, so they take turns. Those that have failed retry after the others.
    pub fn copies_to_back_up(&self, record: &VolumeProtection) -> Vec<NodeId> {
        let Some(run) = record.backup.run else {
            return Vec::new();
        };
        let pending = || {
            record.copies.iter().filter(|(node, copy)| {
                copy.completed_run < run.id && self.node(**node).is_some_and(|it| it.responds())
            })
        };
        let untried = pending().filter(|(_, copy)| copy.failed_run < run.id);
        match untried.min_by_key(|(_, copy)| copy.completed_run.max(copy.failed_run)) {
            Some((node, _)) => vec![*node],
            None => pending().map(|(node, _)| *node).collect(),
        }
    }
}
