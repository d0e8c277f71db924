//! Waits for a service to converge and displays its progress.
//!
//! [`ServiceWatch`] has the lines and the outcome, and `draw` displays the lines. `poll` waits for
//! operations on volumes.

mod draw;
mod poll;

use std::time::Duration;

use clap::Args;
pub(crate) use swarmr_client::watch::{Line, Operation, PollTimer, task_error};
use swarmr_client::watch::{ServiceWatch, WaitStatus};
use swarmr_spec::{Nanos, parse};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
pub(crate) use draw::ProgressRenderer;
pub(crate) use poll::{Step, Wait, WaitFlags};

/// The delay before a failed request is repeated.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long polls may fail consecutively. A leader election takes far less time.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ProgressFlags {
    /// Exit immediately instead of waiting until the service's tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Maximum time to wait for the tasks, such as 5m; the change continues afterwards [default: no
    /// limit]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    wait_timeout: Option<Nanos>,
}

impl ProgressFlags {
    pub(crate) const fn new(
        detach: Option<bool>,
        quiet: bool,
        wait_timeout: Option<Nanos>,
    ) -> Self {
        Self {
            detach,
            quiet,
            wait_timeout,
        }
    }

    /// Returns the flags for a command that always waits.
    pub(crate) const fn waiting(quiet: bool) -> Self {
        Self {
            detach: None,
            quiet,
            wait_timeout: None,
        }
    }

    /// Returns the flags for a caller that waits for several services and reports progress itself.
    pub(crate) const fn silent(wait_timeout: Option<Nanos>) -> Self {
        Self {
            detach: None,
            quiet: true,
            wait_timeout,
        }
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.detach == Some(true)
    }

    pub(crate) const fn is_quiet(&self) -> bool {
        self.quiet
    }

    pub(crate) const fn timeout(&self) -> Option<Nanos> {
        self.wait_timeout
    }

    /// Returns these flags with a time limit, unless they have one.
    pub(crate) fn or_timeout(&self, timeout: Nanos) -> Self {
        Self {
            wait_timeout: self.wait_timeout.or(Some(timeout)),
            ..self.clone()
        }
    }
}

/// Waits until the service has converged and stayed converged for its monitoring period.
pub(crate) async fn wait(
    context: &Context,
    service: &str,
    operation: Operation,
    flags: &ProgressFlags,
) -> Result<(), Failure> {
    if flags.is_detached() {
        return Ok(());
    }
    let mut watcher = Watcher {
        context,
        service,
        watch: ServiceWatch::new(service, operation),
        renderer: ProgressRenderer::new(flags.quiet),
        started: Instant::now(),
        last_response: Instant::now(),
    };
    let deadline = flags
        .wait_timeout
        .map(|length| Instant::now() + length.to_std());
    // From here on, SIGINT produces a message instead of killing the process.
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
    let timer = PollTimer::start();
    loop {
        if let Some(outcome) = watcher.step().await? {
            return outcome;
        }
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(watcher.timeout_failure());
        }
        tokio::select! {
            () = timer.tick() => {}
            _ = interrupt.recv() => return Err(interrupted(service)),
        }
    }
}

fn interrupted(service: &str) -> Failure {
    Failure::new(
        Exit::Interrupted,
        "interrupted: the operation continues in the background",
    )
    .next(format!(
        "Use \"swarmr service ps {service}\" to check progress."
    ))
}

struct Watcher<'a> {
    context: &'a Context,
    service: &'a str,
    watch: ServiceWatch,
    renderer: ProgressRenderer,
    started: Instant,
    /// When the daemon last responded.
    last_response: Instant,
}

impl Watcher<'_> {
    /// Polls once. Returns `Some` with the outcome when the wait is over.
    async fn step(&mut self) -> Result<Option<Result<(), Failure>>, Failure> {
        let polled = self
            .watch
            .poll(&self.context.client, self.started.elapsed());
        let progress = match polled.await.map_err(Failure::from) {
            Ok(progress) => progress,
            // A leader election may be in progress. The poll is read-only, so retrying is safe.
            Err(failure) if self.may_recover(&failure) => return Ok(None),
            Err(failure) => return Err(failure),
        };
        self.last_response = Instant::now();
        if !progress.lines.is_empty() {
            self.renderer.paint(&progress.lines);
        }
        for note in &progress.notes {
            self.context.say(note);
        }
        let service = self.service;
        let (exit, advice) = match &progress.status {
            WaitStatus::Waiting => return Ok(None),
            WaitStatus::Converged | WaitStatus::AwaitsPromotion(_) => return Ok(Some(Ok(()))),
            WaitStatus::Paused(_) => (
                Exit::RolledBack,
                Some(format!(
                    "\"swarmr service ps {service}\" shows the cause. Fix it with \"swarmr service update \
                 {service}\", or roll back with \"swarmr service rollback {service}\"."
                )),
            ),
            WaitStatus::RollbackPaused(_) => (Exit::RolledBack, None),
            WaitStatus::RunEnded(_) => (
                Exit::JobFailed,
                Some(format!(
                    "\"swarmr service ps {service}\" shows the failed tasks, and \"swarmr service logs \
                 {service}\" their output. \"swarmr service run-now {service}\" runs the job again."
                )),
            ),
            WaitStatus::TaskFailed(_) => (
                Exit::JobFailed,
                Some(format!(
                    "\"swarmr service ps {service}\" shows the task. Retry with \"swarmr service restart {service}\"."
                )),
            ),
            WaitStatus::RolledBack(_) => (
                Exit::RolledBack,
                Some(format!(
                    "The service runs its previous spec. \"swarmr service ps {service}\" shows what failed."
                )),
            ),
            WaitStatus::CrashLoop(_) => (
                Exit::Error,
                Some(format!(
                    "\"swarmr logs {service}\" shows its output. It is restarted until you update the service, or \
                 remove it with \"swarmr service rm {service}\"."
                )),
            ),
            WaitStatus::ClosedPort(_) => (
                Exit::TimedOut,
                Some(
                    "Check the route's port, and that the application listens on 0.0.0.0."
                        .to_owned(),
                ),
            ),
        };
        let failure = Failure::new(exit, progress.status.failure().unwrap_or_default());
        Ok(Some(Err(match advice {
            Some(advice) => failure.next(advice),
            None => failure,
        })))
    }

    fn may_recover(&self, failure: &Failure) -> bool {
        matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
            && self.last_response.elapsed() < RETRY_TIMEOUT
    }

    fn timeout_failure(&self) -> Failure {
        match self.watch.unschedulable_reason() {
            Some(reason) => Failure::new(
                Exit::Unschedulable,
                format!("tasks cannot be scheduled: {reason}"),
            ),
            None => Failure::new(
                Exit::TimedOut,
                "timed out: the service has not converged; the operation continues in the background",
            ),
        }
        .next(format!(
            "Use \"swarmr service ps {}\" to check progress.",
            self.service
        ))
    }
}
