//! The pause of a service's last task while it has no clients.
//!
//! A paused task stays a backend on all nodes. The kernel accepts connections for it, so none is
//! lost, whenever it arrives. The watch on its traffic begins before the pause and sees them too.

use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_runtime::traffic::TrafficWatch;
use swarmr_spec::TaskId;
use swarmr_spec::extension::{Autoscale, ContainerRole};
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::{PAUSED, TaskState};
use tokio::time::Instant;

use super::PodWorker;
use super::checks::Monitor;
use crate::task::fence::Permit;
use crate::task::idle::{IdleTasks, set_paused};
use crate::worker::sleep_until;

/// The shortest time without clients before a pause, whatever the service's settings.
const IDLE_TIME_MIN: Duration = Duration::from_secs(1);
/// Number of checks for clients within that time.
const CHECKS: u32 = 5;
/// Maximum interval between checks, which also follow the service's schedules.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Idleness {
    /// Present while the task may be paused.
    watch: Option<Watch>,
    check_at: Option<Instant>,
    /// The containers that may be paused. Empty while the task runs.
    paused: Vec<String>,
    /// A client has arrived during the pause, or the pause has failed.
    must_resume: bool,
    /// Whether this worker or an earlier one may ever have paused the task.
    pub(super) was_paused: bool,
    /// Why the task cannot be paused.
    pub(super) problem: Option<String>,
}

struct Watch {
    /// The process in whose network namespace it is.
    pid: i64,
    traffic: Box<dyn TrafficWatch>,
    quiet_since: Instant,
}

impl Idleness {
    /// Ends the pause, and lets the time without clients begin again.
    fn wake(&mut self) {
        self.must_resume = true;
        if let Some(watch) = &mut self.watch {
            watch.quiet_since = Instant::now();
        }
    }

    /// Waits until a check is due, or the paused task is needed. Cancel safe.
    pub(super) async fn changed(&mut self, tasks: &IdleTasks, task: TaskId) {
        if self.paused.is_empty() {
            return sleep_until(self.check_at).await;
        }
        let Some(watch) = self.watch.as_mut().filter(|_| !self.must_resume) else {
            return;
        };
        tokio::select! {
            () = watch.traffic.next_arrival() => self.wake(),
            () = tasks.needed(task) => {}
            () = sleep_until(self.check_at) => {}
        }
    }
}

impl PodWorker {
    /// Has the containers resumed that an earlier agent may have left paused. Clients may have
    /// arrived since, and the record may lack the pause.
    pub(super) fn inherit_pause(&mut self) {
        if self.config.pause_policy.is_none() && self.base.record.message != PAUSED {
            return;
        }
        let containers = self.unadopted.clone();
        self.idleness.was_paused = !containers.is_empty();
        if self.idleness.was_paused {
            let tasks = &self.base.shared.statuses.idle;
            tasks.begin_pause(self.base.task, containers.clone());
            self.idleness.paused = containers;
            self.idleness.must_resume = true;
        }
    }

    /// Resumes a paused task if anything needs it. If that fails, waits before it returns `false`.
    pub(super) async fn follow_pause(&mut self, want: Option<DesiredPhase>) -> bool {
        if self.idleness.paused.is_empty() {
            return true;
        }
        let statuses = self.base.shared.statuses.clone();
        // An engine event means that a container has exited, or that a user has resumed it.
        if self.base.needs_inspection {
            self.idleness.wake();
        }
        let stays_paused = !self.idleness.must_resume
            && !statuses.idle.is_needed(self.base.task)
            && self.idle_time(want).is_some();
        if stays_paused {
            return true;
        }
        self.idleness.must_resume = true;
        let runtime = self.base.shared.runtime.clone();
        if let Err(error) = set_paused(&*runtime, &self.idleness.paused, false).await {
            self.base.retry_later(&error).await;
            return false;
        }
        tracing::debug!(task = %self.base.task, "resumed an idle task");
        self.idleness.paused.clear();
        self.idleness.must_resume = false;
        self.idleness.check_at = self.next_check();
        statuses.idle.end_pause(self.base.task);
        self.restart_monitors();
        if self.base.record.message == PAUSED {
            self.report_message("started");
        }
        true
    }

    /// Pauses the task if it has had no clients for long enough. Call it when nothing else is to do.
    pub(super) async fn pause_if_idle(&mut self, want: Option<DesiredPhase>) {
        let has_schedules = self.policy().is_some_and(|it| !it.schedules.is_empty());
        let schedule_check = has_schedules.then(|| Instant::now() + CHECK_INTERVAL_MAX);
        let Some(idle_time) = self.idle_time(want) else {
            self.idleness.check_at = schedule_check;
            self.idleness.problem = None;
            self.idleness.watch = None;
            self.idleness.must_resume = !self.idleness.paused.is_empty();
            return;
        };
        let is_watched = self.idleness.watch.is_some() || self.idleness.problem.is_some();
        let is_due = self.idleness.check_at.is_none_or(|at| at <= Instant::now());
        if self.idleness.paused.is_empty() && (is_due || !is_watched) {
            self.idleness.check_at = self.next_check();
            let checked = self.check_clients(idle_time).await;
            // An unavailable engine is reported for the node.
            let lasting = checked.err().filter(|error| !error.is_passing());
            self.idleness.problem = lasting.map(|it| format!("cannot pause it when idle: {it}"));
        }
        if !self.idleness.paused.is_empty() {
            self.idleness.check_at = schedule_check;
        }
    }

    async fn check_clients(&mut self, idle_time: Duration) -> Result<(), RuntimeError> {
        let runtime = self.base.shared.runtime.clone();
        let Some(owner) = self.pod.network_owner().map(|it| it.status()) else {
            return Ok(());
        };
        let known = self.idleness.watch.take().filter(|it| it.pid == owner.pid);
        let watch = self.idleness.watch.insert(match known {
            Some(watch) => watch,
            None => Watch {
                pid: owner.pid,
                traffic: runtime.watch_traffic(&owner).await?,
                quiet_since: Instant::now(),
            },
        });
        if watch.traffic.has_clients().await? {
            watch.quiet_since = Instant::now();
        }
        if watch.quiet_since.elapsed() < idle_time {
            return Ok(());
        }
        let mut containers = Vec::new();
        for member in self.pod.members.iter().filter(|it| it.runs()) {
            containers.extend(member.current.as_ref().map(|it| it.id.clone()));
        }
        for container in &containers {
            if runtime.runs_command(container).await? {
                return Ok(());
            }
        }
        self.pause(containers).await
    }

    async fn pause(&mut self, containers: Vec<String>) -> Result<(), RuntimeError> {
        let tasks = &self.base.shared.statuses.idle;
        if !tasks.begin_pause(self.base.task, containers.clone()) {
            return Ok(());
        }
        self.live.iter_mut().for_each(|live| live.monitor = None);
        self.idleness.paused = containers;
        self.idleness.was_paused = true;
        let runtime = self.base.shared.runtime.clone();
        let paused = set_paused(&*runtime, &self.idleness.paused, true).await;
        // This also forgets what the containers have sent to each other until now.
        let watch = self.idleness.watch.as_mut();
        if watch.is_none_or(|it| it.traffic.take_arrivals()) || paused.is_err() {
            self.idleness.wake();
            return paused;
        }
        tracing::debug!(task = %self.base.task, "paused an idle task");
        self.report_message(PAUSED);
        Ok(())
    }

    fn policy(&self) -> Option<&Autoscale> {
        self.config.pause_policy.as_deref()
    }

    /// Returns how long the task must be without clients, or `None` if it must not be paused now.
    fn idle_time(&self, want: Option<DesiredPhase>) -> Option<Duration> {
        let policy = self.policy()?;
        let record = &self.base.record;
        let mut members = self.members.iter().zip(&self.pod.members);
        let may_pause = want == Some(DesiredPhase::Running)
            && record.state == TaskState::Running
            && record.stop_reason.is_none()
            && (!self.config.is_strict() || *self.base.permit.borrow() == Permit::Granted)
            && members.all(|(member, record)| {
                member.role == ContainerRole::Init || record.is_ready() == Some(true)
            })
            && policy.bounds(self.base.shared.clock.now()).min == 0;
        may_pause.then(|| policy.scale_down_after().to_std().max(IDLE_TIME_MIN))
    }

    fn next_check(&self) -> Option<Instant> {
        let idle_time = self.policy()?.scale_down_after().to_std();
        let interval = idle_time.max(IDLE_TIME_MIN) / CHECKS;
        Some(Instant::now() + interval.min(CHECK_INTERVAL_MAX))
    }

    /// Continues the probes that the pause has ended.
    fn restart_monitors(&mut self) {
        for position in 0..self.live.len() {
            let member = &self.pod.members[position];
            if let Some(since) = self.live[position].running_since
                && let Some(current) = member.current.as_ref().filter(|it| it.runs())
            {
                let target = self.target(position, current);
                let checks = member.checks.clone();
                let checked = self.checked.clone();
                let monitor = Monitor::start(target, checks, false, since.elapsed(), checked);
                self.live[position].monitor = Some(monitor);
            }
        }
    }

    /// Keeps the status's timestamp, from which clients compute the task's uptime.
    fn report_message(&mut self, message: &str) {
        let base = &mut self.base;
        message.clone_into(&mut base.record.message);
        base.shared.statuses.put(base.task, &base.record);
    }
}
