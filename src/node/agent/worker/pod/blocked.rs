//! A container that cannot be created now: the reason, and the wait for the next attempt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use swarmr_spec::extension::PullPolicy;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::PodWorker;
use crate::task::pod::restart::kubelet_backoff;
use crate::worker::VOLUME_RETRY;

/// Delay before a creation that has failed is repeated.
const CREATE_RETRY: Duration = Duration::from_secs(10);
/// How long a failed pull is reported as an error, before it is reported as a back-off.
const PULL_ERROR_DURATION: Duration = Duration::from_secs(5);

/// It stays during the next attempt, so that another failure changes no report.
pub(super) struct Blocked {
    cause: Cause,
    reason: String,
    since: Instant,
    is_due: Arc<AtomicBool>,
    _timer: Option<AbortOnDropHandle<()>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// A secret or config is missing, which only another assignment can change.
    Source,
    Configuration,
    /// A named volume is missing or outdated, or a backup or restore holds it.
    Volume,
    /// The engine has refused the container.
    Engine,
    Pull,
    /// No node has the image, and it must not be pulled.
    NeverPull,
}

impl Blocked {
    pub(super) fn is_due(&self) -> bool {
        self.is_due.load(Ordering::Relaxed)
    }

    /// Ends the wait because of a new assignment. A pull is repeated only with new credentials.
    pub(super) fn reassigned(&self, has_new_logins: bool) {
        if has_new_logins || self.cause != Cause::Pull {
            self.is_due.store(true, Ordering::Relaxed);
        }
    }

    pub(super) const fn is_about_image(&self) -> bool {
        matches!(self.cause, Cause::Pull | Cause::NeverPull)
    }

    pub(super) fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns Kubernetes' word for the reason.
    pub(super) fn code(&self) -> &'static str {
        match self.cause {
            Cause::Source | Cause::Configuration => "CreateContainerConfigError",
            Cause::Volume => "ContainerCreating",
            Cause::Engine => "CreateContainerError",
            Cause::Pull if self.since.elapsed() < PULL_ERROR_DURATION => "ErrImagePull",
            Cause::Pull => "ImagePullBackOff",
            Cause::NeverPull => "ErrImageNeverPull",
        }
    }
}

impl PodWorker {
    /// Handles an error that is final for a Swarm task. A Kubernetes pod stays, and tries again.
    pub(super) fn fail_or_block(&mut self, position: usize, cause: Cause, reason: String) {
        match self.config.spec.workload() {
            Some(_) => self.block(position, cause, reason),
            None => self.base.fail(reason),
        }
    }

    pub(super) fn fail_or_block_on_image(&mut self, position: usize, reason: String) {
        let member = &self.members[position];
        if member.options.pull_policy != Some(PullPolicy::Never) {
            return self.fail_or_block(position, Cause::Pull, reason);
        }
        let reason = format!(
            "Container image {:?} is not present with pull policy of Never: {reason}",
            member.spec.image
        );
        self.fail_or_block(position, Cause::NeverPull, reason);
    }

    pub(super) fn block(&mut self, position: usize, cause: Cause, reason: String) {
        let live = &mut self.live[position];
        let mut blocked = Blocked {
            cause,
            reason,
            since: Instant::now(),
            is_due: Arc::default(),
            _timer: None,
        };
        let mut delay = match cause {
            Cause::Volume => VOLUME_RETRY,
            _ => CREATE_RETRY,
        };
        if blocked.is_about_image() {
            delay = kubelet_backoff(live.failed_pulls).to_std();
            live.failed_pulls += 1;
        }
        if cause != Cause::Source {
            let images = self.base.shared.images.clone();
            let images = images.filter(|_| blocked.is_about_image());
            let image = self.members[position].spec.image.clone();
            let since = blocked.since;
            let is_due = blocked.is_due.clone();
            let changed = self.checked.clone();
            let timer = tokio::spawn(async move {
                let backoff = async {
                    sleep_until(since + PULL_ERROR_DURATION.min(delay)).await;
                    changed.notify_one();
                    sleep(delay.saturating_sub(PULL_ERROR_DURATION)).await;
                };
                let arrival = async {
                    match images {
                        Some(images) => images.arrival(&[&image]).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    () = backoff => {}
                    () = arrival => {}
                }
                is_due.store(true, Ordering::Relaxed);
                changed.notify_one();
            });
            blocked._timer = Some(AbortOnDropHandle::new(timer));
        }
        live.blocked = Some(blocked);
    }
}
