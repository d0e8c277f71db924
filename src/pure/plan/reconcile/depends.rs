//! Start order: evaluates the conditions of a service's dependencies.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::{Mode, Nanos, Timestamp, UpdatePolicy};
use swarmr_state::objects::dependency::{DependencyState, Unmet};
use swarmr_state::objects::job::{Job, Outcome, completed_by_run};
use swarmr_state::objects::release_progress::ActiveRelease;
use swarmr_state::objects::revision::RevisionCause;
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Service, State, Task};

use super::reconciler::ServiceReconciler;
use super::rollout::{batches, probation};
use crate::searches::Search;

/// Outside of a release, services are written one after the other, so a dependency's update can begin, and
/// even fail, this long before that of its dependant.
const SAME_RELEASE_WITHIN: Nanos = Nanos::from_secs(10);

/// Returns the first result of `check`, which must depend only on the state and on `search`.
///
/// A service also awaits the migrations that it depends on through other services. One in between that a
/// release leaves unchanged meets its condition all along.
fn search<T>(
    reconciler: &ServiceReconciler<'_>,
    search: Search,
    check: impl Fn(&Dependency, &Service) -> Option<T>,
) -> Option<T> {
    let state = reconciler.state;
    let mut cleared = reconciler.cleared.0.borrow_mut();
    let cleared = cleared.entry(search).or_default();
    if search == Search::Update {
        return state.search_dependencies(reconciler.service, |_| true, cleared, check);
    }
    let check_migration = |dependency: &Dependency, awaited: &Service| {
        let is_awaited =
            dependency.condition == Condition::Completed && state.is_migration(awaited);
        is_awaited.then(|| check(dependency, awaited))?
    };
    state.search_dependencies(
        reconciler.service,
        |it| it.on_update,
        cleared,
        check_migration,
    )
}

/// Returns the first unmet dependency. With `for_update`, only dependencies that gate updates are
/// considered.
pub(crate) fn unmet(reconciler: &ServiceReconciler<'_>, for_update: bool) -> Option<Unmet> {
    let extension = reconciler.service.spec.swarmr.as_ref()?;
    // The release that is being undone may be what keeps a dependency unhealthy.
    let is_rollback = for_update
        && changing_release(reconciler).is_some_and(|it| it.release.rollback_to.is_some())
        && !reconciler.state.is_migration(reconciler.service);
    extension
        .depends_on
        .iter()
        .filter(|dependency| dependency.on_update || !for_update)
        .filter_map(|dependency| {
            let awaits_update = for_update && !is_monitored_alongside(reconciler, dependency);
            unmet_dependency(reconciler.state, dependency, awaits_update)
        })
        .find(|it| {
            !is_rollback
                || it.condition == Condition::Completed
                || it.standing == DependencyState::Updating
        })
        .or_else(|| update_before_migration(reconciler))
        .or_else(|| unfinished_migration(reconciler))
        .or_else(|| absent_for_rerun(reconciler))
}

/// Returns whether a server's update may begin during the monitor time of its dependency. The release
/// undoes both if either fails, which it cannot do for a job.
fn is_monitored_alongside(reconciler: &ServiceReconciler<'_>, dependency: &Dependency) -> bool {
    let state = reconciler.state;
    let awaited = state.find_service_named(&dependency.service);
    reconciler.service.spec.updates_in_batches()
        && changing_release(reconciler).is_some()
        && awaited.is_some_and(|it| {
            it.spec.stack() == reconciler.service.spec.stack()
                && batches::is_only_monitored(state, it)
        })
        && !state.is_job(reconciler.service)
}

/// A migration waits for the updates of its dependencies and of theirs, whatever their conditions are. It
/// would otherwise lose its database halfway.
fn update_before_migration(reconciler: &ServiceReconciler<'_>) -> Option<Unmet> {
    if !is_migration_of_release(reconciler) {
        return None;
    }
    search(reconciler, Search::Update, |dependency, _| {
        unmet_dependency(reconciler.state, dependency, true)
            .filter(|it| it.standing == DependencyState::Updating)
    })
}

fn is_migration_of_release(reconciler: &ServiceReconciler<'_>) -> bool {
    changing_release(reconciler).is_some() && reconciler.state.is_migration(reconciler.service)
}

/// Returns the unfinished release that has changed the service.
pub(crate) fn changing_release<'a>(
    reconciler: &ServiceReconciler<'a>,
) -> Option<ActiveRelease<'a>> {
    let service = reconciler.service;
    let active = reconciler.state.active_release(service.spec.stack()?)?;
    active
        .progress
        .changed
        .contains(&service.id)
        .then_some(active)
}

pub(crate) fn unfinished_migration(reconciler: &ServiceReconciler<'_>) -> Option<Unmet> {
    search(reconciler, Search::UnfinishedMigration, |dependency, _| {
        unmet_dependency(reconciler.state, dependency, true)
    })
}

/// A migration that is repeated after a restore waits for its database, even if that is scaled to 0.
fn absent_for_rerun(reconciler: &ServiceReconciler<'_>) -> Option<Unmet> {
    let state = reconciler.state;
    let rollout = reconciler.service.rollout.as_ref()?;
    if !rollout.restart || !rollout.state.is_active() || !state.is_migration(reconciler.service) {
        return None;
    }
    let dependencies = &reconciler.service.spec.swarmr.as_ref()?.depends_on;
    let absent = dependencies.iter().find(|dependency| {
        state
            .find_service_named(&dependency.service)
            .is_some_and(|service| {
                service.spec.named_volumes().next().is_some()
                    && (service.stopped || service.spec.replicas() == Some(0))
            })
    })?;
    Some(Unmet {
        service: absent.service.clone(),
        condition: absent.condition,
        standing: DependencyState::Tasks {
            reached: 0,
            wanted: 1,
        },
    })
}

/// Returns whether the tasks of every run of a job wait for its dependencies, and not only the first.
pub(crate) fn gate_every_run(reconciler: &ServiceReconciler<'_>) -> bool {
    let spec = &reconciler.service.spec;
    let mut dependencies = spec.swarmr.iter().flat_map(|it| &it.depends_on);
    spec.mode.is_job()
        && spec.schedule().is_none()
        && dependencies.any(|it| it.on_update || is_migration_of_release(reconciler))
}

/// Returns why an update that has not replaced a task yet will never get past its dependencies.
pub(crate) fn failure(
    reconciler: &mut ServiceReconciler<'_>,
    rollout: &Rollout,
    policy: &UpdatePolicy,
) -> Option<String> {
    let state = reconciler.state;
    let dependencies = &reconciler.service.spec.swarmr.as_ref()?.depends_on;
    if rollout.state != RolloutState::Updating
        || !dependencies.iter().any(|it| it.on_update)
        || reconciler
            .tasks()
            .any(|task| probation::is_new(reconciler, rollout, task))
        || !reconciler
            .slots()
            .into_iter()
            .any(|slot| is_outdated(reconciler, slot))
    {
        return None;
    }
    let since = rollout.resumed_at.unwrap_or(rollout.started_at);
    let is_of_release = reconciler
        .service
        .spec
        .stack()
        .is_some_and(|it| state.active_release(it).is_some());
    let margin = if is_of_release {
        Nanos::ZERO
    } else {
        SAME_RELEASE_WITHIN
    };
    let failed = |dependency: &Dependency, service: &Service| {
        (!dependency.optional && has_failed(state, service, dependency.condition, since, margin))
            .then(|| format!("because service {} has failed", dependency.service))
    };
    let mut direct = dependencies.iter().filter(|it| it.on_update);
    let failure = direct
        .find_map(|it| failed(it, state.find_service_named(&it.service)?))
        .or_else(|| {
            search(
                reconciler,
                Search::FailedMigration { since, margin },
                failed,
            )
        });
    if failure.is_some() {
        return failure;
    }
    // A migration may take as long as it needs, and an update of the dependency has its own deadline.
    let unmet = unmet(reconciler, true).filter(|it| {
        it.condition != Condition::Completed && it.standing != DependencyState::Updating
    })?;
    let allowed = policy.progress_deadline?;
    if since + allowed > reconciler.now {
        reconciler.wake(since + allowed);
        return None;
    }
    Some(format!("after {allowed} of {unmet}"))
}

fn is_outdated(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    let current = reconciler.in_slot(slot).rfind(|it| it.is_wanted());
    let current = current.or_else(|| reconciler.in_slot(slot).next_back());
    current.is_some_and(|task| !reconciler.is_clean(task))
}

/// Returns whether a dependency has failed for an update that began at `since`.
fn has_failed(
    state: &State,
    service: &Service,
    condition: Condition,
    since: Timestamp,
    margin: Nanos,
) -> bool {
    let must_complete = condition == Condition::Completed;
    if service.is_skipped() {
        let revision = service.revisions.last();
        return service.was_rolled_back() && revision.is_some_and(|it| it.at > since);
    }
    if let Some(job) = &service.job {
        let end = job.run(job.iteration).and_then(|run| run.end.as_ref());
        return must_complete && end.is_some_and(|it| it.outcome == Outcome::Failed);
    }
    let is_of_same_release = |at: Timestamp| at + margin >= since;
    let was_rolled_back = service.revisions.last().is_some_and(|it| {
        matches!(it.cause, RevisionCause::RolledBackByItself { .. }) && is_of_same_release(it.at)
    });
    match &service.rollout {
        _ if was_rolled_back => true,
        Some(rollout) if rollout.is_unfinished() => {
            let began_at = rollout.resumed_at.unwrap_or(rollout.started_at);
            rollout.state.is_paused()
                && rollout.hold != Some(Hold::User)
                && (must_complete || is_of_same_release(began_at))
        }
        _ => {
            let mut last = last_tasks(state, service);
            must_complete && last.any(|task| task.has_failed() && !task.is_wanted())
        }
    }
}

/// Returns the newest task of each slot.
fn last_tasks<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Task> + use<'a> {
    state
        .newest_tasks(service.id)
        .into_values()
        .filter(|task| task.desired != DesiredState::Remove)
}

/// Returns how far a dependency is from meeting its condition, or `None` once the condition holds.
pub(crate) fn unmet_dependency(
    state: &State,
    dependency: &Dependency,
    for_update: bool,
) -> Option<Unmet> {
    let unmet = |standing| {
        Some(Unmet {
            service: dependency.service.clone(),
            condition: dependency.condition,
            standing,
        })
    };
    let Some(service) = state.find_service_named(&dependency.service) else {
        // A missing dependency does not block the update of a service that is already running.
        return if for_update || dependency.optional {
            None
        } else {
            unmet(DependencyState::Missing)
        };
    };
    if dependency.optional && is_unavailable(state, service) {
        return None;
    }
    if service.is_skipped() {
        let is_running = !state.running_migrations(service).is_empty();
        return unmet(DependencyState::Tasks {
            reached: 0,
            wanted: 1,
        })
        .filter(|_| is_running);
    }
    let is_updating = service
        .rollout
        .as_ref()
        .is_some_and(|rollout| match dependency.condition {
            // Until then, the completed tasks may be those of the previous release.
            Condition::Completed => rollout.is_unfinished(),
            Condition::Started | Condition::Healthy => for_update && rollout.state.is_active(),
        });
    if is_updating {
        return unmet(DependencyState::Updating);
    }
    // A set-up service is started, or healthy, only until it exits.
    if dependency.condition != Condition::Completed && state.has_done_its_work(service) {
        return None;
    }
    match progress(state, service, dependency.condition) {
        (reached, wanted) if reached >= wanted => None,
        (reached, wanted) => unmet(DependencyState::Tasks { reached, wanted }),
    }
}

/// Returns whether a service is stopped, or its latest attempt has failed.
fn is_unavailable(state: &State, service: &Service) -> bool {
    let is_retried = service
        .rollout
        .as_ref()
        .is_some_and(|it| it.state.is_active());
    let has_failed = |task: &Task| task.has_failed() || task.restarts.streak > 0;
    let has_failed = match &service.job {
        Some(job) => (job.run(job.iteration).and_then(|run| run.end.as_ref()))
            .is_some_and(|end| end.outcome == Outcome::Failed),
        None => !is_retried && last_tasks(state, service).any(has_failed),
    };
    service.stopped || has_failed
}

/// Returns how many slots of a service meet the condition, and how many must.
fn progress(state: &State, service: &Service, condition: Condition) -> (u64, u64) {
    if let (Some(job), Condition::Completed) = (&service.job, condition) {
        return job_progress(state, service, job);
    }
    let mut superseded = BTreeSet::new();
    if condition == Condition::Completed {
        // What an earlier release has completed does not count once the slot has run a later one.
        let current = last_tasks(state, service).map(|it| (it.slot, it.spec_version));
        let current: BTreeMap<Slot, u64> = current.collect();
        let tasks = state.tasks_of(service.id);
        superseded.extend(
            tasks
                .filter(|it| current.get(&it.slot) != Some(&it.spec_version))
                .map(|it| it.id),
        );
    }
    let reached: BTreeSet<Slot> = state
        .tasks_of(service.id)
        .filter(|task| meets_condition(state, task, condition) && !superseded.contains(&task.id))
        .map(|task| task.slot)
        .collect();
    let reached = reached.len() as u64;
    let desired = match &service.spec.mode {
        Mode::Replicated(_) => service.spec.replicas().unwrap_or(1),
        Mode::ReplicatedJob(job) => job.total_completions.unwrap_or(1),
        Mode::Global(_) | Mode::GlobalJob(_) => {
            let slots: BTreeSet<Slot> = state
                .tasks_of(service.id)
                .filter(|task| is_live(state, task) || meets_condition(state, task, condition))
                .map(|task| task.slot)
                .collect();
            // A service that has no tasks yet does not meet the condition.
            (slots.len() as u64).max(1)
        }
    };
    (reached, desired)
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

fn meets_condition(state: &State, task: &Task, condition: Condition) -> bool {
    let is_live = is_live(state, task);
    let state = task.status.state;
    match condition {
        Condition::Started => is_live && has_container_started(task),
        Condition::Healthy => is_live && state == TaskState::Running && task.is_ready(),
        Condition::Completed => state == TaskState::Complete,
    }
}

/// Returns whether the task's container was started. The state `starting` is reported before the
/// engine is called, which may be slow or fail, so a process ID is required.
fn has_container_started(task: &Task) -> bool {
    let status = &task.status;
    match status.state {
        TaskState::Starting => status.container.as_ref().is_some_and(|it| it.pid > 0),
        state => (TaskState::Running..=TaskState::Complete).contains(&state),
    }
}
