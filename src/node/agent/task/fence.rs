//! The lease that allows this node to run tasks of strict services (which must never run twice at
//! the same time), and fencing when it expires.
//!
//! The lease lasts for [`PATIENCE`], counted from when the node sent the last request that a leader
//! granted. On expiry the task workers stop the containers. The data plane process, which outlives
//! the daemon, kills any that remain.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarmr_net::fence::{DesiredFence, Moment};
use swarmr_net::tick;
use swarmr_spec::TaskId;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::fence::{ENDED_AFTER, PATIENCE};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::record::TaskRecord;
use crate::network_driver::{NetworkDriver, NetworkError};

/// Interval between expiry checks, which bounds how late expiry is noticed. See `swarmr_state::fence`
/// for the time budget.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Whether tasks of strict services may run on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permit {
    Granted,
    /// No leader has granted a lease since this process started. Running tasks may continue for
    /// now.
    Awaited,
    /// The lease has expired.
    Lost,
}

/// This node's lease, and the containers that depend on it.
#[derive(Debug)]
pub(crate) struct Fence {
    driver: Arc<dyn NetworkDriver>,
    began: Moment,
    /// When the most recently granted request was sent.
    answered: watch::Sender<Option<Moment>>,
    permit: watch::Sender<Permit>,
    guarded: Mutex<BTreeMap<TaskId, BTreeSet<String>>>,
    /// Signalled when a container is removed from `guarded`, the containers to kill when the lease
    /// expires.
    released: Notify,
    /// Serializes updates to the data path, so that the newest arrives last.
    syncing: tokio::sync::Mutex<()>,
}

impl Fence {
    /// Creates the fence. `records` describes the tasks that ran here before this process
    /// started.
    pub(crate) fn new(
        driver: Arc<dyn NetworkDriver>,
        assignment: Option<&Assignment>,
        records: &BTreeMap<TaskId, TaskRecord>,
    ) -> Arc<Self> {
        let strict = assignment.into_iter().flat_map(Assignment::strict_tasks);
        let guarded = strict.filter_map(|task| {
            let record = records.get(&task).filter(|record| !record.has_ended())?;
            let containers = match &record.pod {
                Some(pod) => pod.instances().map(|it| it.id.clone()).collect(),
                None => BTreeSet::from([record.container.as_ref()?.id.to_string()]),
            };
            Some((task, containers))
        });
        Arc::new(Self {
            driver,
            began: Moment::now(),
            answered: watch::Sender::new(None),
            permit: watch::Sender::new(Permit::Awaited),
            guarded: Mutex::new(guarded.collect()),
            released: Notify::new(),
            syncing: tokio::sync::Mutex::new(()),
        })
    }

    /// Extends the lease, because a leader granted the request that was sent at `sent`.
    pub(crate) fn answered(&self, sent: Moment) {
        self.answered.send_if_modified(|answered| {
            let later = answered.is_none_or(|answered| answered < sent);
            if later {
                *answered = Some(sent);
            }
            later
        });
        self.check_expiry();
    }

    pub(crate) fn permit(&self) -> watch::Receiver<Permit> {
        self.permit.subscribe()
    }

    /// Registers the containers of a task to be killed when the lease expires, in place of those
    /// registered before. The caller may start them once this returns `Ok`.
    pub(crate) async fn guard_all(
        &self,
        task: TaskId,
        containers: BTreeSet<String>,
    ) -> Result<(), NetworkError> {
        if containers.is_empty() {
            self.release(task);
            return Ok(());
        }
        let known = self.guarded().insert(task, containers.clone());
        if known.as_ref() == Some(&containers) {
            return Ok(());
        }
        // After a failure, the next call must try again, and the earlier containers stay guarded.
        self.sync().await.inspect_err(|_| {
            let mut guarded = self.guarded();
            guarded.remove(&task);
            guarded.extend(known.map(|known| (task, known)));
        })
    }

    /// Unregisters a task's container from fencing, after the container has exited.
    pub(crate) fn release(&self, task: TaskId) {
        if self.guarded().remove(&task).is_some() {
            self.released.notify_one();
        }
    }

    /// Checks for expiry, and forwards lease renewals to the data plane.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut grants = self.answered.subscribe();
        loop {
            let permitted = self.check_expiry() != Permit::Lost;
            let synced = tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = grants.changed() => self.sync().await,
                () = self.released.notified() => self.sync().await,
                () = tokio::time::sleep_until(tick::next(CHECK_INTERVAL)), if permitted => Ok(()),
            };
            if let Err(error) = synced {
                tracing::warn!(%error, "cannot update fencing in the data plane: only the daemon enforces it");
            }
        }
    }

    fn check_expiry(&self) -> Permit {
        let answered = *self.answered.borrow();
        let since = answered.unwrap_or(self.began);
        let is_expired = since.after(PATIENCE.to_std()) <= Moment::now();
        let next = match answered {
            _ if is_expired => Permit::Lost,
            Some(_) => Permit::Granted,
            None => Permit::Awaited,
        };
        self.permit.send_if_modified(|permit| {
            let modified = *permit != next;
            *permit = next;
            modified
        });
        next
    }

    /// Sends the guarded containers and their deadline to the data plane. Until a leader grants a
    /// lease, the deadline that a previous process set stays in effect.
    async fn sync(&self) -> Result<(), NetworkError> {
        let _guard = self.syncing.lock().await;
        let Some(answered) = *self.answered.borrow() else {
            return Ok(());
        };
        let desired = DesiredFence {
            containers: self.guarded().values().flatten().cloned().collect(),
            until: answered.after(ENDED_AFTER.to_std()),
        };
        self.driver.fence(desired).await
    }

    fn guarded(&self) -> MutexGuard<'_, BTreeMap<TaskId, BTreeSet<String>>> {
        // Every critical section leaves the table consistent, so poisoning can be ignored.
        self.guarded.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network_driver::FakeNetworkDriver;

    #[tokio::test]
    async fn all_containers_of_a_task_are_guarded_until_none_runs() {
        let fence = Fence::new(
            Arc::new(FakeNetworkDriver::default()),
            None,
            &BTreeMap::new(),
        );
        let task = TaskId::from_bits(1);
        for containers in [&["sandbox", "main"][..], &["sandbox", "restarted"], &[]] {
            let containers: BTreeSet<String> = containers.iter().map(|it| (*it).into()).collect();
            fence.guard_all(task, containers.clone()).await.unwrap();
            assert!(fence.guarded().values().flatten().eq(&containers));
        }
    }
}
