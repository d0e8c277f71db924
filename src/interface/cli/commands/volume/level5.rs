//! Moves and failovers in a cluster below format level 6, which has no operation to follow.

use swarmr_api_types::Task;
use swarmr_api_types::format::word;
use swarmr_api_types::protection::FailoverPlan;
use swarmr_api_types::task_reason::TaskReason;
use swarmr_api_types::volume::{MoveOutcome, MovePhase, MoveProgress, Volume};
use swarmr_client::api;
use swarmr_spec::NodeId;

use super::post;
use super::replicas::{report_failover, waiting};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{self, Line, Operation, ProgressFlags, Step, Wait, WaitFlags};

pub(super) async fn move_and_wait(
    context: &Context,
    name: &str,
    query: &[(&str, &str)],
    quiet: bool,
) -> Result<(), Failure> {
    let before = context.call(api::volumes::inspect(name)).await?;
    if before.moving.is_none() || !query.is_empty() {
        post(context, name, "move", query).await?;
    }
    let after = follow(context, name, quiet).await?;
    let Some(outcome) = after
        .last_move
        .as_ref()
        .filter(|it| before.last_move.as_ref() != Some(it))
    else {
        // No move took place, because the volume was already on that node.
        return Ok(());
    };
    check_outcome(name, outcome)?;
    let converged = wait_for_tasks(context, &before, quiet).await;
    // If a task does not start, the volume returns to its previous node.
    if let Some(latest) = follow(context, name, quiet).await?.last_move {
        check_outcome(name, &latest)?;
    }
    converged
}

fn check_outcome(name: &str, outcome: &MoveOutcome) -> Result<(), Failure> {
    if outcome.error.is_empty() {
        return Ok(());
    }
    let text = format!("volume {name} was not moved: {}", outcome.error);
    Err(Failure::error(text).next("Its data is on the original node."))
}

/// Shows the progress until the move has ended, and returns the volume as it is then.
async fn follow(context: &Context, name: &str, quiet: bool) -> Result<Volume, Failure> {
    let hint = format!("\"swarmr volume move --cancel {name}\" cancels it.");
    let wait = Wait::new("the move", hint, &ProgressFlags::waiting(quiet));
    wait.until(async || {
        let volume = context.call(api::volumes::inspect(name)).await?;
        Ok(match &volume.moving {
            Some(moving) => Step::Waiting(lines(name, moving)),
            None => Step::Done(volume),
        })
    })
    .await
}

fn lines(name: &str, moving: &MoveProgress) -> Vec<Line> {
    let step = match moving.phase {
        _ if !moving.message.is_empty() => moving.message.clone(),
        MovePhase::Copying => format!("copying from {} to {}", moving.from, moving.to),
        MovePhase::Stopping => "stopping its tasks".to_owned(),
        MovePhase::Verifying => "copying the changes and verifying".to_owned(),
    };
    let mut lines = vec![Line::plain(name, step)];
    if moving.total > 0 {
        lines.push(Line::transfer(
            word(&moving.phase),
            moving.copied,
            moving.total,
        ));
    }
    lines
}

/// Waits until the services that were running before the move have converged on the new node.
async fn wait_for_tasks(context: &Context, before: &Volume, quiet: bool) -> Result<(), Failure> {
    let tasks: Vec<&String> = before.copies.iter().flat_map(|copy| &copy.tasks).collect();
    let was_running = |service: &&String| {
        tasks.iter().any(|task| {
            task.rsplit_once('.')
                .is_some_and(|(name, _)| name == service.as_str())
        })
    };
    for service in before.services.iter().filter(was_running) {
        let known = match context.call(api::services::inspect(service)).await {
            // The job of a console is removed when the move stops it.
            Err(failure) if failure.exit == Exit::NotFound => continue,
            result => result?,
        };
        if !known.spec.mode.is_job() {
            let operation = Operation::update(known.update_status);
            progress::wait(context, service, operation, &ProgressFlags::waiting(quiet)).await?;
        }
    }
    Ok(())
}

pub(super) async fn fail_over(
    context: &Context,
    name: &str,
    plan: &FailoverPlan,
    force: bool,
    flags: &WaitFlags,
) -> Result<(), Failure> {
    let before = context.call(api::volumes::inspect(name)).await?;
    let plan = context.client.fail_over(name, plan, force).await?;
    report_failover(context, name, &plan)?;
    if flags.detach {
        return Ok(());
    }
    let hint = format!("\"swarmr volume inspect {name}\" and \"swarmr status\" show its progress.");
    let wait = Wait::new("the failover", hint, &flags.progress());
    for volume in &plan.volumes {
        wait_for_promotion(context, volume, &plan, &wait).await?;
    }
    for service in &plan.services {
        wait_for_service(context, service, before.node_id, &wait).await?;
    }
    Ok(())
}

async fn wait_for_service(
    context: &Context,
    name: &str,
    old_node: Option<NodeId>,
    wait: &Wait,
) -> Result<(), Failure> {
    let service = context.call(api::services::inspect(name)).await?;
    if service.spec.mode.is_job() {
        return Ok(());
    }
    // Until the planner has replaced them, the old tasks would pass for a converged service.
    let filters = [("service".to_owned(), service.id.to_string())];
    let is_old = |task: &Task| task.node_id == old_node && word(&task.desired_state) == "running";
    wait.until(async || {
        let tasks = context.call(api::tasks::list().filters(&filters)).await?;
        Ok(if tasks.iter().any(is_old) {
            waiting(name, "replacing its tasks")
        } else {
            Step::Done(())
        })
    })
    .await?;
    let operation = Operation::update(service.update_status);
    progress::wait(context, name, operation, &wait.remaining()).await
}

/// Returns a task for which the new node has reported why it has not started.
async fn blocked_task(context: &Context, plan: &FailoverPlan) -> Result<Option<Task>, Failure> {
    for service in &plan.services {
        let filters = [("service".to_owned(), service.clone())];
        for task in context.call(api::tasks::list().filters(&filters)).await? {
            if task.node_id == Some(plan.to_id)
                && matches!(word(&task.desired_state).as_str(), "ready" | "running")
                && !task.status.err.is_empty()
            {
                return Ok(Some(task));
            }
        }
    }
    Ok(None)
}

/// Waits until the node has made its replica the volume, which it also does if no task runs.
async fn wait_for_promotion(
    context: &Context,
    name: &str,
    plan: &FailoverPlan,
    wait: &Wait,
) -> Result<(), Failure> {
    let reason = format!("waiting for node {} to promote its replica", plan.to);
    let poll = async || {
        let volume = context.call(api::volumes::inspect(name)).await?;
        let is_pending = volume.last_failover.as_ref().is_some_and(|it| it.pending);
        if !is_pending {
            return Ok(Step::Done(Ok(volume)));
        }
        Ok(match blocked_task(context, plan).await? {
            Some(task) if task.reason() == Some(TaskReason::UnusableReplica) => {
                Step::Done(Err(Failure::error(task.status.err)))
            }
            task => waiting(name, task.as_ref().map_or(&reason, |it| &it.status.err)),
        })
    };
    let volume = wait.until(poll).await??;
    if volume.node_id == Some(plan.to_id) && !volume.is_lost() {
        return Ok(());
    }
    let message = format!(
        "volume {name} is not on node {} after the failover",
        plan.to
    );
    Err(Failure::error(message).next("\"swarmr volume ls\" and \"swarmr status\" show its state."))
}
