//! Obtains a task's image from this node's engine, from other nodes or from a registry.

use anyhow::bail;
use swarmr_runtime::RuntimeError;
use swarmr_spec::extension::PullPolicy;
use swarmr_spec::image::familiar;
use swarmr_state::assignment::{AssignedLogin, DesiredPhase};
use swarmr_state::encoding::messages::WARNING;
use swarmr_state::objects::task::{PULL_FAILED, TaskState};
use tokio::sync::watch;

use super::{Shared, Worker};
use crate::images::{DesiredImage, ImageFetcher, ObtainedImage};
use crate::task::config::{DesiredTask, TaskConfig};

impl Shared {
    pub(crate) fn image_fetcher(&self) -> ImageFetcher {
        ImageFetcher {
            runtime: self.runtime.clone(),
            images: self.images.clone(),
            collector: self.collector.clone(),
            credential_cache: self.credential_cache.clone(),
            assignment: self.assignment.clone(),
        }
    }
}

impl Worker {
    /// Returns the error text of the task's status: `err`, or for a running task the warning about
    /// its ports or its image.
    pub(super) fn or_warning(&self, err: String) -> String {
        match self.readiness.warning().or(self.image_warning.as_deref()) {
            Some(warning) if err.is_empty() && self.record.state == TaskState::Running => {
                format!("{WARNING}{warning}")
            }
            _ => err,
        }
    }

    /// Tries to obtain an image. Returns `None` if the attempt should be repeated, and only the errors
    /// that an immediate retry would not fix.
    pub(super) async fn pull(
        &mut self,
        config: &TaskConfig,
        reference: String,
        policy: Option<PullPolicy>,
    ) -> anyhow::Result<Option<ObtainedImage>> {
        // Check for a usable local image first. That needs no registry credentials, so the task
        // need not wait for a manager to send them.
        if let Some(images) = self.shared.images.clone()
            && let Some(result) = images.final_local_image(&reference).await.transpose()
        {
            return self.finish_pull(&reference, result).await;
        }
        let fetcher = self.shared.image_fetcher();
        let assigned = config.logins_for(&reference);
        let login = fetcher.login(&assigned);
        if let (Some(AssignedLogin { registry, .. }), None) = (assigned.first().copied(), &login) {
            self.report_reason(format!(
                "waiting for a manager to send the credentials for registry {registry}, which workers do not \
                 store on disk"
            ));
            self.changed(None).await;
            return Ok(None);
        }
        let desired = DesiredImage {
            service: config.service,
            reference,
            login,
            policy,
        };
        let (progress, mut updates) = watch::channel(String::new());
        let obtaining = fetcher.obtain(&desired, &progress);
        tokio::pin!(obtaining);
        let result = loop {
            tokio::select! {
                result = &mut obtaining => break result,
                Ok(()) = updates.changed() => {
                    let reason = updates.borrow_and_update().clone();
                    self.report_reason(reason);
                }
                // A pull can be slow, so abandon it if the task should no longer run.
                () = wait_until_cancelled(&mut self.desired, self.record.was_started()) => return Ok(None),
            }
        };
        self.finish_pull(&desired.reference, result).await
    }

    async fn finish_pull(
        &mut self,
        reference: &str,
        result: Result<ObtainedImage, RuntimeError>,
    ) -> anyhow::Result<Option<ObtainedImage>> {
        match result {
            Ok(image) => {
                if let Some(warning) = &image.warning {
                    tracing::warn!(task = %self.task, "{warning}");
                    self.image_warning = Some(warning.clone());
                }
                return Ok(Some(image));
            }
            Err(error @ RuntimeError::Unavailable(_)) => self.retry_later(&error).await,
            Err(error @ RuntimeError::Deadline { .. }) if self.may_retry() => {
                self.retry_later(&error).await;
            }
            Err(error) => bail!(pull_error(reference, &error)),
        }
        Ok(None)
    }
}

/// Returns the error of a task whose image could not be obtained. It names the image unless the
/// cause already does.
pub(super) fn pull_error(reference: &str, cause: &RuntimeError) -> String {
    let name = familiar(reference);
    let cause = cause.to_string();
    if cause.contains(&name) {
        format!("{PULL_FAILED}: {cause}")
    } else {
        format!("{PULL_FAILED} {name}: {cause}")
    }
}

/// Returns once the task should no longer run. One that has started still runs while it is drained.
pub(super) async fn wait_until_cancelled(
    desired: &mut watch::Receiver<DesiredTask>,
    was_started: bool,
) {
    let runs = |want: Option<DesiredPhase>| match want {
        Some(DesiredPhase::Draining) => was_started,
        _ => matches!(want, Some(DesiredPhase::Ready | DesiredPhase::Running)),
    };
    // An error means that the agent is stopping, which also ends this worker.
    let _ = desired.wait_for(|desired| !runs(desired.want())).await;
}
