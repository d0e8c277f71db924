//! Follows a change of one service to its outcome, for the CLI and the web UI.
//!
//! The daemon judges. `snapshot` reads its responses, and `tracker` turns them into lines and an outcome
//! without I/O.

mod snapshot;
mod timer;
mod tracker;

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_api_types::service::{Convergence, UpdateStatus};
use swarmr_api_types::task_reason::TaskReason;
use swarmr_api_types::{Service, Task};
use swarmr_spec::Schedule;

pub use self::snapshot::task_error;
use self::snapshot::{paused_before, snapshot};
pub use self::timer::PollTimer;
pub use self::tracker::{Line, WaitStatus};
use self::tracker::{Snapshot, Tracker};
use crate::deploy::{runs_once, stack_services};
use crate::{Client, ClientError, api, filters};

/// The operation being waited for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Whether the user requested a rollback.
    pub rollback_requested: bool,
    /// The start time of the update that preceded this operation.
    pub before: Option<String>,
    /// The job run to wait for, or `None` for the latest.
    pub run: Option<u64>,
    /// Whether a task that keeps exiting ends the wait.
    fails_on_crash_loop: bool,
    /// Whether tasks that are running have not reached the goal yet, as with a migration.
    awaits_completion: bool,
}

impl Operation {
    pub const fn create() -> Self {
        Self {
            rollback_requested: false,
            before: None,
            run: None,
            fails_on_crash_loop: false,
            awaits_completion: false,
        }
    }

    /// Waits for one run of a job.
    pub const fn run(number: u64) -> Self {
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
    pub fn update(before: Option<UpdateStatus>) -> Self {
        Self {
            rollback_requested: false,
            before: before.as_ref().map(update_start_time),
            run: None,
            fails_on_crash_loop: false,
            awaits_completion: false,
        }
    }

    pub fn rollback(before: Option<UpdateStatus>) -> Self {
        Self {
            rollback_requested: true,
            ..Self::update(before)
        }
    }

    /// Waits for the update or the rollback that was `paused`.
    pub fn resume(paused: Option<&UpdateStatus>) -> Self {
        Self {
            rollback_requested: paused.is_some_and(|it| it.state.is_rollback()),
            ..Self::update(None)
        }
    }

    #[must_use]
    pub fn failing_on_crash_loop(self) -> Self {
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

/// The result of one poll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    pub lines: Vec<Line>,
    /// What the user must know about a success.
    pub notes: Vec<String>,
    pub status: WaitStatus,
}

/// The wait for one operation on one service.
#[derive(Debug)]
pub struct ServiceWatch {
    service: String,
    operation: Operation,
    tracker: Tracker,
}

impl ServiceWatch {
    pub fn new(service: &str, operation: Operation) -> Self {
        Self {
            service: service.to_owned(),
            tracker: Tracker::new(operation.rollback_requested),
            operation,
        }
    }

    /// Returns why tasks were unschedulable at the last poll, if any were.
    pub fn unschedulable_reason(&self) -> Option<&str> {
        self.tracker.unschedulable_reason()
    }

    /// Reads the service's state. `elapsed` is the time since the change.
    pub async fn poll(
        &mut self,
        client: &Client,
        elapsed: Duration,
    ) -> Result<Progress, ClientError> {
        let (service, snapshot) = self.snapshot(client).await?;
        if let Some(schedule) = service.spec.schedule()
            && self.operation.run.is_none()
        {
            // A scheduled job starts no tasks until its next run is due.
            return Ok(Progress {
                lines: Vec::new(),
                notes: vec![next_run(schedule, &service)],
                status: WaitStatus::Converged,
            });
        }
        let view = self.tracker.evaluate(&snapshot, elapsed);
        let (mut lines, mut status) = (view.lines, view.wait_status);
        let is_running =
            snapshot.settled.is_none() && snapshot.tasks.iter().any(|it| it.state == "running");
        if status == WaitStatus::Converged
            && is_running
            && (self.operation.awaits_completion
                || (snapshot.convergence.is_none() && Self::is_migration(client, &service).await?))
        {
            self.operation.awaits_completion = true;
            status = WaitStatus::Waiting;
        }
        let is_migrating =
            snapshot.convergence == Some(Convergence::Migrating) && !service.spec.mode.is_job();
        if (self.operation.awaits_completion || is_migrating) && snapshot.settled.is_none() {
            // Its task is meant to exit, so stability says nothing.
            lines.retain(|line| line.id != "verify");
        }
        // During an update, its failure policy decides.
        if status == WaitStatus::Waiting && snapshot.update.is_none() {
            let closed_port = || closed_port(&service, &snapshot, elapsed);
            status = self
                .crash_loop(&snapshot)
                .or_else(closed_port)
                .unwrap_or(status);
        }
        let notes = match &status {
            // Closed ports, and images that could not be refreshed.
            WaitStatus::Converged => {
                let running = snapshot.tasks.iter().filter(|task| task.state == "running");
                let warned = running.filter(|task| task.reason == Some(TaskReason::Warning));
                Vec::from_iter(BTreeSet::from_iter(warned.map(|task| task.error.clone())))
            }
            WaitStatus::AwaitsPromotion(message) => vec![format!("service {message}")],
            _ => Vec::new(),
        };
        Ok(Progress {
            lines,
            notes,
            status,
        })
    }

    /// A migration that is still running may yet fail, and managers of 0.3.0 do not say that it is one.
    async fn is_migration(client: &Client, service: &Service) -> Result<bool, ClientError> {
        let spec = &*service.spec;
        let Some(stack) = spec
            .stack()
            .filter(|_| spec.task_template.restart_policy.is_some() && !spec.mode.is_job())
        else {
            return Ok(false);
        };
        let others = stack_services(client, stack).await?;
        Ok(runs_once(spec, others.iter().map(|other| &*other.spec)))
    }

    fn crash_loop(&self, snapshot: &Snapshot) -> Option<WaitStatus> {
        let task = snapshot.tasks.iter().find(|task| task.is_crash_looping());
        let task = task.filter(|_| self.operation.fails_on_crash_loop)?;
        Some(WaitStatus::CrashLoop(task.error.clone()))
    }

    async fn snapshot(&self, client: &Client) -> Result<(Service, Snapshot), ClientError> {
        let request = api::services::inspect(&self.service).query(&[("settled", "true")]);
        let service = client.call(request).await?;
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
        let mut tasks = client.call(request).await?;
        // The slots up to an ordered service's partition keep their old tasks, which count as done.
        if let Some(ordered) = service.spec.ordered().filter(|it| it.partition > 0) {
            let is_kept = |task: &Task| task.slot.is_some_and(|slot| slot <= ordered.partition);
            let request = api::tasks::list().filters(&filter_pairs[..1]);
            let all = client.call(request).await?;
            tasks.retain(|task| !is_kept(task));
            tasks.extend(all.into_iter().filter(is_kept));
        }
        let nodes = client.call(api::nodes::list()).await?;
        let snapshot = snapshot(&service, &tasks, &nodes, &self.operation);
        Ok((service, snapshot))
    }
}

/// A new service has no update that could fail at its progress deadline.
fn closed_port(service: &Service, snapshot: &Snapshot, elapsed: Duration) -> Option<WaitStatus> {
    let deadline = service.spec.update_policy().progress_deadline?;
    if elapsed < deadline.to_std() {
        return None;
    }
    let mut tasks = snapshot.tasks.iter();
    let task =
        tasks.find(|it| it.state == "starting" && it.reason == Some(TaskReason::AwaitingPort))?;
    Some(WaitStatus::ClosedPort(format!(
        "timed out after {deadline} of {}",
        task.error
    )))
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
