//! The tasks that are paused because they are idle, and the work that needs a task to be running.
//!
//! Only a task's worker pauses and resumes it. Snapshots, backups and commands take a [`KeepAwake`],
//! so that their own pauses never overlap with this one. A frozen container of any other task was
//! therefore frozen from outside.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use swarmr_runtime::{Runtime, RuntimeError};
use swarmr_spec::TaskId;
use tokio::sync::watch;
use tokio::time::timeout;

/// Deadline for the workers to resume their tasks.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct IdleTasks {
    table: watch::Sender<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// The containers of each task that is paused, or is being paused or resumed.
    paused: BTreeMap<TaskId, Vec<String>>,
    /// The number of guards of each task that has any.
    needed: BTreeMap<TaskId, usize>,
    /// The tasks with a [`Resuming`] guard.
    resuming: BTreeSet<TaskId>,
}

/// A guard that holds back snapshots and backups while a pause from outside is ended. They would
/// rely on that pause instead of beginning their own.
#[derive(Debug)]
pub(crate) struct Resuming<'a> {
    tasks: &'a IdleTasks,
    task: TaskId,
}

/// A guard that keeps tasks from being paused.
#[derive(Debug)]
pub(crate) struct KeepAwake {
    table: watch::Sender<Table>,
    tasks: BTreeSet<TaskId>,
}

#[derive(Debug, thiserror::Error)]
#[error("a task that is paused because it is idle did not resume within {RESUME_TIMEOUT:?}")]
pub(crate) struct StillPaused;

impl IdleTasks {
    /// Has these tasks resumed, and keeps them running until the guard is dropped.
    pub(crate) async fn keep_awake(
        &self,
        tasks: BTreeSet<TaskId>,
    ) -> Result<KeepAwake, StillPaused> {
        self.table.send_modify(|table| {
            for task in &tasks {
                *table.needed.entry(*task).or_default() += 1;
            }
        });
        let guard = KeepAwake {
            table: self.table.clone(),
            tasks,
        };
        let mut table = self.table.subscribe();
        let resumed = table.wait_for(|it| {
            let is_paused = |task| it.paused.contains_key(task) || it.resuming.contains(task);
            !guard.tasks.iter().any(is_paused)
        });
        let is_resumed = timeout(RESUME_TIMEOUT, resumed).await.is_ok();
        is_resumed.then_some(guard).ok_or(StillPaused)
    }

    pub(crate) fn is_needed(&self, task: TaskId) -> bool {
        self.table.borrow().needed.contains_key(&task)
    }

    /// Waits until a guard exists for `task`.
    pub(crate) async fn needed(&self, task: TaskId) {
        let mut table = self.table.subscribe();
        // The sender outlives this call.
        drop(table.wait_for(|it| it.needed.contains_key(&task)).await);
    }

    pub(crate) fn is_paused(&self, task: TaskId) -> bool {
        self.table.borrow().paused.contains_key(&task)
    }

    /// Registers a pause before it begins. Returns `false` if the task must keep running.
    pub(crate) fn begin_pause(&self, task: TaskId, containers: Vec<String>) -> bool {
        self.table.send_if_modified(|table| {
            let may_pause = !table.needed.contains_key(&task) && !table.resuming.contains(&task);
            if may_pause {
                table.paused.insert(task, containers);
            }
            may_pause
        })
    }

    /// Returns `None` if swarmr may have paused the task itself.
    pub(crate) fn begin_resume(&self, task: TaskId) -> Option<Resuming<'_>> {
        let may_resume = self.table.send_if_modified(|table| {
            let is_ours = table.needed.contains_key(&task) || table.paused.contains_key(&task);
            !is_ours && table.resuming.insert(task)
        });
        may_resume.then(|| Resuming { tasks: self, task })
    }

    pub(crate) fn end_pause(&self, task: TaskId) {
        self.table
            .send_if_modified(|table| table.paused.remove(&task).is_some());
    }

    /// Resumes all tasks after their workers have stopped, because nothing else would.
    pub(crate) async fn resume_all(&self, runtime: &dyn Runtime) -> Result<(), RuntimeError> {
        let paused = self.table.borrow().paused.clone();
        let containers: Vec<String> = paused.into_values().flatten().collect();
        set_paused(runtime, &containers, false).await
    }
}

impl Drop for Resuming<'_> {
    fn drop(&mut self) {
        let table = &self.tasks.table;
        table.send_if_modified(|table| table.resuming.remove(&self.task));
    }
}

impl Drop for KeepAwake {
    fn drop(&mut self) {
        self.table.send_modify(|table| {
            for task in &self.tasks {
                table.needed.entry(*task).and_modify(|count| *count -= 1);
            }
            table.needed.retain(|_, count| *count > 0);
        });
    }
}

/// Pauses or resumes containers concurrently. All calls have ended when it returns.
pub(crate) async fn set_paused(
    runtime: &dyn Runtime,
    containers: &[String],
    paused: bool,
) -> Result<(), RuntimeError> {
    let mut calls = Vec::new();
    for container in containers {
        calls.push(runtime.set_paused(container, paused));
    }
    join_all(calls)
        .await
        .into_iter()
        .try_for_each(|it| it.map(drop))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_backup_and_the_end_of_a_pause_from_outside_exclude_each_other() {
        let tasks = IdleTasks::default();
        let task = TaskId::from_bits(1);
        let resuming = tasks.begin_resume(task).unwrap();
        let mut backup = Box::pin(tasks.keep_awake([task].into()));
        assert!((&mut backup).now_or_never().is_none());
        drop(resuming);
        let awake = backup.await.unwrap();
        assert!(tasks.begin_resume(task).is_none());
        drop(awake);
        assert!(tasks.begin_resume(task).is_some());
    }
}
