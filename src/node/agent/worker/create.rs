//! Has the engine create a container, and handles the outcome.

use swarmr_runtime::container::DesiredContainer;
use swarmr_runtime::{ContainerView, RuntimeError};
use tokio::time::Instant;

use super::sockets::SocketError;
use super::{VOLUME_RETRY, Worker};
use crate::task::config::TaskConfig;

/// The result of a request to create a container.
pub(super) enum Creation {
    Created(String),
    /// An earlier request has created it.
    Existing(ContainerView),
    NoImage(RuntimeError),
    Refused(String),
    /// The task has been failed, or the delay before the next attempt has passed.
    Failed,
}

impl Worker {
    /// Returns whether the container may use its volumes now. If not, reports why and waits a moment.
    pub(super) async fn volumes_are_ready(&mut self, desired: &DesiredContainer) -> bool {
        let checked = self.shared.volumes.check_mounts(&desired.spec.mounts).await;
        let Err(reason) = checked else {
            return true;
        };
        self.report_reason(reason.to_string());
        self.changed(Some(Instant::now() + VOLUME_RETRY)).await;
        false
    }

    /// Gives a container its API socket, if it mounts one, and has the engine create it.
    pub(super) async fn submit(
        &mut self,
        config: &TaskConfig,
        mut desired: DesiredContainer,
    ) -> Creation {
        if let Some(sockets) = self.shared.sockets.clone()
            && let Err(error) =
                sockets.redirect(self.task, &config.task_name(), &mut desired.spec.mounts)
        {
            let error = match error {
                SocketError::NoEngine { .. } => RuntimeError::Unavailable(error.to_string()),
                SocketError::Listen { .. } => RuntimeError::Refused(error.to_string()),
            };
            self.create_failed(error).await;
            return Creation::Failed;
        }
        let runtime = self.shared.runtime.clone();
        let result = self.shared.limit.run(runtime.create(&desired)).await;
        match result {
            Ok(id) => Creation::Created(id),
            Err(error @ RuntimeError::NoSuchImage(_)) => Creation::NoImage(error),
            Err(RuntimeError::Refused(error)) => Creation::Refused(error),
            Err(RuntimeError::NameInUse(message)) => self.name_in_use(&desired.name, message).await,
            Err(error) => {
                self.create_failed(error).await;
                Creation::Failed
            }
        }
    }

    /// Handles a name conflict: adopts the existing container if it is this task's, and fails
    /// otherwise.
    async fn name_in_use(&mut self, name: &str, message: String) -> Creation {
        match self.shared.runtime.inspect(name).await {
            Ok(Some(view)) if self.is_ours(&view) => return Creation::Existing(view),
            Ok(Some(_)) => self.fail(message),
            // The container is being removed.
            Ok(None) => self.retry_later(&RuntimeError::NameInUse(message)).await,
            Err(error) => self.retry_later(&error).await,
        }
        Creation::Failed
    }

    pub(super) async fn create_failed(&mut self, error: RuntimeError) {
        match error {
            RuntimeError::Unavailable(_) => self.retry_later(&error).await,
            RuntimeError::NoSuchNetwork(_) | RuntimeError::Deadline { .. } if self.may_retry() => {
                // The network was removed externally, or the engine timed out. Inspect, then retry.
                self.shared.signals.missing.notify_one();
                self.retry_later(&error).await;
            }
            error => self.fail(error.to_string()),
        }
    }
}
