//! The latest status of every task on this node.
//!
//! Task workers write the table. The agent reads it to report to the leader, to persist its state,
//! and to remove dead containers from load balancing and DNS.
//!
//! There is one lock, which is held only briefly and never across an await. Reports coalesce: a
//! slow reader sees only the newest state of each task, so the queue never exceeds the number of
//! tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::task::ContainerStatus;
use tokio::sync::{Notify, watch};

use super::step::TaskRecord;

#[derive(Debug)]
pub(crate) struct TaskStatusTable {
    node: NodeId,
    inner: Mutex<Inner>,
    /// Signalled when there are unsent reports.
    unsent: Notify,
    /// Incremented on every change.
    changed: watch::Sender<u64>,
}

#[derive(Debug)]
struct Inner {
    records: BTreeMap<TaskId, TaskRecord>,
    unsent: BTreeSet<TaskId>,
    /// Tasks whose container ran and was later observed not to be running.
    dead: BTreeSet<TaskId>,
}

impl TaskStatusTable {
    pub(crate) fn new(node: NodeId, records: BTreeMap<TaskId, TaskRecord>) -> Arc<Self> {
        let ended = records.iter().filter(|(_, record)| record.has_ended());
        Arc::new(Self {
            node,
            inner: Mutex::new(Inner {
                dead: ended.map(|(task, _)| *task).collect(),
                records,
                unsent: BTreeSet::new(),
            }),
            unsent: Notify::new(),
            changed: watch::Sender::new(0),
        })
    }

    pub(crate) fn record_of(&self, task: TaskId) -> Option<TaskRecord> {
        self.inner().records.get(&task).cloned()
    }

    pub(crate) fn records(&self) -> BTreeMap<TaskId, TaskRecord> {
        self.inner().records.clone()
    }

    /// Records a task's status, and queues a report if a reported field changed.
    pub(crate) fn put(&self, task: TaskId, record: &TaskRecord) {
        let mut inner = self.inner();
        let record = &TaskRecord {
            signalled_at: inner
                .records
                .get(&task)
                .and_then(|known| known.signalled_at),
            ..record.clone()
        };
        let before = inner.records.insert(task, record.clone());
        if before.as_ref() == Some(record) {
            return;
        }
        if record.has_ended() {
            inner.dead.insert(task);
        }
        let is_reported = before.is_some_and(|before| same_status(&before, record));
        if !is_reported {
            inner.unsent.insert(task);
        }
        drop(inner);
        if !is_reported {
            self.unsent.notify_one();
        }
        self.count();
    }

    /// Records that the engine has sent a task's container a signal, or is about to.
    pub(crate) fn note_signal(&self, task: TaskId, at: Timestamp) {
        if let Some(record) = self.inner().records.get_mut(&task) {
            record.signalled_at = Some(at);
        }
        self.count();
    }

    pub(crate) fn signalled_at(&self, task: TaskId) -> Option<Timestamp> {
        self.inner().records.get(&task)?.signalled_at
    }

    /// Marks a task's container as dead, or as running again.
    pub(crate) fn set_dead(&self, task: TaskId, dead: bool) {
        let mut inner = self.inner();
        let changed = match dead {
            true => inner.dead.insert(task),
            false => inner.dead.remove(&task),
        };
        drop(inner);
        if changed {
            self.count();
        }
    }

    pub(crate) fn dead(&self) -> BTreeSet<TaskId> {
        self.inner().dead.clone()
    }

    /// Removes a task and discards its unsent report.
    pub(crate) fn remove(&self, task: TaskId) {
        let mut inner = self.inner();
        inner.unsent.remove(&task);
        inner.dead.remove(&task);
        let known = inner.records.remove(&task).is_some();
        drop(inner);
        if known {
            self.count();
        }
    }

    /// Returns the containers that are believed to be running.
    pub(crate) fn running(&self) -> Vec<(TaskId, ContainerStatus)> {
        let inner = self.inner();
        let running = inner.records.iter().filter_map(|(task, record)| {
            let container = record.container.as_ref().filter(|it| it.pid > 0)?;
            let runs = !record.has_ended() && !inner.dead.contains(task);
            runs.then(|| (*task, container.clone()))
        });
        running.collect()
    }

    /// Subscribes to a counter that increments on every change.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Returns the latest status of every task.
    pub(crate) fn full_report(&self) -> Vec<TaskReport> {
        let inner = self.inner();
        inner
            .records
            .iter()
            .map(|(task, record)| self.report(*task, record))
            .collect()
    }

    /// Waits for a change, then returns the latest status of each task changed since the last call.
    pub(crate) async fn next_reports(&self) -> Vec<TaskReport> {
        loop {
            let ready = self.unsent.notified();
            let reports = self.take_unsent();
            if !reports.is_empty() {
                return reports;
            }
            ready.await;
        }
    }

    fn take_unsent(&self) -> Vec<TaskReport> {
        let mut inner = self.inner();
        let unsent = std::mem::take(&mut inner.unsent);
        unsent
            .into_iter()
            .filter_map(|task| Some(self.report(task, inner.records.get(&task)?)))
            .collect()
    }

    fn report(&self, task: TaskId, record: &TaskRecord) -> TaskReport {
        TaskReport {
            node: self.node,
            task,
            state: record.state,
            at: record.at,
            message: record.message.clone(),
            err: record.err.clone(),
            container: record.container.clone(),
        }
    }

    fn count(&self) {
        self.changed.send_modify(|changes| *changes += 1);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // Every critical section leaves the tables consistent, so poisoning can be ignored.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether the two records agree in state, message, error and container.
fn same_status(before: &TaskRecord, now: &TaskRecord) -> bool {
    before.state == now.state
        && before.message == now.message
        && before.err == now.err
        && before.container == now.container
}

#[cfg(test)]
mod tests {
    use swarmr_state::objects::task::TaskState;

    use super::*;

    fn record(state: TaskState) -> TaskRecord {
        TaskRecord {
            state,
            ..TaskRecord::new(Timestamp(1))
        }
    }

    #[tokio::test]
    async fn a_slow_reader_gets_the_newest_state_of_each_task_once() {
        let statuses = TaskStatusTable::new(NodeId::from_bits(1), BTreeMap::new());
        let (one, two) = (TaskId::from_bits(1), TaskId::from_bits(2));
        for state in [
            TaskState::Accepted,
            TaskState::Preparing,
            TaskState::Running,
        ] {
            statuses.put(one, &record(state));
        }
        statuses.put(two, &record(TaskState::Accepted));
        let states: Vec<_> = statuses
            .next_reports()
            .await
            .iter()
            .map(|report| (report.task, report.state))
            .collect();
        assert_eq!(
            states,
            [(one, TaskState::Running), (two, TaskState::Accepted)]
        );
        statuses.put(one, &record(TaskState::Running));
        statuses.put(two, &record(TaskState::Failed));
        let again = statuses.next_reports().await;
        assert_eq!(again.len(), 1);
        assert_eq!(statuses.full_report().len(), 2);
        assert_eq!(statuses.dead(), BTreeSet::from([two]));
    }
}
