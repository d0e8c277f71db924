//! Stops and removes a task's containers.

use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_state::assignment::Stamp;

use super::accept_drain::drain_accept_queue;
use super::{Shared, Worker};
use crate::network::progress::Progress;

/// The stop grace period of a container whose task is no longer assigned.
pub(super) const ORPHAN_GRACE: Duration = Duration::from_secs(10);

/// Maximum time that a stop waits for the task to be removed from this node's load balancing.
const LB_REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

impl Worker {
    /// Lets the connections that are on their way arrive, unless the task is being stopped because
    /// it has failed or is fenced.
    pub(super) async fn drain(&mut self) {
        if self.record.stop_reason.is_some() {
            return;
        }
        self.wait_for_lb_removal().await;
        let pid = match &self.record.pod {
            Some(pod) => pod.network_owner().map(|it| it.pid),
            None => self.record.container.as_ref().map(|it| it.pid),
        };
        if let Some(pid) = pid {
            drain_accept_queue(&*self.shared.runtime, pid).await;
        }
    }

    /// Handles the result of a call that stops a container.
    pub(super) async fn stopped(&mut self, result: Result<(), RuntimeError>) {
        match result {
            Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => self.needs_inspection = true,
            Err(error) => self.retry_later(&error).await,
        }
    }

    /// Waits until this node's load balancing and its proxy no longer send traffic to the task, or
    /// cannot be updated.
    ///
    /// Normally all nodes have removed a task from load balancing before its stop is assigned. A
    /// node that was disconnected receives both changes at once.
    async fn wait_for_lb_removal(&mut self) {
        let assignment = self.shared.assignment.borrow().clone();
        let newest = assignment.map(|assignment| assignment.stamp);
        let is_current = |stamp: Stamp| newest.is_none_or(|newest| stamp >= newest);
        let Shared {
            progress, drained, ..
        } = &mut self.shared;
        let in_force = async {
            let is_final = |it: &Progress| is_current(it.applied) || it.apply_error.is_some();
            drop(progress.wait_for(is_final).await);
            drop(drained.wait_for(|drained| is_current(*drained)).await);
        };
        // Stop the container even if the wait fails or times out.
        let _ = tokio::time::timeout(LB_REMOVAL_TIMEOUT, in_force).await;
    }

    pub(super) async fn sweep(&mut self) -> Result<(), RuntimeError> {
        while let Some(container) = self.leftovers.last() {
            let stopped = self.shared.runtime.stop(container, ORPHAN_GRACE).await;
            let removed = match stopped {
                Ok(()) => self.shared.logs.remove_container(container).await,
                Err(error) => Err(error),
            };
            match removed {
                Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => self.leftovers.pop(),
                Err(error) => return Err(error),
            };
        }
        Ok(())
    }
}
