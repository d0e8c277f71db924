//! The successes and failures of a run of a Kubernetes job, counted from its tasks. The planner
//! decides on these counts, and the Job's status shows them.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::job_policy::{PodFailureAction, PodFailureRule};

use super::job::Run;
use super::task::{ContainerReport, Deletion, DesiredState, Task, TaskState};
use crate::State;
use crate::encoding::messages::ReportedReason;

/// The results of a run's tasks.
#[derive(Debug, Default)]
pub struct Tally<'a> {
    /// The numbers of the slots in which a task has completed.
    pub completed: BTreeSet<u64>,
    /// The failed tasks that no rule ignores.
    pub failed: u64,
    /// The numbers of the slots that get no further attempt.
    pub failed_indexes: BTreeSet<u64>,
    /// The earliest failure that fails the whole run.
    pub fatal: Option<RuleMatch<'a>>,
}

/// A failed task, and the first failure rule that matches it.
#[derive(Debug, Clone, Copy)]
pub struct RuleMatch<'a> {
    pub task: &'a Task,
    /// The rule's position in the policy.
    pub position: usize,
    pub action: PodFailureAction,
    /// The exit that matched, or `None` if a disruption did.
    pub exit: Option<Exit<'a>>,
}

#[derive(Debug, Clone, Copy)]
pub struct Exit<'a> {
    pub container: &'a str,
    pub code: i64,
}

impl<'a> Tally<'a> {
    /// Counts those of `tasks` that belong to `run`, whose spec is `spec`.
    pub fn of(
        state: &State,
        spec: &'a ServiceSpec,
        run: &Run,
        tasks: impl Iterator<Item = &'a Task>,
    ) -> Self {
        let policy = spec.job_policy();
        let mut tally = Self::default();
        let mut failures: BTreeMap<u64, u64> = BTreeMap::new();
        for task in tasks.filter(|it| it.slot.run() == Some(run.number)) {
            let index = task.slot.number().unwrap_or(0);
            if task.status.state == TaskState::Complete {
                tally.completed.insert(index);
                continue;
            }
            // The tasks that the end of a run stops look like interrupted ones.
            if !(task.has_failed() || (run.end.is_none() && was_interrupted(state, task))) {
                continue;
            }
            let mut rules = policy.failure_rules.iter().enumerate();
            let matched = rules.find_map(|(position, rule)| match_rule(spec, task, position, rule));
            let action = matched.map(|it| it.action).unwrap_or_default();
            if action == PodFailureAction::Ignore {
                continue;
            }
            tally.failed += 1;
            let count = failures.entry(index).or_default();
            *count += 1;
            let fails_index = |limit| action == PodFailureAction::FailIndex || *count > limit;
            if policy.backoff_limit_per_index.is_some_and(fails_index) {
                tally.failed_indexes.insert(index);
            }
            let is_later = |it: RuleMatch<'_>| it.task.status.applied_at > task.status.applied_at;
            if action == PodFailureAction::FailJob && tally.fatal.is_none_or(is_later) {
                tally.fatal = matched;
            }
        }
        (tally.failed_indexes).retain(|it| !tally.completed.contains(it));
        tally
    }
}

/// Returns whether a task was stopped before it could finish. It counts only once it has stopped,
/// because a rule may depend on its exit code.
fn was_interrupted(state: &State, task: &Task) -> bool {
    (task.deletion.is_some() || was_disrupted(task))
        && (task.has_ended() || !state.is_on_live_node(task))
}

/// Returns whether Kubernetes would have given the task's pod the condition `DisruptionTarget`.
fn was_disrupted(task: &Task) -> bool {
    // A task that fails by itself is shut down too, when it is replaced.
    let was_moved = task.desired == DesiredState::Shutdown
        && task.running_since.is_some()
        && (!task.has_failed() || task.displaced.is_some() || task.preempted_by.is_some());
    was_moved
        || task.deletion == Some(Deletion::Evicted)
        || task.reported_reason() == Some(ReportedReason::Evicted)
}

fn match_rule<'a>(
    spec: &'a ServiceSpec,
    task: &'a Task,
    position: usize,
    rule: &PodFailureRule,
) -> Option<RuleMatch<'a>> {
    let exit = rule.on_exit_codes.as_ref().and_then(|test| {
        let mut exits = exits(spec, task).into_iter();
        exits.find(|it| test.matches(it.container, it.code))
    });
    (exit.is_some() || (rule.on_disruption && was_disrupted(task))).then_some(RuleMatch {
        task,
        position,
        action: rule.action,
        exit,
    })
}

/// Returns the exits of a task's containers in the order in which Kubernetes tests them: init
/// containers and sidecars come last.
fn exits<'a>(spec: &'a ServiceSpec, task: &'a Task) -> Vec<Exit<'a>> {
    let mut reports = Vec::from_iter(task.detail().into_iter().flat_map(|it| &it.containers));
    if reports.is_empty() {
        return Vec::from_iter(task.status.container.as_ref().map(|it| Exit {
            container: spec.main_container().name,
            code: it.exit_code,
        }));
    }
    reports.sort_by_key(|it| matches!(it.role, ContainerRole::Init | ContainerRole::Sidecar));
    let exit = |report: &'a ContainerReport| {
        Some(Exit {
            container: &report.name,
            code: report.exit_code?,
        })
    };
    reports.into_iter().filter_map(exit).collect()
}
