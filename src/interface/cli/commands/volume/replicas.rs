//! `swarmr volume sync` and `swarmr volume failover`.

use clap::Args;
use swarmr_api_types::format::age;
use swarmr_api_types::operation::{OperationCreate, VolumeFailover};
use swarmr_api_types::protection::{FailoverPlan, RequestOutcome};
use swarmr_client::api;
use swarmr_spec::Nanos;

use super::{bound_to, level5};
use crate::commands::operation;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format};
use crate::progress::{Line, Step, Wait, WaitFlags};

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
    /// Volume names
    #[arg(value_name = "VOLUME", required_unless_present = "from")]
    pub(super) volumes: Vec<String>,
    /// Fail over every volume that is bound to this node
    #[arg(long, value_name = "NODE", conflicts_with = "volumes")]
    from: Option<String>,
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
    let (plans, mut failures) = plan_failovers(context, args).await?;
    if plans.is_empty() {
        return Failure::join(failures);
    }
    if !args.yes {
        for (_, plan) in &plans {
            context.print(&describe(plan))?;
        }
        for failure in failures {
            context.say(&format!("warning: {failure}"));
        }
        let failure = Failure::new(Exit::Denied, "nothing was changed: a failover loses writes");
        return Err(failure.next("Add --yes to accept that."));
    }
    if context.client.has_operations().await? {
        failures.extend(fail_over(context, plans, args).await.err());
    } else {
        for (name, plan) in &plans {
            let done = level5::fail_over(context, name, plan, args.force, &args.wait).await;
            failures.extend(done.err());
        }
    }
    Failure::join(failures)
}

/// Returns a volume and the plan of each group. With `--from`, a volume that cannot fail over keeps no other
/// from it, and its refusal is returned too.
async fn plan_failovers(
    context: &Context,
    args: &FailoverArgs,
) -> Result<(Vec<(String, FailoverPlan)>, Vec<Failure>), Failure> {
    let node = match &args.node {
        Some(node) => Some(context.node_name(node).await?),
        None => None,
    };
    let mut names = args.volumes.clone();
    if let Some(from) = &args.from {
        let bound = bound_to(context, &context.node_name(from).await?).await?;
        names.extend(bound.into_iter().map(|(name, _)| name));
        names.retain(|name| context.scope.contains(name));
        if names.is_empty() {
            let message = format!("no volume is bound to node {from}");
            let failure = Failure::new(Exit::NotFound, message);
            return Err(failure.next("\"swarmr volume ls\" shows the volumes' nodes."));
        }
    }
    let mut plans: Vec<(String, FailoverPlan)> = Vec::new();
    let mut failures = Vec::new();
    for name in names {
        if plans.iter().any(|(_, plan)| plan.volumes.contains(&name)) {
            continue;
        }
        let client = &context.client;
        match client
            .plan_failover(&name, node.as_deref(), args.force)
            .await
        {
            Ok(plan) => {
                if let Some(time) = plan.newer_backup {
                    context.say(&format!("warning: the backup of {time} is newer than the replica of {name}, so \"swarmr volume restore\" loses fewer writes; after a failover, that backup is kept"));
                }
                plans.push((name, plan));
            }
            Err(error) if args.from.is_some() => failures.push(error.into()),
            Err(error) => return Err(error.into()),
        }
    }
    Ok((plans, failures))
}

async fn fail_over(
    context: &Context,
    plans: Vec<(String, FailoverPlan)>,
    args: &FailoverArgs,
) -> Result<(), Failure> {
    let confirmed = plans.iter().map(|(name, plan)| VolumeFailover {
        name: name.clone(),
        node: Some(plan.to_id.to_string()),
        not_before: Some(plan.snapshot_at),
    });
    let create = OperationCreate::Failover {
        volumes: confirmed.collect(),
        force: args.force,
    };
    let begun = operation::begin(context, &create).await?;
    for (name, mut plan) in plans {
        // The replica may have been updated since the plan.
        let applied = begun.volumes.iter().find(|it| it.name == name);
        if let Some(time) = applied.and_then(|it| it.time) {
            plan.lost = Nanos(plan.lost.0 - (time - plan.snapshot_at).0);
            plan.snapshot_at = time;
        }
        report_failover(context, &name, &plan)?;
    }
    if args.wait.detach {
        return Ok(());
    }
    operation::follow(context, begun.id, &args.wait).await
}

pub(super) fn report_failover(
    context: &Context,
    name: &str,
    plan: &FailoverPlan,
) -> Result<(), Failure> {
    context.print(&describe(plan))?;
    context.print(&format!(
        "failed over volume {name} to node {} with the snapshot of {}\n",
        plan.to, plan.snapshot_at
    ))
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

pub(super) fn waiting<T>(name: &str, reason: &str) -> Step<T> {
    Step::Waiting(vec![Line::plain(name, reason.to_owned())])
}
