//! `swarmr volume move`, and the moves of `node drain --move-volumes`.

use clap::Args;
use swarmr_api_types::format::word;
use swarmr_api_types::volume::{CopyStatus, MoveOutcome, MovePhase, MoveProgress, Volume};
use swarmr_client::api;
use swarmr_spec::shell::quote;

use super::{bound_to, post};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{self, Line, Operation, ProgressFlags, Step, Wait};

#[derive(Debug, Args)]
#[command(
    after_help = "The data is copied while the tasks run. They are then stopped, the changes are copied \
    and verified, and the tasks start on the new node. Volumes that a task mounts together move together. \
    The old copy is kept until you run \"swarmr volume rm --node\"."
)]
pub(crate) struct MoveArgs {
    /// Volume name
    pub(super) volume: String,
    /// Destination node: an ID, a name, or "self" [default: the eligible node with the fewest
    /// volumes]
    node: Option<String>,
    /// Cancel the move that is in progress
    #[arg(long, conflicts_with_all = ["node", "detach"])]
    cancel: bool,
    /// Set aside other data that the destination has under this name, such as a released copy
    #[arg(short, long, requires = "node")]
    force: bool,
    /// Exit as soon as the move has started
    #[arg(short, long)]
    detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: &MoveArgs) -> Result<(), Failure> {
    let name = &args.volume;
    let node = match &args.node {
        Some(node) => Some(context.node_name(node).await?),
        None => None,
    };
    let mut query: Vec<(&str, &str)> = node.iter().map(|node| ("node", node.as_str())).collect();
    if args.force {
        query.push(("force", "1"));
    }
    if args.cancel {
        post(context, name, "cancel-move", &[]).await?;
    } else if args.detach {
        post(context, name, "move", &query).await?;
    } else {
        move_and_wait(context, name, &query, args.quiet).await?;
    }
    context.print(&format!("{name}\n"))
}

/// Moves the volumes that are bound to a node one after another, so that their tasks are not all
/// down at once.
pub(crate) async fn move_all_from(
    context: &Context,
    node: &str,
    quiet: bool,
) -> Result<(), Failure> {
    let id = context.call(api::nodes::inspect(node)).await?.id;
    for (name, _) in bound_to(context, node).await? {
        // Volumes that a task mounts together move together, so this one may have moved already.
        let volume = context.call(api::volumes::inspect(&name)).await?;
        if volume.node_id == Some(id) {
            move_and_wait(context, &name, &[], quiet).await?;
        } else if volume
            .copies
            .iter()
            .any(|it| it.node_id == id && it.status == CopyStatus::Bound)
        {
            context.say(&format!(
                "warning: volume {name} stays on this node: one service uses a separate copy of it here. \
                 Transfer that copy with \"swarmr volume backup\" and \"swarmr volume restore\""
            ));
        }
    }
    Ok(())
}

async fn move_and_wait(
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
    converged?;
    let old = before.copies.first().filter(|it| it.node != after.node);
    if let Some(old) = old.filter(|_| !quiet) {
        context.say(&format!(
            "{name}: moved to {}. The old copy is kept; \"swarmr volume rm --node {} {name}\" deletes it.",
            after.node, quote(&old.node)
        ));
    }
    Ok(())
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
