//! `swarmr volume sync` and `swarmr volume failover`.

use clap::Args;
use swarmr_api_types::Task;
use swarmr_api_types::format::age;
use swarmr_api_types::protection::{FailoverPlan, RequestOutcome};
use swarmr_api_types::task_reason::TaskReason;
use swarmr_client::api;
use swarmr_spec::{Nanos, NodeId};

use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format, word};
use crate::progress::{self, Line, Operation, Step, Wait, WaitFlags};

#[derive(Debug, Args)]
#[command(
    after_help = "Exits with 0 once every replica has a snapshot that was taken after the request."
)]
pub(crate) struct SyncArgs {
    /// Volume name
    pub(super) volume: String,
    #[command(flatten)]
    wait: WaitFlags,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Without --yes, this shows how much would be lost and changes nothing. Volumes that a \
    task mounts together fail over together. The old node's copy is kept. If that node still works, \
    use \"swarmr volume move\", which loses nothing."
)]
pub(crate) struct FailoverArgs {
    /// Volume name
    pub(super) volume: String,
    /// Node whose replica to use: an ID, a name, or "self" [default: the one with the newest]
    #[arg(long)]
    node: Option<String>,
    /// Fail over even if the volume's node is ready and has the volume
    #[arg(short, long)]
    force: bool,
    /// Confirm that the writes after the replica's snapshot are lost
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitFlags,
}

pub(super) async fn sync(context: &Context, args: &SyncArgs) -> Result<(), Failure> {
    let name = &args.volume;
    let request = context.client.request_sync(name).await?;
    if args.wait.detach {
        return context.print(&format!("requested an update of the replicas of {name}\n"));
    }
    let hint = format!("\"swarmr volume inspect {name}\" shows its replicas.");
    let wait = Wait::new("replication", hint.clone(), &args.wait.progress());
    let failed = |error: &str| {
        Failure::error(format!("cannot update the replicas of {name}: {error}")).next(hint.clone())
    };
    let poll = async || {
        let volume = context.call(api::volumes::inspect(name)).await?;
        let Some(replication) = volume.replication else {
            return Ok(Step::Done(Err(failed("replication has been turned off"))));
        };
        Ok(match request.sync_outcome(&replication) {
            RequestOutcome::Waiting(reason) if reason.is_empty() => waiting(name, "replicating"),
            RequestOutcome::Waiting(reason) => waiting(name, &reason),
            RequestOutcome::Failed(error) => Step::Done(Err(failed(&error))),
            RequestOutcome::Succeeded(_) => Step::Done(Ok(replication)),
        })
    };
    let replication = wait.until(poll).await??;
    for replica in &replication.replicas {
        if let Some(time) = replica.snapshot_at {
            context.print(&format!(
                "replica of {name} on node {} has the snapshot of {time}\n",
                replica.node
            ))?;
        }
    }
    let updated = replication.replicas.iter().filter(|it| !it.retiring);
    if updated.count() < replication.copies as usize {
        let problem = &replication.problem;
        let message = format!("volume {name} has too few replicas: {problem}");
        return Err(Failure::error(message).next(hint));
    }
    if !replication.problem.is_empty() {
        context.say(&format!("warning: volume {name}: {}", replication.problem));
    }
    Ok(())
}

pub(super) async fn failover(context: &Context, args: &FailoverArgs) -> Result<(), Failure> {
    let name = &args.volume;
    let client = &context.client;
    let node = match &args.node {
        Some(node) => Some(context.node_name(node).await?),
        None => None,
    };
    let plan = client
        .plan_failover(name, node.as_deref(), args.force)
        .await?;
    if let Some(time) = plan.newer_backup {
        context.say(&format!("warning: the backup of {time} is newer than the replica, so \"swarmr volume restore\" loses fewer writes; after a failover, that backup is kept"));
    }
    if !args.yes {
        context.print(&describe(&plan))?;
        let failure = Failure::new(Exit::Denied, "nothing was changed: a failover loses writes");
        return Err(failure.next("Add --yes to accept that."));
    }
    let before = context.call(api::volumes::inspect(name)).await?;
    let plan = client.fail_over(name, &plan, args.force).await?;
    context.print(&describe(&plan))?;
    context.print(&format!(
        "failed over volume {name} to node {} with the snapshot of {}\n",
        plan.to, plan.snapshot_at
    ))?;
    if args.wait.detach {
        return Ok(());
    }
    let hint = format!("\"swarmr volume inspect {name}\" and \"swarmr status\" show its progress.");
    let wait = Wait::new("the failover", hint, &args.wait.progress());
    for volume in &plan.volumes {
        wait_for_promotion(context, volume, &plan, &wait).await?;
    }
    for service in &plan.services {
        wait_for_service(context, service, before.node_id, &wait).await?;
    }
    Ok(())
}

fn describe(plan: &FailoverPlan) -> SafeText {
    safe_format!(
        "Volumes: {}\nFrom:    node {}\nTo:      node {}\n\
         Lost:    up to {} of writes, those after the snapshot of {}\n",
        plan.volumes.join(", "),
        plan.from,
        plan.to,
        age::go_duration(round_up_to_seconds(plan.lost)),
        plan.snapshot_at
    )
}

/// Rounds a loss for display, without ever understating it.
fn round_up_to_seconds(length: Nanos) -> Nanos {
    let second = Nanos::from_secs(1).0;
    Nanos::from_secs(length.0.max(0).saturating_add(second - 1) / second)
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

fn waiting<T>(name: &str, reason: &str) -> Step<T> {
    Step::Waiting(vec![Line::plain(name, reason.to_owned())])
}
