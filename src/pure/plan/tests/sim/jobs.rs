//! Invariants of jobs.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::schedule::Concurrency;
use swarmr_spec::{Mode, Nanos, Schedule, ServiceId, TaskId, Timestamp};
use swarmr_state::objects::job::{Cause, Outcome};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Job, Service, Task};

use crate::world::World;

/// How long a run waits at most for the tasks of those that it replaced.
const WAIT_LIMIT: Nanos = Nanos::from_secs(60);

/// Tracks the runs of all jobs.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    /// The run that each due time started.
    runs: BTreeMap<(ServiceId, Timestamp), u64>,
    /// Slots in which a task has completed. They must never be attempted again.
    done: BTreeSet<(ServiceId, Slot)>,
    /// Tasks whose node was down, or that the managers have marked as ended.
    exempt: BTreeSet<TaskId>,
}

impl Jobs {
    pub(crate) fn check(&mut self, world: &World) {
        for task in world.state.tasks() {
            let node = task.node.and_then(|node| world.state.node(node));
            if task.has_ended() || node.is_none_or(|node| node.is_down()) {
                self.exempt.insert(task.id);
            }
        }
        for service in world.state.services() {
            let Some(job) = &service.job else { continue };
            self.assert_one_run_per_due_time(service.id, job);
            self.assert_no_duplicate_completion(world, service);
            records_are_bounded(service, job);
            check_concurrent_runs(service, job);
            assert_concurrency_limit(world, service);
            self.stopped_runs_end_first(world, service, job);
        }
    }

    fn assert_one_run_per_due_time(&mut self, service: ServiceId, job: &Job) {
        for run in job.runs() {
            if let Cause::Due(at) = run.cause {
                let number = *self.runs.entry((service, at)).or_insert(run.number);
                assert_eq!(number, run.number, "{at} had two runs");
                assert!(at <= run.started_at, "run {number} began before its time");
            }
        }
    }

    fn assert_no_duplicate_completion(&mut self, world: &World, service: &Service) {
        if let Mode::ReplicatedJob(job) = &service.spec.mode {
            // A slot beyond the total starts afresh if the job is scaled up again.
            let total = job.total_completions();
            let is_abandoned = |slot: &Slot| slot.number().is_some_and(|number| number >= total);
            self.done
                .retain(|(id, slot)| *id != service.id || !is_abandoned(slot));
        }
        for task in world.state.tasks_of(service.id) {
            // A removed slot, for example after scaling down, starts afresh.
            if task.desired == DesiredState::Remove {
                self.done.remove(&(service.id, task.slot));
            }
        }
        for task in world.state.tasks_of(service.id) {
            if task.status.state == TaskState::Complete && task.desired != DesiredState::Remove {
                self.done.insert((service.id, task.slot));
            }
        }
        for task in live_tasks(world, service) {
            let again = self.done.contains(&(service.id, task.slot));
            assert!(!again, "done already: {task:#?}");
        }
    }

    /// Containers of two runs never run together unless the schedule allows it.
    fn stopped_runs_end_first(&self, world: &World, service: &Service, job: &Job) {
        let schedule = service.spec.schedule();
        if schedule.is_some_and(|schedule| schedule.concurrency == Concurrency::Allow) {
            return;
        }
        let mut running: BTreeSet<u64> = BTreeSet::new();
        for task in world.state.tasks_of(service.id) {
            let counts = world.agents.runs(task.id) && !self.exempt.contains(&task.id);
            running.extend(task.slot.run().filter(|_| counts));
        }
        let newest = job.run(job.iteration);
        let is_within_limit = newest.is_none_or(|run| world.now - run.started_at < WAIT_LIMIT);
        assert!(
            running.len() <= 1 || !is_within_limit,
            "runs {running:?} at once"
        );
    }
}

fn live_tasks<'a>(world: &'a World, service: &Service) -> impl Iterator<Item = &'a Task> {
    world
        .state
        .tasks_of(service.id)
        .map(|task| task.as_ref())
        .filter(|task| task.is_wanted() && !task.has_ended())
}

fn records_are_bounded(service: &Service, job: &Job) {
    let kept = service
        .spec
        .schedule()
        .map_or(Schedule::HISTORY_RUNS, Schedule::history_runs);
    let live = job.live_runs().count() as u64;
    let count = job.records.len() as u64;
    let limit = kept.max(1) + live;
    assert!(count <= limit, "{count} records, {kept} kept, {live} live");
}

fn check_concurrent_runs(service: &Service, job: &Job) {
    let live: Vec<u64> = job.live_runs().map(|run| run.number).collect();
    let schedule = service.spec.schedule();
    let limit = match schedule.map(|schedule| schedule.concurrency) {
        Some(Concurrency::Allow) => 10,
        Some(Concurrency::Forbid | Concurrency::Replace) | None => 1,
    };
    assert!(
        live.len() <= limit,
        "runs {live:?} are active at the same time"
    );
}

/// No random event changes a job's concurrency, so the limit must hold for all of its tasks.
fn assert_concurrency_limit(world: &World, service: &Service) {
    let Mode::ReplicatedJob(job) = &service.spec.mode else {
        return;
    };
    let mut slots: BTreeMap<u64, BTreeSet<Slot>> = BTreeMap::new();
    for task in live_tasks(world, service) {
        let run = task.slot.run().expect("a job's tasks belong to runs");
        slots.entry(run).or_default().insert(task.slot);
        let number = task.slot.number().expect("slots have numbers");
        assert!(
            number < job.total_completions(),
            "beyond the total: {task:#?}"
        );
    }
    for (run, slots) in slots {
        let count = slots.len() as u64;
        assert!(
            count <= job.max_concurrent(),
            "{count} at once in run {run}"
        );
    }
}

/// Checks a job after the cluster has healed: finished runs have no live tasks, and each active run
/// has tasks, but no more than it needs.
pub(crate) fn rest(world: &World, service: &Service) {
    let Some(job) = &service.job else { return };
    for task in live_tasks(world, service) {
        let run = task.slot.run().expect("a job's tasks belong to runs");
        assert!(
            job.is_live(run),
            "a task of a finished run is live: {task:#?}"
        );
    }
    for run in job.runs() {
        let slots_with = |predicate: &dyn Fn(&Task) -> bool| -> u64 {
            let tasks = world.state.tasks_of(service.id);
            let slots: BTreeSet<Slot> = tasks
                .filter(|task| task.slot.run() == Some(run.number) && predicate(task))
                .map(|task| task.slot)
                .collect();
            slots.len() as u64
        };
        let done = slots_with(&|task| {
            task.status.state == TaskState::Complete && task.desired != DesiredState::Remove
        });
        let live = slots_with(&|task| task.is_wanted() && !task.has_ended());
        if let Some(end) = &run.end {
            let is_reopenable = Some(run.number) == job.reopenable_run().map(|run| run.number);
            if is_reopenable {
                assert_eq!(end.completed, done, "{run:#?}");
            }
            assert_eq!(end.failed > 0, end.outcome == Outcome::Failed, "{run:#?}");
            continue;
        }
        assert!(
            live > 0,
            "the run is active but has no live tasks: {run:#?}"
        );
        if let Mode::ReplicatedJob(mode) = &service.spec.mode {
            let remaining = mode.total_completions() - done;
            // This is only an upper bound, because abandoned slots have no live task.
            assert!(live <= remaining, "{live} of {remaining}");
        }
    }
}
