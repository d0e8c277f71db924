//! Waits for a service to converge and displays its progress.
//!
//! This module polls the daemon, which judges. `tracker` turns snapshots into lines and an outcome
//! without I/O, and `draw` displays the lines. `poll` waits for operations on volumes.

mod draw;
mod poll;
mod snapshot;
mod tracker;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use swarmr_api_types::service::{Convergence, UpdateStatus};
use swarmr_api_types::task_reason::TaskReason;
use swarmr_api_types::{Service, Task};
use swarmr_client::api;
use swarmr_client::deploy::{runs_once, stack_services};
use swarmr_spec::{Nanos, Schedule, parse};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};
pub(crate) use draw::ProgressRenderer;
pub(crate) use poll::{Step, Wait, WaitFlags};
pub(crate) use snapshot::task_error;
pub(crate) use tracker::Line;

use snapshot::{paused_before, snapshot};
use tracker::{Snapshot, Tracker, WaitStatus};

pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(200);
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

/// The operation being waited for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Operation {
    /// Whether the user requested a rollback.
    rollback_requested: bool,
    /// The start time of the update that preceded this operation.
    before: Option<String>,
    /// The job run to wait for, or `None` for the latest.
    run: Option<u64>,
    /// Whether a task that keeps exiting ends the wait.
    fails_on_crash_loop: bool,
    /// Whether tasks that are running have not reached the goal yet, as with a migration.
    awaits_completion: bool,
}

impl Operation {
    pub(crate) const fn create() -> Self {
        Self {
            rollback_requested: false,
            before: None,
            run: None,
            fails_on_crash_loop: false,
            awaits_completion: false,
        }
    }

    /// Waits for one run of a job.
    pub(crate) const fn run(number: u64) -> Self {
        Self {
            rollback_requested: false,
            before: None,
            run: Some(number),
            fails_on_crash_loop: false,
            awaits_completion: false,
        }
    }

    /// Waits for an update. `before` is the previous update's status, which must not be mistaken
    /// for this one's.
    pub(crate) fn update(before: Option<UpdateStatus>) -> Self {
        Self {
            rollback_requested: false,
            before: before.as_ref().map(update_start_time),
            run: None,
            fails_on_crash_loop: false,
            awaits_completion: false,
        }
    }

    pub(crate) fn rollback(before: Option<UpdateStatus>) -> Self {
        Self {
            rollback_requested: true,
            ..Self::update(before)
        }
    }

    #[must_use]
    pub(crate) fn awaiting_completion(self) -> Self {
        Self {
            awaits_completion: true,
            ..self
        }
    }

    #[must_use]
    pub(crate) fn failing_on_crash_loop(self) -> Self {
        Self {
            fails_on_crash_loop: true,
            ..self
        }
    }
}

/// Returns an update's start time, which identifies it.
fn update_start_time(update: &UpdateStatus) -> String {
    update
        .started_at
        .map(|at| at.to_string())
        .unwrap_or_default()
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
        tracker: Tracker::new(operation.rollback_requested),
        operation,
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
    loop {
        if let Some(outcome) = watcher.step().await? {
            return outcome;
        }
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(watcher.timeout_failure());
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_PERIOD) => {}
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
    operation: Operation,
    tracker: Tracker,
    renderer: ProgressRenderer,
    started: Instant,
    /// When the daemon last responded.
    last_response: Instant,
}

impl Watcher<'_> {
    /// Polls once. Returns `Some` with the outcome when the wait is over.
    async fn step(&mut self) -> Result<Option<Result<(), Failure>>, Failure> {
        let (service, snapshot) = match self.snapshot().await {
            Ok(seen) => seen,
            // A leader election may be in progress. The poll is read-only, so retrying is safe.
            Err(failure) if self.may_recover(&failure) => return Ok(None),
            Err(failure) => return Err(failure),
        };
        self.last_response = Instant::now();
        if let Some(schedule) = service.spec.schedule()
            && self.operation.run.is_none()
        {
            // A scheduled job starts no tasks until its next run is due.
            self.context.say(&next_run(schedule, &service));
            return Ok(Some(Ok(())));
        }
        let mut view = self.tracker.evaluate(&snapshot, self.started.elapsed());
        let is_running =
            snapshot.settled.is_none() && snapshot.tasks.iter().any(|it| it.state == "running");
        if view.wait_status == WaitStatus::Converged
            && is_running
            && (self.operation.awaits_completion
                || (snapshot.convergence.is_none() && self.is_migration(&service).await?))
        {
            self.operation.awaits_completion = true;
            view.wait_status = WaitStatus::Waiting;
        }
        let is_migrating =
            snapshot.convergence == Some(Convergence::Migrating) && !service.spec.mode.is_job();
        if (self.operation.awaits_completion || is_migrating) && snapshot.settled.is_none() {
            // Its task is meant to exit, so stability says nothing.
            view.lines.retain(|line| line.id != "verify");
        }
        self.renderer.paint(&view.lines);
        if matches!(view.wait_status, WaitStatus::Converged) {
            // Warn about closed ports and images that could not be refreshed, even with --quiet.
            let running = snapshot.tasks.iter().filter(|task| task.state == "running");
            let warned = running.filter(|task| task.reason == Some(TaskReason::Warning));
            for warning in BTreeSet::from_iter(warned.map(|task| task.error.as_str())) {
                self.context.say(warning);
            }
        }
        Ok(match view.wait_status {
            WaitStatus::Waiting => {
                let closed_port = || self.closed_port(&service, &snapshot);
                self.crash_loop(&snapshot).or_else(closed_port).map(Err)
            }
            WaitStatus::Converged => Some(Ok(())),
            // The requested step succeeded. The user decides whether to promote the update.
            WaitStatus::AwaitsPromotion(message) => {
                self.context.say(&format!("service {message}"));
                Some(Ok(()))
            }
            WaitStatus::Paused(message) => Some(Err(Failure::new(
                Exit::RolledBack,
                format!("service update paused: {message}"),
            )
            .next(format!(
                "\"swarmr service ps {service}\" shows the cause. Fix it with \"swarmr service update \
                 {service}\", or roll back with \"swarmr service rollback {service}\".",
                service = self.service
            )))),
            WaitStatus::RollbackPaused(message) => Some(Err(Failure::new(
                Exit::RolledBack,
                format!("service rollback paused: {message}"),
            ))),
            WaitStatus::RunEnded(message) => Some(Err(Failure::new(Exit::JobFailed, message).next(
                format!(
                    "\"swarmr service ps {service}\" shows the failed tasks, and \"swarmr service logs \
                     {service}\" their output. \"swarmr service run-now {service}\" runs the job again.",
                    service = self.service
                ),
            ))),
            WaitStatus::TaskFailed(error) => Some(Err(Failure::new(
                Exit::JobFailed,
                format!("a task has failed and its restart policy allows no further attempt: {error}"),
            )
            .next(format!(
                "\"swarmr service ps {service}\" shows the task. Retry with \"swarmr service restart {service}\".",
                service = self.service
            )))),
            WaitStatus::RolledBack(message) => Some(Err(Failure::new(
                Exit::RolledBack,
                format!("service rolled back: {message}"),
            )
            .next(format!(
                "The service runs its previous spec. \"swarmr service ps {}\" shows what failed.",
                self.service
            )))),
        })
    }

    /// A migration that is still running may yet fail, and managers of 0.3.0 do not say that it is one.
    async fn is_migration(&self, service: &Service) -> Result<bool, Failure> {
        let spec = &*service.spec;
        let Some(stack) = spec
            .stack()
            .filter(|_| spec.task_template.restart_policy.is_some() && !spec.mode.is_job())
        else {
            return Ok(false);
        };
        let others = stack_services(&self.context.client, stack).await?;
        Ok(runs_once(spec, others.iter().map(|other| &*other.spec)))
    }

    fn crash_loop(&self, snapshot: &Snapshot) -> Option<Failure> {
        // During an update, its failure policy decides.
        if !self.operation.fails_on_crash_loop || snapshot.update.is_some() {
            return None;
        }
        let task = snapshot.tasks.iter().find(|task| task.is_crash_looping())?;
        let failure = Failure::error(format!("a task keeps exiting: {}", task.error));
        Some(failure.next(format!(
            "\"swarmr logs {service}\" shows its output. It is restarted until you update the service, or \
             remove it with \"swarmr service rm {service}\".",
            service = self.service
        )))
    }

    /// A new service has no update that could fail at its progress deadline.
    fn closed_port(&self, service: &Service, snapshot: &Snapshot) -> Option<Failure> {
        let deadline = service.spec.update_policy().progress_deadline?;
        if snapshot.update.is_some() || self.started.elapsed() < deadline.to_std() {
            return None;
        }
        let task = snapshot
            .tasks
            .iter()
            .find(|it| it.state == "starting" && it.reason == Some(TaskReason::AwaitingPort))?;
        let failure = Failure::new(
            Exit::TimedOut,
            format!("timed out after {deadline} of {}", task.error),
        );
        Some(failure.next("Check the route's port, and that the application listens on 0.0.0.0."))
    }

    fn may_recover(&self, failure: &Failure) -> bool {
        matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
            && self.last_response.elapsed() < RETRY_TIMEOUT
    }

    async fn snapshot(&self) -> Result<(Service, Snapshot), Failure> {
        let request = api::services::inspect(self.service).query(&[("settled", "true")]);
        let service = self.context.call(request).await?;
        let mut filter_pairs = vec![("service".to_owned(), service.id.to_string())];
        let keeps_old_pods = service
            .spec
            .workload()
            .is_some_and(|it| it.update_on_delete);
        if !keeps_old_pods && paused_before(&service, &self.operation).is_none() {
            filter_pairs.push(("_up-to-date".to_owned(), "true".to_owned()));
        }
        let filters = filters(&filter_pairs).unwrap_or_default();
        let request = api::tasks::list().query(&[("filters", &filters)]);
        let mut tasks = self.context.call(request).await?;
        // The slots up to an ordered service's partition keep their old tasks, which count as done.
        if let Some(ordered) = service.spec.ordered().filter(|it| it.partition > 0) {
            let is_kept = |task: &Task| task.slot.is_some_and(|slot| slot <= ordered.partition);
            let request = api::tasks::list().filters(&filter_pairs[..1]);
            let all = self.context.call(request).await?;
            tasks.retain(|task| !is_kept(task));
            tasks.extend(all.into_iter().filter(is_kept));
        }
        let nodes = self.context.call(api::nodes::list()).await?;
        let snapshot = snapshot(&service, &tasks, &nodes, &self.operation);
        Ok((service, snapshot))
    }

    fn timeout_failure(&self) -> Failure {
        match self.tracker.unschedulable_reason() {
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

/// Describes when a schedule's next run is due.
fn next_run(schedule: &Schedule, service: &Service) -> String {
    let next = service.job_status.as_ref().and_then(|it| it.next_execution);
    match (schedule.clock(), next) {
        _ if schedule.suspended => "the schedule is suspended: no run is due".to_owned(),
        (Ok(clock), Some(next)) => format!("next run at {}", clock.show(next)),
        _ => "no run is due within eight years".to_owned(),
    }
}
