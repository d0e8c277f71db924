//! Status findings about services: their progress, and what blocks it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_api_types::format::word;
use swarmr_api_types::service;
use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_spec::{Mode, Nanos, Timestamp};
use swarmr_state::encoding::messages::ReportedReason;
use swarmr_state::objects::job::Outcome;
use swarmr_state::objects::service::{Hold, Rollout};
use swarmr_state::objects::task::{DesiredState, TaskState, Waiting};
use swarmr_state::{Job, Service, State, Task};

use super::MAX_PROBLEMS;
use super::alerts::{
    CRASH_LOOP, JOB_FAILED, Kind, QUOTA_REACHED, ROLLOUT_STUCK, TASKS_FAILED, TASKS_PENDING,
};

pub(super) fn describe_service(state: &State, service: &Service, report: &mut StatusReport) {
    if service.is_skipped() {
        return;
    }
    if let Some(workload) = service.spec.workload().filter(|workload| workload.orphaned) {
        report.warnings.push(format!(
            "the pods of the deleted {} {} are orphaned, so nothing replaces them: \
             to remove them, run swarmr service rm {}",
            workload.kind,
            workload.name,
            service.name()
        ));
        return;
    }
    if let Some(job) = &service.job {
        describe_job(state, service, job, report);
        return describe_stuck_tasks(state, service, report);
    }
    let counts = service::status(service, state);
    let running = counts.running_tasks;
    let desired = counts.expected_tasks();
    let rollout = service.rollout.as_ref();
    let is_rolling_out = rollout.is_some_and(|rollout| rollout.state.is_active());
    if service.stopped {
        report.warnings.push(format!(
            "service {0} is stopped: to start it, run swarmr service start {0}",
            service.name()
        ));
        return;
    }
    describe_repetition(state, service, report);
    let failed = describe_final_failures(state, service, report);
    if failed == 0 {
        describe_stopped_server(state, service, report);
    }
    let has_converged = running == desired || running + failed == desired;
    if !has_converged || is_rolling_out {
        let progress = rollout
            .filter(|rollout| rollout.state.is_active())
            .map(|rollout| {
                let done = service::arrived(service, rollout, state);
                let kind = rollout.noun();
                format!(", {kind} in progress ({done} of {desired} tasks)")
            })
            .unwrap_or_default();
        report.converging.push(format!(
            "{}: {running}/{desired} running{progress}",
            service.name()
        ));
    }
    if let Some(rollout) = rollout {
        describe_hold(service, rollout, report);
    }
    describe_stuck_tasks(state, service, report);
}

/// Warns about a stack's service that is restarted after an exit with 0 only because it has no policy.
/// Compose would have run it once, and a seeder would repeat its rows.
fn describe_repetition(state: &State, service: &Service, report: &mut StatusReport) {
    let spec = &service.spec;
    if spec.stack().is_none() || spec.task_template.restart_policy.is_some() {
        return;
    }
    let has_completed = |task: &&Arc<Task>| {
        task.spec_version == service.spec_version && task.status.state == TaskState::Complete
    };
    if state.tasks_of(service.id).filter(has_completed).count() > 1 {
        report.warnings.push(format!(
            "service {} runs again after each exit with 0: set restart to \"no\" if it must run once, \
             or to always",
            service.name()
        ));
    }
}

/// Reports a stack's server that has exited with 0, as many do when they lose their database.
fn describe_stopped_server(state: &State, service: &Service, report: &mut StatusReport) {
    let name = service.name();
    let stack = service.spec.stack();
    // An unfinished release decides whether the exit was intended.
    if stack.is_some_and(|it| state.active_release(it).is_none())
        && let Some(task) = service::final_tasks(service, state).find(|task| !task.has_failed())
        && state.must_run(service)
    {
        report.problem(
            TASKS_FAILED,
            (name, Some(task.status.applied_at)),
            format!("a task of {name} has exited with 0 and is not restarted"),
            "deploy again to start it; set restart to always if it must keep running, or to \"no\" if \
             it must run once"
                .to_owned(),
        );
    }
}

/// Reports the tasks that have failed and are not restarted, and returns their number.
fn describe_final_failures(state: &State, service: &Service, report: &mut StatusReport) -> u64 {
    let tasks = service::final_tasks(service, state);
    let failed: Vec<&Task> = tasks.filter(|task| task.has_failed()).collect();
    if let Some(last) = failed.iter().max_by_key(|task| task.status.applied_at) {
        let name = service.name();
        let tasks = match failed.len() {
            1 => format!("1 task of {name} has failed and is"),
            count => format!("{count} tasks of {name} have failed and are"),
        };
        let suggestion = match service.spec.workload() {
            Some(_) => "delete the pod with kubectl".to_owned(),
            None => format!("run it again with swarmr service update --force {name}, or remove it"),
        };
        report.problem(
            TASKS_FAILED,
            (name, Some(last.status.applied_at)),
            format!("{tasks} not restarted: {}", last.status.err),
            format!("swarmr service logs {name} shows the output; {suggestion}"),
        );
    }
    failed.len() as u64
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
    } else if rollout.state.is_active() && !rollout.overdue.is_empty() {
        let what = format!(
            "the {} of {name} has missed its progress deadline in {} of {} tasks",
            rollout.noun(),
            rollout.overdue.len(),
            rollout.slots
        );
        let next = format!(
            "swarmr service ps {name} shows why; then swarmr service rollback {name}, or update it again"
        );
        report.problem(ROLLOUT_STUCK, (name, None), what, next);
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
fn describe_stuck_tasks(state: &State, service: &Service, report: &mut StatusReport) {
    let mut reasons: BTreeMap<String, (&Kind, u64)> = BTreeMap::new();
    let deadline = service.spec.update_policy().progress_deadline;
    // A bare pod that has failed is still wanted, but is reported as a final failure.
    let ended: BTreeSet<_> = service::final_tasks(service, state)
        .map(|task| task.id)
        .collect();
    for task in state
        .tasks_of(service.id)
        .filter(|task| !ended.contains(&task.id))
    {
        let overdue = || Some((TASKS_PENDING, overdue(task, deadline?, report.at)?));
        if let Some((kind, reason)) = stuck_reason(task).or_else(overdue) {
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

/// Describes a task that has been in a normally short phase for longer than the progress deadline.
fn overdue(task: &Task, deadline: Nanos, now: Timestamp) -> Option<String> {
    if !task.is_wanted() || task.status.state >= TaskState::Running {
        return None;
    }
    if now - task.status.applied_at.max(task.meta.updated_at) <= deadline {
        return None;
    }
    match task.waiting.as_deref() {
        Some(Waiting::Predecessor(_) | Waiting::Recreate | Waiting::Preempting { .. }) => Some(
            format!("still waiting after {deadline} for other tasks to stop"),
        ),
        // A task with several containers reports why it is not ready.
        None if task.desired == DesiredState::Running && task.detail().is_none() => Some(format!(
            "still {} after {deadline}",
            word(&task.status.state)
        )),
        _ => None,
    }
}

fn stuck_reason(task: &Task) -> Option<(&'static Kind, String)> {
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
        None if task.has_failed()
            || task.reported_reason() == Some(ReportedReason::UnusableReplica) =>
        {
            let err = task.status.err.to_string();
            (!err.is_empty()).then_some((TASKS_PENDING, err))
        }
        None => None,
    }
}
