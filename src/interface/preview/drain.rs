//! The outcome of a simulated drain for each of the node's tasks.

use swarmr_api_types::format::natural;
use swarmr_api_types::node::{binding_volume, blocker_text};
use swarmr_api_types::planning::{DrainOutcome, DrainPlan, DrainedTask};
use swarmr_plan::DrainDryRun;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{TaskState, Waiting};
use swarmr_state::objects::volume::VolumeProblem;
use swarmr_state::{Node, Rejected, State, Task};

use crate::{node_name, reason, task_name};

/// Simulates draining a node. `limit` is the time after which the remaining tasks are stopped.
pub fn dry_run_drain(
    state: &State,
    node: &Node,
    limit: Option<Nanos>,
    now: Timestamp,
) -> Result<DrainPlan, Rejected> {
    let result = swarmr_plan::dry_run_drain(state, node, limit, now)?;
    let tasks = state.tasks_on(node.id);
    let mut tasks: Vec<DrainedTask> = tasks
        .filter(|task| task.is_wanted() && !task.has_ended())
        .filter_map(|task| {
            let name = task_name(state, state.service(task.service)?.name(), task.slot);
            Some(drained_task(name, task, &result))
        })
        .collect();
    tasks.sort_by(|one, other| {
        let names = || natural::compare(&one.task, &other.task);
        one.outcome.cmp(&other.outcome).then_with(names)
    });
    Ok(DrainPlan {
        tasks,
        cut_short: result.cut_short,
    })
}

fn drained_task(name: String, task: &Task, result: &DrainDryRun) -> DrainedTask {
    let after = &result.state;
    let is_complete = |it: &Task| it.status.state == TaskState::Complete;
    let last = after
        .tasks_of(task.service)
        .filter(|it| it.slot == task.slot && it.meta.created_at >= task.meta.created_at)
        .filter(|it| it.is_wanted() || is_complete(it))
        .max_by_key(|it| (it.meta.created_at, it.id != task.id));
    let later = last.and_then(|it| result.later_moves.get(&it.id));
    let later_node = later.and_then(|it| it.as_ref().ok().copied());
    let (outcome, node) = match last.map(|it| (it, later_node.or(it.node))) {
        _ if after.task(task.id).is_some_and(|it| is_complete(it)) => {
            (DrainOutcome::Finishes, None)
        }
        Some((_, Some(node))) if Some(node) != task.node => (DrainOutcome::Moves, Some(node)),
        Some((it, Some(_))) if !it.has_ended() => (DrainOutcome::Stays, None),
        _ => (DrainOutcome::Stops, None),
    };
    let why = last.and_then(|it| match (later, it.waiting.as_deref()?) {
        (Some(Err(blocker)), _) | (_, Waiting::Leaving(blocker)) => {
            let volume = match blocker {
                DrainBlocker::NowhereElse(why) => volume_reason(why, task, after),
                _ => None,
            };
            Some(volume.unwrap_or_else(|| blocker_text(it, blocker, after)))
        }
        (_, waiting) => {
            Some(volume_reason(waiting, task, after).unwrap_or_else(|| reason(after, waiting)))
        }
    });
    DrainedTask {
        task: name,
        outcome,
        node: node.map_or_else(String::new, |node| node_name(after, node)),
        reason: why.filter(|_| node.is_none()).unwrap_or_default(),
    }
}

/// Describes a wait for a volume on the task's node. The wait's own text is for a drain that has begun.
fn volume_reason(waiting: &Waiting, task: &Task, after: &State) -> Option<String> {
    let Waiting::Volume(wait) = waiting else {
        return None;
    };
    if wait.problem != VolumeProblem::Drained || Some(wait.node) != task.node {
        return None;
    }
    let advice =
        binding_volume(task, after).map_or("", |_| "; `swarmr node drain --move-volumes` moves it");
    Some(format!("volume {} is on this node{advice}", wait.volume))
}
