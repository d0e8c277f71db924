//! Start order: evaluates the conditions of a service's dependencies.

use std::collections::BTreeSet;

use swarmr_spec::Mode;
use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_state::objects::dependency::{DependencyState, Unmet};
use swarmr_state::objects::job::{Job, Outcome, completed_by_run};
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{Service, State, Task};

use super::reconciler::ServiceReconciler;

/// Returns the first unmet dependency. With `of_updates`, only dependencies that gate updates are
/// considered.
pub(crate) fn unmet(reconciler: &ServiceReconciler<'_>, of_updates: bool) -> Option<Unmet> {
    let extension = reconciler.service.spec.swarmr.as_ref()?;
    extension
        .depends_on
        .iter()
        .filter(|dependency| dependency.on_update || !of_updates)
        .find_map(|dependency| lacks(reconciler.state, dependency, of_updates))
}

/// Returns how far a dependency is from meeting its condition, or `None` once the condition holds.
fn lacks(state: &State, dependency: &Dependency, of_updates: bool) -> Option<Unmet> {
    let unmet = |standing| {
        Some(Unmet {
            service: dependency.service.clone(),
            condition: dependency.condition,
            standing,
        })
    };
    let Some(service) = state.find_service_named(&dependency.service) else {
        // A missing dependency does not block the update of a service that is already running.
        return if of_updates {
            None
        } else {
            unmet(DependencyState::Missing)
        };
    };
    let rolls = service
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_active());
    if of_updates && rolls {
        return unmet(DependencyState::Updating);
    }
    match progress(state, service, dependency.condition) {
        (reached, wanted) if reached >= wanted => None,
        (reached, wanted) => unmet(DependencyState::Tasks { reached, wanted }),
    }
}

/// Returns how many slots of a service meet the condition, and how many must.
fn progress(state: &State, service: &Service, condition: Condition) -> (u64, u64) {
    if let (Some(job), Condition::Completed) = (&service.job, condition) {
        return job_progress(state, service, job);
    }
    let reached: BTreeSet<Slot> = state
        .tasks_of(service.id)
        .filter(|task| holds(state, task, condition))
        .map(|task| task.slot)
        .collect();
    let reached = reached.len() as u64;
    let wanted = match &service.spec.mode {
        Mode::Replicated(_) => service.spec.replicas().unwrap_or(1),
        Mode::ReplicatedJob(job) => job.total_completions.unwrap_or(1),
        Mode::Global(_) | Mode::GlobalJob(_) => {
            let slots: BTreeSet<Slot> = state
                .tasks_of(service.id)
                .filter(|task| is_live(state, task) || holds(state, task, condition))
                .map(|task| task.slot)
                .collect();
            // A service that has no tasks yet does not meet the condition.
            (slots.len() as u64).max(1)
        }
    };
    (reached, wanted)
}

/// Returns the progress of a job's newest run.
fn job_progress(state: &State, service: &Service, job: &Job) -> (u64, u64) {
    let completed = completed_by_run(state.tasks_of(service.id));
    let reached = completed.get(&job.iteration).copied().unwrap_or(0);
    let end = job.run(job.iteration).and_then(|run| run.end.as_ref());
    if let Some(end) = end.filter(|end| end.outcome == Outcome::Completed) {
        return (end.completed, end.completed);
    }
    let total = match &service.spec.mode {
        Mode::ReplicatedJob(job) => job.total_completions.unwrap_or(1),
        _ => 1,
    };
    // Report less than the total until the run has completed successfully.
    (reached, total.max(reached + 1))
}

/// Returns whether a task is desired and is not on a node that is down.
fn is_live(state: &State, task: &Task) -> bool {
    task.is_wanted() && (task.node.is_none() || state.is_on_live_node(task))
}

fn holds(state: &State, task: &Task, condition: Condition) -> bool {
    let (is_live, state) = (is_live(state, task), task.status.state);
    match condition {
        Condition::Started => is_live && has_begun(task),
        Condition::Healthy => is_live && state == TaskState::Running && task.is_ready(),
        Condition::Completed => state == TaskState::Complete,
    }
}

/// Returns whether the task's container was started. The state `starting` is reported before the
/// engine is called, which may be slow or fail, so a process ID is required.
fn has_begun(task: &Task) -> bool {
    let status = &task.status;
    match status.state {
        TaskState::Starting => status.container.as_ref().is_some_and(|it| it.pid > 0),
        state => (TaskState::Running..=TaskState::Complete).contains(&state),
    }
}
