//! Holds the cluster's format level during an upgrade, so that every node can still go back.

use swarmr_client::api;
use swarmr_spec::ClusterSpec;
use tokio::time::Instant;

use super::UpgradeArgs;
use super::prepare::{Target, release_level};
use super::rollout::SETTLE_DEADLINE;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::PollTimer;

/// A label of the cluster, which marks the hold as this command's and has the held level as
/// its value. A later run ends such a hold, but never one that a user has set.
pub(crate) const HELD_FOR_UPGRADE: &str = "swarmr.held-for-upgrade";

pub(super) fn would_rise(targets: &[Target<'_>]) -> bool {
    let mut managers = targets.iter().filter(|it| it.node.manager_status.is_some());
    managers.any(|it| it.program.level > Some(it.level))
}

/// Holds the level, until the user releases it or else until the upgrade has finished.
pub(super) async fn hold(
    context: &Context,
    targets: &[Target<'_>],
    is_for_user: bool,
) -> Result<(), Failure> {
    let level = targets.iter().map(|it| it.level).max().unwrap_or_default();
    let changed = update(context, |spec| {
        if is_for_user {
            spec.labels.remove(HELD_FOR_UPGRADE);
        } else if !spec.holds_level() {
            spec.labels
                .insert(HELD_FOR_UPGRADE.to_owned(), level.to_string());
        }
        spec.swarmr.get_or_insert_default().hold_level = true;
    });
    changed.await?;
    context.say("Holding the format level, so that the upgrade can be rolled back");
    Ok(())
}

/// Ends this command's hold if no node was left out, and waits for the level to rise.
pub(super) async fn finish(
    context: &Context,
    args: &UpgradeArgs,
    targets: &[Target<'_>],
) -> Result<(), Failure> {
    let swarm = context.call(api::swarm::inspect()).await?;
    if !swarm.spec.holds_level() {
        return Ok(());
    }
    let is_ours = match swarm.spec.labels.get(HELD_FOR_UPGRADE) {
        // A rollback may have led to another build of the new release, and must never raise the level.
        Some(held) if args.rollback => supported_level(context).await? <= held.parse().ok(),
        held => held.is_some(),
    };
    if !is_ours {
        context.say("The format level stays held. \"swarmr update --hold-level=false\" lets it rise, which ends rollbacks.");
        return Ok(());
    }
    if !args.skip.is_empty() {
        context.say("The format level stays held until this command runs without --skip.");
        return Ok(());
    }
    let released = update(context, |spec| {
        spec.labels.remove(HELD_FOR_UPGRADE);
        spec.swarmr.get_or_insert_default().hold_level = false;
    });
    released.await?;
    let managers = Vec::from_iter(targets.iter().filter(|it| it.node.manager_status.is_some()));
    let level = managers.iter().map(|it| it.program.level).min().flatten();
    match level.filter(|level| !args.rollback && managers.iter().any(|it| it.level < *level)) {
        Some(level) => wait_for_level(context, &managers, level).await,
        None => Ok(()),
    }
}

/// Returns the newest level that all managers support.
async fn supported_level(context: &Context) -> Result<Option<u32>, Failure> {
    let nodes = context.call(api::nodes::list()).await?;
    let managers = nodes.iter().filter(|it| it.manager_status.is_some());
    Ok(managers.map(release_level).min().flatten())
}

async fn wait_for_level(
    context: &Context,
    managers: &[&Target<'_>],
    level: u32,
) -> Result<(), Failure> {
    context.say(&format!("Raising the format level to {level}"));
    let deadline = Instant::now() + SETTLE_DEADLINE * 2;
    let timer = PollTimer::start();
    for manager in managers {
        // Each manager restarts its part of the cluster while it converts its data.
        while !manager
            .access
            .inspect(context)
            .await
            .is_ok_and(|it| it.level >= level)
        {
            if Instant::now() >= deadline {
                let name = manager.node.name();
                let message = format!(
                    "all nodes are upgraded, but manager {name} has not reached format level {level}"
                );
                return Err(
                    Failure::new(Exit::TimedOut, message).next("\"swarmr status\" shows why.")
                );
            }
            timer.tick().await;
        }
    }
    context.print(&format!(
        "The format level is now {level}, so this upgrade can no longer be rolled back.\n"
    ))
}

/// Changes the cluster's spec, unless that has no effect.
async fn update(context: &Context, change: impl FnOnce(&mut ClusterSpec)) -> Result<(), Failure> {
    let swarm = context.call(api::swarm::inspect()).await?;
    let mut spec = swarm.spec.clone();
    change(&mut spec);
    if spec != swarm.spec {
        let version = swarm.meta.version.index;
        context.client.update_swarm(version, &spec, None).await?;
    }
    Ok(())
}
