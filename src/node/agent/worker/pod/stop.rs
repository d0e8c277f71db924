//! Stops and removes the containers of a pod.

use std::time::Duration;

use swarmr_runtime::RuntimeError;
use tokio::time::{Instant, timeout};

use super::PodWorker;
use super::checks::Failure;
use crate::task::step::{SANDBOX_DIED, SandboxState, StopKind};
use crate::worker::stop::ORPHAN_GRACE;

/// The time between the stop signal and `SIGKILL` that a container gets even if hooks or other
/// containers have used up the grace period.
const GRACE_MIN: Duration = Duration::from_secs(2);

impl PodWorker {
    /// Runs a container's `preStop` hooks and stops it, in the background.
    pub(super) async fn stop(&mut self, position: usize, kind: StopKind, is_orphan: bool) {
        let Some(container) = self.pod.members[position].current.clone() else {
            return;
        };
        if kind == StopKind::Alone && self.sandbox_state() == SandboxState::Dead {
            // It must not count as completed if it exits with 0.
            let stop_reason = &mut self.pod.members[position].checks.stop_reason;
            stop_reason.get_or_insert_with(|| SANDBOX_DIED.to_owned());
        }
        if kind != StopKind::Alone && self.ending_since.is_none() {
            self.live.iter_mut().for_each(|live| live.monitor = None);
            if kind == StopKind::InOrder {
                self.base.drain().await;
            }
            self.ending_since = Some(Instant::now());
        }
        let mut grace = self.members[self.main()].spec.stop_grace_period().to_std();
        if is_orphan {
            grace = grace.min(ORPHAN_GRACE);
        }
        if self.base.record.is_evicted() {
            // It would keep filling the disk.
            grace = grace.min(GRACE_MIN);
        }
        let since = self.ending_since.filter(|_| kind != StopKind::Alone);
        let since = since.unwrap_or_else(Instant::now);
        let left = move || grace.saturating_sub(since.elapsed());
        let live = &mut self.live[position];
        let hooks = if kind == StopKind::Immediate || live.has_run_pre_stop {
            Vec::new()
        } else {
            self.members[position].options.pre_stop.clone()
        };
        live.is_stopping = true;
        live.has_run_pre_stop = true;
        live.monitor = None;
        let target = self.target(position, &container);
        let runtime = self.base.shared.runtime.clone();
        let task = self.base.task;
        self.stops.spawn(async move {
            let ran = timeout(left(), target.run_hooks(&hooks, left())).await;
            let late = |_| {
                Err(Failure::Container(
                    "it did not end within the stop grace period".to_owned(),
                ))
            };
            if let Err(error) = ran.unwrap_or_else(late) {
                tracing::warn!(%task, container = container.id, %error, "a preStop hook failed");
            }
            let grace = left().max(grace.min(GRACE_MIN));
            (position, runtime.stop(&container.id, grace).await)
        });
    }

    pub(super) async fn stop_sandbox(&mut self) {
        if let Some(sandbox) = &self.pod.sandbox {
            let stopping = self.base.shared.runtime.stop(&sandbox.id, Duration::ZERO);
            let stopped = stopping.await;
            self.base.stopped(stopped).await;
        }
    }

    pub(super) async fn remove(&mut self) {
        let mut stopped = Vec::from_iter(self.pod.sandbox.take().map(|it| it.id));
        for member in &mut self.pod.members {
            stopped.extend(member.current.take().map(|it| it.id));
            stopped.extend(member.previous.take().map(|it| it.id.to_string()));
        }
        // These need no call to stop them. One that cannot be removed becomes a leftover.
        while let Some(container) = stopped.last() {
            match self.base.shared.logs.remove_container(container).await {
                Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => stopped.pop(),
                Err(_) => break,
            };
        }
        self.base.leftovers.extend(stopped);
        if let Err(error) = self.base.sweep().await {
            self.base.retry_later(&error).await;
        }
        self.base.shared.signals.released.notify_one();
    }
}
