//! The limits and policies of a Kubernetes Job, which end a run or some of its indexes early.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::job_policy::{IndexRange, JobPolicy, SuccessRule};
use swarmr_spec::kubernetes::JobLimits;
use swarmr_spec::{Mode, ServiceSpec, Timestamp};
use swarmr_state::objects::job::{End, Outcome, Run};
use swarmr_state::objects::job_tally::{RuleMatch, Tally};
use swarmr_state::objects::task::{DesiredState, Waiting};
use swarmr_state::{State, Task};

use super::has_completed;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::{node_loss, restart};

/// What a run may still do.
pub(super) enum Verdict {
    /// It starts tasks, except in the slots with these numbers.
    Continue {
        failed_indexes: BTreeSet<u64>,
    },
    /// It only waits for its running tasks.
    Wait,
    End(End),
}

/// A run of a Kubernetes Job, with the results of its tasks.
struct Progress<'a> {
    state: &'a State,
    tasks: &'a [Arc<Task>],
    tally: Tally<'a>,
    limits: JobLimits,
    policy: &'a JobPolicy,
    completions: u64,
}

/// Applies the limits and policies in the order in which Kubernetes does.
pub(super) fn evaluate(reconciler: &mut ServiceReconciler<'_>, run: &Run) -> Verdict {
    let service = reconciler.service;
    let now = reconciler.now;
    let spec: &ServiceSpec = service.spec_at(run.spec_version).unwrap_or(&service.spec);
    let (Some(limits), Mode::ReplicatedJob(mode)) =
        (spec.workload().and_then(|it| it.job), &service.spec.mode)
    else {
        let failed_indexes = BTreeSet::new();
        return Verdict::Continue { failed_indexes };
    };
    let completions = mode.total_completions();
    let tasks = tasks_of(reconciler, run);
    let mut tally = Tally::of(reconciler.state, spec, run, tasks.iter().map(Arc::as_ref));
    if limits.indexed {
        // The Job may have been scaled down.
        tally.completed.split_off(&completions);
        tally.failed_indexes.split_off(&completions);
    }
    let progress = Progress {
        state: reconciler.state,
        tasks: &tasks,
        tally,
        limits,
        policy: spec.job_policy(),
        completions,
    };
    // Resuming a suspended Job starts its time again.
    let since = run.started_at.max(service.started_at.unwrap_or_default());
    let deadline = limits.deadline.map(|it| since + it);
    let is_done = !progress.policy.work_queue && progress.completed() >= completions;
    let failure = progress.failure(deadline.is_some_and(|it| it <= now));
    if let Some(why) = failure.filter(|_| !is_done) {
        return Verdict::End(progress.end(now, Outcome::Failed, why));
    }
    if let Some(why) = progress.success().or_else(|| is_done.then(String::new)) {
        return Verdict::End(progress.end(now, Outcome::Completed, why));
    }
    if let Some(deadline) = deadline {
        reconciler.wake(deadline);
    }
    if progress.policy.work_queue && progress.completed() > 0 {
        return if wind_down(reconciler, &tasks) {
            Verdict::Wait
        } else {
            Verdict::End(progress.end(now, Outcome::Completed, String::new()))
        };
    }
    let failed_indexes = progress.tally.failed_indexes;
    let has_failed_index =
        |task: &&Arc<Task>| (task.slot.number()).is_some_and(|it| failed_indexes.contains(&it));
    for task in tasks.iter().filter(has_failed_index) {
        reconciler.set_desired(task.id, DesiredState::Shutdown);
    }
    Verdict::Continue { failed_indexes }
}

fn tasks_of(reconciler: &ServiceReconciler<'_>, run: &Run) -> Vec<Arc<Task>> {
    let tasks = reconciler.tasks();
    let tasks = tasks.filter(|task| task.slot.run() == Some(run.number));
    tasks.cloned().collect()
}

/// Returns whether Kubernetes would have an active pod for a task. It creates none during a backoff,
/// or beyond a quota.
fn is_active(task: &Task) -> bool {
    task.desired == DesiredState::Running
        && !task.has_ended()
        && !matches!(task.waiting.as_deref(), Some(Waiting::Quota(_)))
}

/// Stops the tasks of a finished work queue that could only continue as a new attempt. Returns
/// whether any task is still active.
fn wind_down(reconciler: &mut ServiceReconciler<'_>, tasks: &[Arc<Task>]) -> bool {
    let mut is_any_active = false;
    for task in tasks
        .iter()
        .filter(|it| it.is_wanted() && !has_completed(it))
    {
        let reason_to_keep = node_loss::reason_to_keep(reconciler, task);
        let must_move = reconciler.is_leaving(task) || restart::has_lost_node(reconciler, task);
        if !is_active(task) || (must_move && reason_to_keep.is_none()) {
            reconciler.set_desired(task.id, DesiredState::Shutdown);
            continue;
        }
        if let Some(reason) = reason_to_keep {
            node_loss::keep(reconciler, task, reason);
        }
        is_any_active = true;
    }
    is_any_active
}

impl Progress<'_> {
    fn completed(&self) -> u64 {
        self.tally.completed.len() as u64
    }

    /// Returns the reason and the message with which the run fails, if it does.
    fn failure(&self, is_overdue: bool) -> Option<String> {
        if let Some(fatal) = &self.tally.fatal {
            return Some(format!("PodFailurePolicy: {}", self.describe(fatal)));
        }
        let failed_indexes = self.tally.failed_indexes.len() as u64;
        let why = if self.exceeds_backoff_limit() {
            "BackoffLimitExceeded: the job has reached its backoff limit"
        } else if is_overdue {
            "DeadlineExceeded: the job ran for longer than its deadline"
        } else if (self.policy.max_failed_indexes).is_some_and(|it| failed_indexes > it) {
            "MaxFailedIndexesExceeded: Job has exceeded the specified maximal number of failed indexes"
        } else if failed_indexes > 0 && failed_indexes + self.completed() >= self.completions {
            "FailedIndexes: Job has failed indexes"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    fn exceeds_backoff_limit(&self) -> bool {
        let running = self.tasks.iter().filter(|task| !task.has_ended());
        let containers = (running.filter_map(|task| task.detail())).flat_map(|it| &it.containers);
        let restarts: u64 = containers.map(|it| u64::from(it.restarts)).sum();
        let failed = self.tally.failed;
        let limit = self.limits.backoff_limit;
        // Kubernetes tolerates `backoff_limit` failed pods, but fails at that many restarts.
        failed > limit || (restarts > 0 && restarts.saturating_add(failed) >= limit)
    }

    /// Returns Kubernetes' message, from which operators parse the rule and the exit code.
    fn describe(&self, fatal: &RuleMatch<'_>) -> String {
        let namespace = self.state.namespace_of_service(fatal.task.service);
        let pod = format!("{namespace}/{}", self.state.pod_name(fatal.task));
        let cause = match fatal.exit {
            Some(exit) => format!(
                "Container {} for pod {pod} failed with exit code {}",
                exit.container, exit.code
            ),
            None => format!("Pod {pod} has condition DisruptionTarget"),
        };
        format!("{cause} matching FailJob rule at index {}", fatal.position)
    }

    /// Returns the reason and the message of the first success rule that is met.
    fn success(&self) -> Option<String> {
        let completed = &self.tally.completed;
        let is_met = |rule: &SuccessRule| {
            let ranges = rule.indexes.iter().filter(|it| it.first <= it.last);
            let count = if rule.indexes.is_empty() {
                completed.len()
            } else {
                (ranges.flat_map(|it| completed.range(it.first..=it.last))).count()
            };
            count > 0 && count as u64 >= rule.count
        };
        let position = self.policy.success_rules.iter().position(is_met)?;
        Some(format!("SuccessPolicy: Matched rules at index {position}"))
    }

    fn end(&self, at: Timestamp, outcome: Outcome, err: String) -> End {
        // The tasks that a failure stops count as failed, unlike those that a success stops.
        let tasks = self.tasks.iter().filter(|_| outcome == Outcome::Failed);
        let stopped = tasks.clone().filter(|task| is_active(task)).count() as u64;
        let last_failed = tasks
            .filter(|task| task.has_failed())
            .max_by_key(|task| task.status.applied_at);
        let ranges = |indexes: &BTreeSet<u64>| {
            IndexRange::covering(indexes.iter().copied().filter(|_| self.limits.indexed))
        };
        End {
            at,
            outcome,
            completed: self.completed(),
            failed: self.tally.failed + stopped,
            err,
            exit_code: last_failed.and_then(|task| Some(task.status.container.as_ref()?.exit_code)),
            completed_indexes: ranges(&self.tally.completed),
            failed_indexes: ranges(&self.tally.failed_indexes),
        }
    }
}
