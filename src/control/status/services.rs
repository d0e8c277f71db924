//! Status findings about services: their progress, and what blocks it.

use std::collections::BTreeMap;

use swarmr_api_types::service;
use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_spec::Mode;
use swarmr_spec::policy::RestartCondition;
use swarmr_state::objects::job::Outcome;
use swarmr_state::objects::service::{Hold, Rollout};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState, Waiting};
use swarmr_state::{Job, Service, State, Task};

use super::MAX_PROBLEMS;
use super::alerts::{CRASH_LOOP, JOB_FAILED, Kind, QUOTA_REACHED, ROLLOUT_STUCK, TASKS_PENDING};

pub(super) fn describe_service(state: &State, service: &Service, report: &mut StatusReport) {
    if let Some(job) = &service.job {
        describe_job(state, service, job, report);
        return stuck_tasks(state, service, report);
    }
    let counts = service::status(service, state);
    let (running, wanted) = (counts.running_tasks, counts.desired_tasks);
    let rollout = service.rollout.as_ref();
    let rolls = rollout.is_some_and(|rollout| rollout.state.is_active());
    if service.stopped {
        report.warnings.push(format!(
            "service {0} is stopped: to start it, run swarmr service start {0}",
            service.name()
        ));
        return;
    }
    let is_settled = running == wanted || running + completed_replicas(state, service) == wanted;
    if !is_settled || rolls {
        let progress = rollout
            .filter(|rollout| rollout.state.is_active())
            .map(|rollout| {
                let done = service::arrived(service, rollout, state);
                let kind = rollout.noun();
                format!(", {kind} in progress ({done} of {wanted} tasks)")
            })
            .unwrap_or_default();
        report.converging.push(format!(
            "{}: {running}/{wanted} running{progress}",
            service.name()
        ));
    }
    if let Some(rollout) = rollout {
        describe_hold(service, rollout, report);
    }
    stuck_tasks(state, service, report);
}

/// Counts the replicas whose last task succeeded and that the restart policy does not restart.
fn completed_replicas(state: &State, service: &Service) -> u64 {
    let policy = service.spec.task_template.restart_policy.as_ref();
    if policy.is_none_or(|policy| policy.condition() == RestartCondition::Any) {
        return 0;
    }
    let mut newest: BTreeMap<Slot, &Task> = BTreeMap::new();
    let age = |task: &Task| (task.is_wanted(), task.meta.created_at);
    for task in state.tasks_of(service.id) {
        let known = newest.entry(task.slot).or_insert(task);
        if age(task) > age(known) {
            *known = task;
        }
    }
    let completed = newest.values().filter(|task| {
        matches!(task.slot, Slot::Replica(_))
            && task.status.state == TaskState::Complete
            && task.desired <= DesiredState::Shutdown
    });
    completed.count() as u64
}

/// Reports why a rollout is on hold, and how to continue it.
fn describe_hold(service: &Service, rollout: &Rollout, report: &mut StatusReport) {
    let name = service.name();
    if rollout.hold == Some(Hold::Promotion) {
        report
            .converging
            .push(format!("{name}: {}", rollout.message));
    } else if rollout.state.is_paused() {
        let next = if rollout.hold == Some(Hold::User) {
            format!("to continue, run swarmr service resume {name}")
        } else {
            format!(
                "swarmr service ps {name} shows why; then swarmr service rollback {name}, update it again, or swarmr service resume {name}"
            )
        };
        let what = format!(
            "the {} of {name} is paused: {}",
            rollout.noun(),
            rollout.message
        );
        match rollout.hold {
            // A user paused it on purpose, so it raises no alert.
            Some(Hold::User) => report.problems.push(StatusProblem { what, next }),
            _ => report.problem(ROLLOUT_STUCK, (name, None), what, next),
        }
    }
}

/// Reports a job's active runs, and whether its last finished run failed.
fn describe_job(state: &State, service: &Service, job: &Job, report: &mut StatusReport) {
    let name = service.name();
    let counts = service::status(service, state);
    if job.live_runs().next().is_some() {
        report.converging.push(format!(
            "{name}: {} running, {} completed",
            counts.running_tasks, counts.completed_tasks
        ));
    }
    // Ignore unfinished runs. Otherwise each new run would resolve the alert, only to raise it
    // again by failing.
    let mut runs = job.runs().rev();
    let last = runs.find_map(|run| Some((run.number, run.end.as_ref()?)));
    if let Some((run, end)) = last.filter(|(_, end)| end.outcome == Outcome::Failed) {
        report.problem(
            JOB_FAILED,
            (name, Some(end.at)),
            format!("run {run} of {name} has failed: {}", end.err),
            format!(
                "swarmr service ps {name} shows the failed tasks; swarmr service run-now {name} runs it again"
            ),
        );
    }
}

/// Reports why a service's tasks are pending or failing, once per reason.
fn stuck_tasks(state: &State, service: &Service, report: &mut StatusReport) {
    let mut reasons: BTreeMap<String, (&Kind, u64)> = BTreeMap::new();
    for task in state.tasks_of(service.id) {
        if let Some((kind, reason)) = stuck(task) {
            reasons.entry(reason).or_insert((kind, 0)).1 += 1;
        }
    }
    let name = service.name();
    for (reason, (kind, count)) in reasons.into_iter().take(MAX_PROBLEMS) {
        let (tasks, verb) = match count {
            1 => ("task", "is"),
            _ => ("tasks", "are"),
        };
        let what = format!("{count} {tasks} of {name} {verb} not running: {reason}");
        let next = match service.spec.mode {
            _ if kind == QUOTA_REACHED => format!(
                "scale down other services, or have an admin raise the quota: swarmr namespace update --quota LIST {}",
                state.namespace_of(name)
            ),
            Mode::Global(_) | Mode::GlobalJob(_) => {
                format!("swarmr service ps {name} shows the affected nodes")
            }
            Mode::Replicated(_) | Mode::ReplicatedJob(_) => {
                format!("swarmr service ps {name} shows the affected tasks")
            }
        };
        report.problem(kind, (name, None), what, next);
    }
}

fn stuck(task: &Task) -> Option<(&'static Kind, String)> {
    if !task.is_wanted() {
        return None;
    }
    match task.waiting.as_deref() {
        // These are transient.
        Some(Waiting::RestartDelay(_) | Waiting::Predecessor(_) | Waiting::MinReady(_)) => None,
        // These wait for other tasks, which are reported if they are stuck.
        Some(Waiting::Ordered(_) | Waiting::Recreate | Waiting::Preempting { .. }) => None,
        Some(waiting @ Waiting::Quota(_)) => Some((QUOTA_REACHED, waiting.to_string())),
        // The task is running. A blocked drain is reported for its node.
        Some(Waiting::Leaving(_)) => None,
        // Omit the restart times, so that tasks with the same error are grouped.
        Some(Waiting::CrashLoop(crash_loop)) if task.restarts.rejections > 0 => {
            Some((CRASH_LOOP, format!("rejected: {}", crash_loop.last)))
        }
        Some(Waiting::CrashLoop(crash_loop)) => Some((
            CRASH_LOOP,
            format!("crash loop, last exit: {}", crash_loop.last),
        )),
        Some(waiting) => Some((TASKS_PENDING, waiting.to_string())),
        None if task.has_failed() => {
            let err = task.status.err.to_string();
            (!err.is_empty()).then_some((TASKS_PENDING, err))
        }
        None => None,
    }
}
