//! The latest status of every task on this node.
//!
//! Task workers write the table. The agent reads it to report to the leader, to persist its state,
//! and to remove dead containers from load balancing and DNS.
//!
//! There is one lock, which is held only briefly and never across an await. Reports coalesce: a
//! slow reader sees only the newest state of each task, so the queue never exceeds the number of
//! tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::task::{ContainerStatus, TaskDetail, TaskState};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use super::disruptions::DisruptedTasks;
use super::idle::IdleTasks;
use super::record::TaskRecord;

#[derive(Debug)]
pub(crate) struct TaskStatusTable {
    node: NodeId,
    inner: Mutex<Inner>,
    /// Signalled when there are unsent reports.
    unsent: Notify,
    /// Incremented on every change.
    changed: watch::Sender<u64>,
    pub(crate) idle: IdleTasks,
    disrupted: watch::Sender<DisruptedTasks>,
}

#[derive(Debug)]
struct Inner {
    records: BTreeMap<TaskId, TaskRecord>,
    unsent: BTreeSet<TaskId>,
    /// Tasks with a change that is reported later, and when.
    deferred: BTreeMap<TaskId, Instant>,
    /// Tasks whose container ran and was later observed not to be running.
    dead: BTreeSet<TaskId>,
    /// Tasks that are no longer assigned only because the cluster went back in time.
    forgotten: BTreeSet<TaskId>,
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
                deferred: BTreeMap::new(),
                forgotten: BTreeSet::new(),
            }),
            unsent: Notify::new(),
            changed: watch::Sender::new(0),
            idle: IdleTasks::default(),
            disrupted: watch::Sender::default(),
        })
    }

    pub(crate) fn record_of(&self, task: TaskId) -> Option<TaskRecord> {
        self.inner().records.get(&task).cloned()
    }

    pub(crate) fn set_forgotten(&self, tasks: BTreeSet<TaskId>) {
        self.inner().forgotten = tasks;
    }

    /// Returns whether nobody has asked for a task's removal, so that its data must stay.
    pub(crate) fn is_forgotten(&self, task: TaskId) -> bool {
        self.inner().forgotten.contains(&task)
    }

    pub(crate) fn records(&self) -> BTreeMap<TaskId, TaskRecord> {
        self.inner().records.clone()
    }

    /// Records a task's status, and queues a report if a reported field changed.
    pub(crate) fn put(&self, task: TaskId, record: &TaskRecord) {
        self.put_deferred(task, record, None);
    }

    /// Like [`Self::put`], but the report waits until `at`, unless another one is queued meanwhile.
    /// Returns whether there is anything to report.
    pub(crate) fn put_deferred(
        &self,
        task: TaskId,
        record: &TaskRecord,
        at: Option<Instant>,
    ) -> bool {
        let mut inner = self.inner();
        let before = inner.records.get(&task);
        let mut record = TaskRecord {
            signalled_at: before.and_then(|known| known.signalled_at),
            ..record.clone()
        };
        if let Some(before) = before {
            ensure_monotonic_sequence(before, &mut record);
        }
        if before == Some(&record) {
            return false;
        }
        let is_changed = !before.is_some_and(|before| same_status(before, &record));
        if record.has_ended() {
            inner.dead.insert(task);
        }
        inner.records.insert(task, record);
        match at.filter(|at| *at > Instant::now()) {
            _ if !is_changed => {}
            Some(at) => drop(inner.deferred.insert(task, at)),
            None => {
                inner.deferred.remove(&task);
                inner.unsent.insert(task);
            }
        }
        drop(inner);
        if is_changed {
            self.unsent.notify_one();
        }
        self.count();
        is_changed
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
        let changed = if dead {
            inner.dead.insert(task)
        } else {
            inner.dead.remove(&task)
        };
        drop(inner);
        if changed {
            self.count();
        }
    }

    /// Returns the tasks that must get no traffic, because they are dead or disrupted.
    pub(crate) fn dead(&self) -> BTreeSet<TaskId> {
        let mut dead = self.inner().dead.clone();
        let disrupted = self.disrupted.borrow();
        let excluded = disrupted.iter().filter(|(_, it)| !it.keeps_traffic);
        dead.extend(excluded.map(|(task, _)| *task));
        dead
    }

    pub(crate) fn set_disrupted(&self, tasks: DisruptedTasks) {
        let is_changed = self
            .disrupted
            .send_if_modified(|known| std::mem::replace(known, tasks) != *known);
        if is_changed {
            self.count();
        }
    }

    pub(crate) fn disrupted(&self) -> watch::Receiver<DisruptedTasks> {
        self.disrupted.subscribe()
    }

    /// Removes a task and discards its unsent report.
    pub(crate) fn remove(&self, task: TaskId) {
        let mut inner = self.inner();
        inner.unsent.remove(&task);
        inner.deferred.remove(&task);
        inner.dead.remove(&task);
        let known = inner.records.remove(&task).is_some();
        drop(inner);
        if known {
            self.count();
        }
    }

    /// Returns the tasks that are running but not ready.
    pub(crate) fn unready(&self) -> BTreeSet<TaskId> {
        let inner = self.inner();
        let unready = inner.records.iter().filter(|(_, record)| {
            record.state == TaskState::Running && detail(record).is_some_and(|it| !it.ready)
        });
        unready.map(|(task, _)| *task).collect()
    }

    /// Returns the tasks that are believed to be running, each with the container that owns its
    /// network namespace.
    pub(crate) fn running(&self) -> Vec<(TaskId, ContainerStatus)> {
        let inner = self.inner();
        let running = inner.records.iter().filter_map(|(task, record)| {
            let container = match &record.pod {
                Some(pod) => pod.network_owner()?.status(),
                None => record.container.clone()?,
            };
            let runs = container.pid > 0 && !record.has_ended() && !inner.dead.contains(task);
            runs.then_some((*task, container))
        });
        running.collect()
    }

    /// Returns the running containers that have joined a task's sandbox, with their names.
    pub(crate) fn joined(&self, task: TaskId) -> Option<Vec<(String, ContainerStatus)>> {
        let inner = self.inner();
        let pod = inner.records.get(&task)?.pod.as_ref();
        let members = pod.filter(|pod| pod.shares_namespaces)?.members.iter();
        let running = members.filter_map(|member| {
            let current = member.current.as_ref().filter(|it| it.runs())?;
            Some((member.name.clone(), current.status()))
        });
        Some(running.collect())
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
            let due = self.inner().deferred.values().min().copied();
            match due {
                Some(due) => drop(timeout_at(due, ready).await),
                None => ready.await,
            }
        }
    }

    fn take_unsent(&self) -> Vec<TaskReport> {
        let mut inner = self.inner();
        let mut unsent = std::mem::take(&mut inner.unsent);
        let now = Instant::now();
        let due = inner.deferred.extract_if(.., |_, at| *at <= now);
        unsent.extend(due.map(|(task, _)| task));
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
        self.inner.lock()
    }
}

fn detail(record: &TaskRecord) -> Option<&TaskDetail> {
    record.container.as_ref()?.detail.as_deref()
}

/// Gives every changed status a higher sequence number than the one before, because the managers
/// ignore it otherwise.
fn ensure_monotonic_sequence(before: &TaskRecord, now: &mut TaskRecord) {
    let (Some(last), Some(given)) = (detail(before), detail(now).map(|it| it.sequence)) else {
        return;
    };
    let set = |record: &mut TaskRecord, sequence| {
        if let Some(detail) = record.container.as_mut().and_then(|it| it.detail.as_mut()) {
            detail.sequence = sequence;
        }
    };
    set(now, last.sequence);
    let changes = u64::from(!same_status(before, now));
    set(now, given.max(last.sequence.saturating_add(changes)));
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
    use std::time::Duration;

    use super::*;

    fn record(state: TaskState) -> TaskRecord {
        TaskRecord {
            state,
            ..TaskRecord::new(Timestamp(1))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn deferred_changes_count_at_once_and_are_reported_together() {
        let statuses = TaskStatusTable::new(NodeId::from_bits(1), BTreeMap::new());
        let task = TaskId::from_bits(1);
        let with = |sequence, ready| TaskRecord {
            container: Some(ContainerStatus {
                detail: Some(Box::new(TaskDetail {
                    sequence,
                    ready,
                    reason: String::new(),
                    containers: Vec::new(),
                    ..TaskDetail::default()
                })),
                ..ContainerStatus::default()
            }),
            ..record(TaskState::Running)
        };
        statuses.put(task, &with(100, true));
        statuses.next_reports().await;
        let due = Instant::now() + Duration::from_secs(1);
        // The clock has been set back.
        for (ready, is_changed) in [(false, true), (false, false), (true, true), (false, true)] {
            assert_eq!(
                statuses.put_deferred(task, &with(7, ready), Some(due)),
                is_changed
            );
            assert_eq!(statuses.unready().contains(&task), !ready);
        }
        let reports = statuses.next_reports().await;
        assert_eq!((Instant::now(), reports.len()), (due, 1));
        assert_eq!(reports[0].container, with(103, false).container);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_the_newest_state_of_each_task_once() {
        let statuses = TaskStatusTable::new(NodeId::from_bits(1), BTreeMap::new());
        let one = TaskId::from_bits(1);
        let two = TaskId::from_bits(2);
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
