//! How far a service is from running its spec. The leader finishes releases by it, and the API shows it.
//!
//! A release and a command about one service, such as `service scale`, ask slightly different questions:
//!
//! | | Release | Command |
//! |---|---|---|
//! | An unfinished rollout | Decides the phase | Is ignored, because it may be that of an earlier command |
//! | The slots | Are inferred from the tasks | Are those in which the planner expects a task |
//! | An exit with 0 that is not restarted | Fails a server with a port or route | Is a success |
//! | A worker between two runs | Has converged | Is starting |
//! | A task is monitored | From its start, and for longer after crashes | From when it was last found ready |

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{Mode, Nanos, ServiceSpec, Timestamp};

use crate::State;
use crate::encoding::messages::names_outside_writer;
use crate::objects::job::{Job, Outcome};
use crate::objects::migration::{can_complete, is_awaited, never_restarts};
use crate::objects::release_progress::{ActiveRelease, ReleaseFailureKind, StackObject};
use crate::objects::service::{Hold, Rollout, Service};
use crate::objects::task::{DesiredState, Slot, Task, TaskState, Waiting};

/// The number of consecutive early exits that make a crash loop.
const CRASH_LOOP_EXITS: u64 = 3;
/// The longest run that counts as a crash during startup.
const LONGEST_STARTUP: Nanos = Nanos::from_secs(60);
/// How long the report of a task's exit may take to arrive.
const REPORT_LATENCY: Nanos = Nanos(500_000_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Its last task started or completed at this time.
    Converged(Timestamp),
    /// A rollout or a monitor time, which ends by itself.
    Progressing,
    /// A migration has been running since this time.
    Migrating(Timestamp),
    /// A task has not started, and no rollout sets a deadline for it.
    Starting,
    AwaitingDependency,
    AwaitingPromotion,
    PausedByUser,
    /// Its last exit was at this time.
    CrashLooping(Timestamp),
    Failed(ReleaseFailureKind),
}

/// The reason why a service will start no further task, although fewer are running than a client
/// would wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settled {
    /// The tasks that are not running have completed, and the restart policy does not restart them.
    Completed,
    /// A task has failed and is not restarted.
    Failed,
    /// No task is expected to run: no node is eligible, or a scheduled job is between runs.
    Idle,
}

/// What a command that waits for one service is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assessment {
    pub phase: Phase,
    pub settled: Option<Settled>,
}

/// The phase of a service, with its reason.
#[derive(Debug, Clone)]
pub struct Convergence<'a> {
    pub service: &'a Service,
    pub phase: Phase,
    pub detail: String,
    /// The task that `detail` is about. A service that has converged has them only if it is optional, and
    /// has failed.
    pub task: Option<&'a Task>,
}

impl Convergence<'_> {
    pub const fn is_converged(&self) -> bool {
        matches!(self.phase, Phase::Converged(_))
    }

    pub fn is_unschedulable(&self) -> bool {
        let waiting = self
            .task
            .filter(|it| it.is_unplaced())
            .and_then(|it| it.waiting.as_deref());
        matches!(
            waiting,
            Some(
                Waiting::NoSuitableNode(_)
                    | Waiting::AddressesExhausted(_)
                    | Waiting::Volume(_)
                    | Waiting::Quota(_)
            )
        )
    }

    pub fn message(&self) -> String {
        format!("service {}: {}", self.service.name(), self.detail)
    }
}

impl State {
    /// Assesses the services that a release waits for.
    pub fn release_convergence(
        &self,
        active: ActiveRelease<'_>,
        now: Timestamp,
    ) -> Vec<Convergence<'_>> {
        let progress = active.progress;
        let mut ids = progress.changed.clone();
        if !active.is_rolling_back() {
            ids.extend(active.release.services.iter().map(|it| it.id));
        }
        ids.retain(|id| !progress.removals.contains(&StackObject::Service(*id)));
        ids.extend(&progress.obsolete_migrations);
        let services = ids.into_iter().filter_map(|id| self.service(id));
        let assess = |service| {
            let assessor = Assessor {
                state: self,
                service,
                since: progress.since,
                began: progress.index,
                now,
                command_slots: None,
            };
            let mut it = if service.spec_written > progress.index && service.was_rolled_back() {
                assessor.failed_update(progress.since)
            } else {
                assessor.assess()
            };
            if matches!(it.phase, Phase::Failed(_) | Phase::CrashLooping(_))
                && !progress.baseline.running.contains(&service.id)
                && self.is_optional(service)
            {
                it.phase = Phase::Converged(Timestamp::default());
            }
            it
        };
        let mut all: Vec<Convergence<'_>> = services.map(|it| assess(&**it)).collect();
        all.sort_by_key(|it| it.service.name());
        all
    }

    /// Returns whether other services depend on this one, but none requires it.
    pub fn is_optional(&self, service: &Service) -> bool {
        let dependencies = self.dependents(service).flat_map(ServiceSpec::depends_on);
        let mut own = dependencies
            .filter(|it| it.service == service.name())
            .peekable();
        own.peek().is_some() && own.all(|it| it.optional)
    }

    pub fn convergence<'a>(&'a self, service: &'a Service, now: Timestamp) -> Convergence<'a> {
        Assessor {
            state: self,
            service,
            since: now,
            began: u64::MAX,
            now,
            command_slots: None,
        }
        .assess()
    }

    /// Assesses a service for a command. `slots` are those that have a desired task, or whose restart
    /// policy allows no other.
    pub fn command_convergence(
        &self,
        service: &Service,
        slots: &BTreeSet<Slot>,
        now: Timestamp,
    ) -> Assessment {
        let assessor = Assessor {
            state: self,
            service,
            since: now,
            began: u64::MAX,
            now,
            command_slots: Some(slots),
        };
        Assessment {
            phase: assessor.assess().phase,
            settled: assessor.settled(),
        }
    }
}

/// Returns whether a server declares that it exits with 0 and runs again, as a queue worker does after a
/// number of jobs.
pub fn repeats(spec: &ServiceSpec) -> bool {
    let policy = spec.task_template.restart_policy.as_ref();
    !can_complete(spec) && !spec.has_clients() && policy.is_some_and(|it| it.delay.is_some())
}

/// Returns the service for which a user must act, if nothing else is left to do.
pub fn held_service<'a, 's>(services: &'a [Convergence<'s>]) -> Option<&'a Convergence<'s>> {
    let is_held =
        |it: &Convergence<'_>| matches!(it.phase, Phase::AwaitingPromotion | Phase::PausedByUser);
    let is_idle = |it: &Convergence<'_>| {
        is_held(it) || it.is_converged() || it.phase == Phase::AwaitingDependency
    };
    let held = services.iter().find(|it| is_held(it));
    held.filter(|_| services.iter().all(is_idle))
}

/// Returns the unconverged service that holds up the others.
pub fn blocking_service<'a, 's>(services: &'a [Convergence<'s>]) -> Option<&'a Convergence<'s>> {
    let pending = services.iter().filter(|it| !it.is_converged());
    pending.min_by_key(|it| match it.phase {
        Phase::Migrating(_) => 0,
        Phase::Progressing => 2,
        Phase::AwaitingDependency => 3,
        _ => 1,
    })
}

struct Assessor<'a> {
    state: &'a State,
    service: &'a Service,
    /// The start of the release. Earlier crashes count only if they form a loop.
    since: Timestamp,
    /// The log index of that start.
    began: u64,
    now: Timestamp,
    /// Set if a command asks, and not a release.
    command_slots: Option<&'a BTreeSet<Slot>>,
}

impl<'a> Assessor<'a> {
    const fn is_for_command(&self) -> bool {
        self.command_slots.is_some()
    }

    fn assess(&self) -> Convergence<'a> {
        let service = self.service;
        if let Some(task) = self.state.running_migrations(service).first() {
            return self.migrating(task);
        }
        if service.stopped || service.is_skipped() || service.spec.schedule().is_some() {
            return self.converged(Timestamp::default());
        }
        if let Some(operation) = self.state.stopping_operation(service.id) {
            let detail = format!("it is stopped for a {}", operation.spec.work.noun());
            return self.result(Phase::AwaitingDependency, &detail, None);
        }
        match (&service.job, &service.rollout) {
            (Some(job), _) => self.job(job),
            (None, Some(rollout)) if rollout.is_unfinished() && !self.is_for_command() => {
                self.rollout(rollout)
            }
            _ => self.slots(),
        }
    }

    fn settled(&self) -> Option<Settled> {
        let service = self.service;
        if service.is_skipped() {
            return Some(Settled::Completed);
        }
        if let Some(job) = &service.job {
            return self.settled_job(job);
        }
        let advances = |rollout: &Rollout| rollout.state.is_active() && rollout.hold.is_none();
        if service.stopped
            || service.rollout.as_ref().is_some_and(advances)
            || self.state.stopping_operation(service.id).is_some()
        {
            return None;
        }
        let tasks = self.newest_task_by_slot();
        let is_global = matches!(service.spec.mode, Mode::Global(_));
        let mut settled = (is_global && tasks.is_empty()).then_some(Settled::Idle);
        for task in tasks.values() {
            match self.slot(task).phase {
                Phase::Failed(_) => settled = Some(Settled::Failed),
                Phase::Converged(_) if task.has_ended() => {
                    settled = settled.or(Some(Settled::Completed))
                }
                Phase::Converged(_) | Phase::Progressing | Phase::Migrating(_) => {}
                _ => return None,
            }
        }
        settled
    }

    fn settled_job(&self, job: &Job) -> Option<Settled> {
        if job.live_runs().next().is_some() {
            return None;
        }
        if self.service.spec.schedule().is_some() {
            return Some(Settled::Idle);
        }
        let end = job.run(job.iteration)?.end.as_ref()?;
        match end.outcome {
            Outcome::Failed => Some(Settled::Failed),
            _ => (end.completed == 0).then_some(Settled::Idle),
        }
    }

    fn job(&self, job: &Job) -> Convergence<'a> {
        let run = job.run(job.iteration);
        match run.and_then(|run| Some((run, run.end.as_ref()?))) {
            Some((_, end)) if end.outcome == Outcome::Completed => self.converged(end.at),
            Some((run, end)) if end.outcome == Outcome::Failed => {
                let detail = format!("run {} failed: {}", run.number, end.err);
                self.result(
                    Phase::Failed(ReleaseFailureKind::Task),
                    &detail,
                    self.last_exit(run.started_at),
                )
            }
            _ => match self.tasks().find(|it| it.is_wanted() && !it.has_ended()) {
                Some(task) => self.pending(task),
                None => self.result(Phase::Starting, "its run has not completed", None),
            },
        }
    }

    fn rollout(&self, rollout: &Rollout) -> Convergence<'a> {
        let phase = match rollout.hold {
            Some(Hold::User) => Phase::PausedByUser,
            _ if rollout.state.is_paused() => return self.failed_update(rollout.started_at),
            Some(Hold::Promotion) => Phase::AwaitingPromotion,
            _ if rollout.awaits_dependency() => Phase::AwaitingDependency,
            _ => Phase::Progressing,
        };
        let mut new = self
            .tasks()
            .filter(|it| it.is_wanted() && it.spec_version == rollout.target);
        let task = new.find(|it| !it.is_serving() && wait_reason(it).is_some());
        let detail = match task.and_then(wait_reason) {
            Some(reason) => format!("{}: {reason}", rollout.message),
            None => rollout.message.clone(),
        };
        self.result(phase, &detail, task)
    }

    fn failed_update(&self, since: Timestamp) -> Convergence<'a> {
        let rollout = self.service.rollout.as_ref();
        let mut detail = rollout
            .map_or("its update has failed", |it| &it.message)
            .to_owned();
        let exited = self.last_exit(since);
        if let Some(task) = exited {
            detail = format!("{detail}: {}", self.explain_exit(task));
        }
        let overdue = || {
            let new = self
                .tasks()
                .filter(|it| it.meta.created_at >= since && it.running_since.is_none());
            new.min_by_key(|it| it.meta.created_at)
        };
        self.result(
            Phase::Failed(ReleaseFailureKind::Update),
            &detail,
            exited.or_else(overdue),
        )
    }

    /// Returns why a task has ended, and how to declare an exit with 0 as intended.
    fn explain_exit(&self, task: &Task) -> String {
        let reason = exit_reason(task);
        let spec = &self.service.spec;
        if task.status.state != TaskState::Complete || spec.has_clients() {
            reason
        } else if can_complete(spec) {
            format!(
                "{reason}, although it was running before; if it is meant to run once, set \
                 x-swarmr.kind: job"
            )
        } else {
            format!(
                "{reason}; if it is meant to run once, set restart: \"no\"; if it is meant to exit and \
                 run again, set deploy.restart_policy.delay"
            )
        }
    }

    fn slots(&self) -> Convergence<'a> {
        let tasks = self.newest_task_by_slot();
        let mut converged_at = Timestamp::default();
        let mut pending = Vec::new();
        for task in tasks.values() {
            let slot = self.slot(task);
            match slot.phase {
                Phase::Converged(at) => converged_at = converged_at.max(at),
                Phase::Failed(_) | Phase::CrashLooping(_) => return slot,
                _ => pending.push(slot),
            }
        }
        if let Some(slot) = blocking_service(&pending) {
            return slot.clone();
        }
        match &self.service.spec.mode {
            Mode::Replicated(mode) if (tasks.len() as u64) < mode.replicas.unwrap_or(1) => {
                self.result(Phase::Starting, "its tasks are being created", None)
            }
            _ => self.converged(converged_at),
        }
    }

    /// Assesses a slot by its newest task.
    fn slot(&self, task: &'a Task) -> Convergence<'a> {
        let service = self.service;
        // An update that tolerates failures can complete while old tasks still serve.
        if let Some(rollout) = service.rollout.as_ref().filter(|it| it.failures > 0)
            && !self.is_for_command()
            && !rollout.state.is_rollback()
            && task.spec_version != service.spec_version
            && service.spec.ordered().is_none()
        {
            let detail = "its update has ended with tasks of the earlier spec";
            return self.result(
                Phase::Failed(ReleaseFailureKind::Update),
                detail,
                self.last_exit(rollout.started_at),
            );
        }
        let may_finish = || {
            if self.is_for_command() {
                !task.is_wanted()
            } else {
                self.may_finish()
            }
        };
        if task.status.state == TaskState::Complete && may_finish() {
            return self.converged(task.status.applied_at);
        }
        if !task.is_wanted() {
            let detail = format!(
                "a task has ended, and its restart policy allows no further attempt: {}",
                exit_reason(task)
            );
            return self.result(Phase::Failed(ReleaseFailureKind::Task), &detail, Some(task));
        }
        let crashed_after = self.longest_failed_run(task);
        if !self.is_for_command()
            && task.restarts.count > 0
            && task.restarts.streak == 0
            && crashed_after.is_none()
            && self.may_run_again(task)
        {
            return self.converged(service.meta.created_at);
        }
        let is_serving = task.is_serving() && self.state.is_on_live_node(task);
        let Some(since) = task.running_since.filter(|_| is_serving) else {
            return self.pending(task);
        };
        // A stack without releases has no migrations, but its dependants wait all the same.
        if service.spec.stack().is_some() && self.state.is_job(service) {
            return self.migrating(task);
        }
        // A completed rollout has monitored its tasks by its own policy.
        let completed_at = service.rollout.as_ref().and_then(|it| it.completed_at);
        let was_monitored = task.restarts.streak == 0
            && crashed_after.is_none()
            && task.in_rollout
            && completed_at.is_some_and(|at| at >= since);
        let monitored_from = if self.is_for_command() {
            since.max(task.status.applied_at)
        } else {
            // A task must outlive its predecessors to show that it does not crash as they did.
            let to_outlive = crashed_after.max(self.longest_failed_startup(task));
            since + to_outlive.unwrap_or(Nanos::ZERO)
        };
        if was_monitored
            || monitored_from + service.spec.update_policy().monitor + REPORT_LATENCY <= self.now
        {
            self.converged(since)
        } else {
            self.result(
                Phase::Progressing,
                "verifying that its tasks are stable",
                Some(task),
            )
        }
    }

    /// Returns whether an exit with 0 can be a success. A rollout decides whether it came too early.
    fn may_finish(&self) -> bool {
        let spec = &self.service.spec;
        can_complete(spec) && (self.state.is_job(self.service) || !spec.has_clients())
    }

    /// Returns whether a server works although the task's predecessor has exited with 0.
    fn may_run_again(&self, task: &Task) -> bool {
        let spec = &self.service.spec;
        let monitor = spec.update_policy().monitor;
        let has_stayed_up = |other: &Task| {
            let since = other.running_since.filter(|_| other.has_ended());
            other.slot == task.slot
                && other.spec_version == task.spec_version
                && since.is_some_and(|since| other.status.applied_at - since > monitor)
        };
        repeats(spec)
            || (!spec.has_clients()
                && (task.spec_version < self.began || self.tasks().any(has_stayed_up)))
    }

    /// Returns the longest run among the task's predecessors that have failed during the release.
    fn longest_failed_run(&self, task: &Task) -> Option<Nanos> {
        self.failed_runs(task, self.since).max()
    }

    /// Returns how long the tasks of a crash loop last, even if it began before the release.
    fn longest_failed_startup(&self, task: &Task) -> Option<Nanos> {
        if task.restarts.streak < 2 {
            return None;
        }
        self.failed_runs(task, Timestamp::default())
            .filter(|run| *run <= LONGEST_STARTUP)
            .max()
    }

    fn failed_runs(&self, task: &Task, since: Timestamp) -> impl Iterator<Item = Nanos> {
        self.tasks()
            .filter(move |other| other.slot == task.slot && other.spec_version == task.spec_version)
            .filter(move |other| other.meta.created_at >= since && other.has_failed())
            .filter_map(|failed| Some(failed.status.applied_at - failed.running_since?))
    }

    fn pending(&self, task: &'a Task) -> Convergence<'a> {
        if !self.is_for_command()
            && task.restarts.streak > 0
            && let Some(refused) = self.last_exit(self.since)
            && names_outside_writer(&refused.status.err)
        {
            let phase = Phase::Failed(ReleaseFailureKind::Task);
            return self.result(phase, &refused.status.err, Some(refused));
        }
        // A long run ends the streak.
        let crashes_slowly = task.restarts.count >= CRASH_LOOP_EXITS
            && !self.state.is_job(self.service)
            && self.longest_failed_run(task).is_some();
        if task.restarts.streak >= CRASH_LOOP_EXITS || crashes_slowly || self.keeps_completing(task)
        {
            let exited = self.last_exit(Timestamp::default());
            let reason = exited
                .map(|exited| self.explain_exit(exited))
                .or_else(|| wait_reason(task));
            let detail = format!("a task keeps failing: {}", reason.unwrap_or_default());
            // A task is created as soon as its predecessor has exited.
            return self.result(Phase::CrashLooping(task.meta.created_at), &detail, exited);
        }
        let phase = match task.waiting.as_deref() {
            Some(Waiting::Dependency(_)) => Phase::AwaitingDependency,
            _ => Phase::Starting,
        };
        let reason = wait_reason(task);
        self.result(
            phase,
            reason.as_deref().unwrap_or("its tasks are starting"),
            Some(task),
        )
    }

    /// Exits with 0 make no streak, as when a server puts itself into the background.
    fn keeps_completing(&self, task: &Task) -> bool {
        let monitor = self.service.spec.update_policy().monitor;
        task.restarts.count >= CRASH_LOOP_EXITS
            && task.restarts.streak == 0
            && self.last_exit(Timestamp::default()).is_some_and(|it| {
                it.running_since
                    .is_none_or(|since| it.status.applied_at - since <= monitor)
            })
    }

    /// Leaves out the slots that were given up, such as those of a global service on lost nodes.
    fn newest_task_by_slot(&self) -> BTreeMap<Slot, &'a Task> {
        let mut newest = self.state.newest_tasks(self.service.id);
        if let Some(slots) = self.command_slots {
            newest.retain(|slot, _| slots.contains(slot));
            return newest;
        }
        let never_restarts = never_restarts(&self.service.spec);
        newest.retain(|slot, task| {
            // Such a task gets no successor when it loses its node.
            let is_final = never_restarts
                && slot.node().is_none()
                && task.spec_version == self.service.spec_version;
            let is_expected = slot.node().is_none()
                || task.node.is_none()
                || (self.state.is_on_live_node(task)
                    && (task.is_wanted() || task.spec_version == self.service.spec_version));
            is_expected
                && task.desired != DesiredState::Remove
                && (task.is_wanted() || task.ended_by_itself() || is_final)
        });
        newest
    }

    /// Returns the newest task from `since` on that has ended unexpectedly.
    fn last_exit(&self, since: Timestamp) -> Option<&'a Task> {
        let must_run = !self.may_finish();
        self.tasks()
            .filter(|it| it.meta.created_at >= since)
            .filter(|it| it.has_failed() || (must_run && it.ended_by_itself()))
            .max_by_key(|it| it.meta.created_at)
    }

    fn tasks(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.state.tasks_of(self.service.id).map(|task| &**task)
    }

    fn migrating(&self, task: &'a Task) -> Convergence<'a> {
        let since = task.running_since.unwrap_or(task.status.applied_at);
        let spec = &self.service.spec;
        let detail = if spec.mode.is_job() || is_awaited(spec, self.state.dependents(self.service))
        {
            "waiting for the migration to finish"
        } else {
            "waiting for the job to exit; if it is meant to keep running, set x-swarmr.kind: server, and \
             deploy with --supersede"
        };
        self.result(Phase::Migrating(since), detail, Some(task))
    }

    fn converged(&self, at: Timestamp) -> Convergence<'a> {
        self.result(Phase::Converged(at), "", None)
    }

    fn result(&self, phase: Phase, detail: &str, task: Option<&'a Task>) -> Convergence<'a> {
        Convergence {
            service: self.service,
            phase,
            detail: detail.to_owned(),
            task,
        }
    }
}

fn wait_reason(task: &Task) -> Option<String> {
    let waiting = task.waiting.as_ref().map(ToString::to_string);
    let unready = task
        .detail()
        .filter(|it| !it.ready)
        .map(|it| it.reason.clone());
    let reasons = [waiting, Some(task.status.err.to_string()), unready];
    reasons.into_iter().flatten().find(|it| !it.is_empty())
}

fn exit_reason(task: &Task) -> String {
    match task.status.state {
        TaskState::Complete => "it exited with code 0".to_owned(),
        _ if !task.has_failed() => "it was stopped, or its node was lost".to_owned(),
        _ => task.status.err.to_string(),
    }
}
