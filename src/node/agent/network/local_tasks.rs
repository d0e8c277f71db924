//! The part of this node's task statuses that its data path depends on.
//!
//! Most steps of a task leave it unchanged, and so need not rebuild the tables of all services.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::TaskId;

use crate::task::status_table::TaskStatusTable;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct LocalTasks {
    pub(super) dead: BTreeSet<TaskId>,
    pub(super) unready: BTreeSet<TaskId>,
    /// The process that owns each running task's network namespace.
    pub(super) pids: BTreeMap<TaskId, i64>,
}

impl LocalTasks {
    pub(super) fn of(statuses: &TaskStatusTable) -> Self {
        let running = statuses.running().into_iter();
        Self {
            dead: statuses.dead(),
            unready: statuses.unready(),
            pids: running
                .map(|(task, container)| (task, container.pid))
                .collect(),
        }
    }

    /// Waits until `statuses` differ from this.
    pub(super) async fn outdated(&self, statuses: &TaskStatusTable) {
        let mut changes = statuses.changes();
        while *self == Self::of(statuses) {
            // It cannot fail, because `statuses` has the sender.
            let _ = changes.changed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use swarmr_spec::{NodeId, Timestamp};

    use super::*;
    use crate::task::record::TaskRecord;

    #[tokio::test]
    async fn a_dead_task_concerns_the_data_path_and_a_new_one_does_not() {
        let statuses = TaskStatusTable::new(NodeId::from_bits(1), BTreeMap::new());
        let task = TaskId::from_bits(1);
        let known = LocalTasks::of(&statuses);
        let mut outdated = std::pin::pin!(known.outdated(&statuses));
        statuses.put(task, &TaskRecord::new(Timestamp(1)));
        assert!(outdated.as_mut().now_or_never().is_none());
        statuses.set_dead(task, true);
        assert!(outdated.now_or_never().is_some());
    }
}
