//! `swarmr volume move`, and the moves of `node drain --move-volumes`.

use clap::Args;
use swarmr_api_types::operation::OperationCreate;
use swarmr_api_types::volume::CopyStatus;
use swarmr_client::api;
use swarmr_spec::shell::quote;

use super::{bound_to, level5, post};
use crate::commands::operation;
use crate::connect::context::Context;
use crate::output::failure::Failure;
use crate::progress::WaitFlags;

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
    if args.cancel {
        post(context, name, "cancel-move", &[]).await?;
    } else {
        let flags = WaitFlags::new(args.detach, args.quiet, None);
        move_volume(context, name, node, args.force, &flags).await?;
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
            move_volume(
                context,
                &name,
                None,
                false,
                &WaitFlags::new(false, quiet, None),
            )
            .await?;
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

async fn move_volume(
    context: &Context,
    name: &str,
    node: Option<String>,
    force: bool,
    flags: &WaitFlags,
) -> Result<(), Failure> {
    let quiet = flags.progress().is_quiet();
    if !context.client.has_operations().await? {
        let mut query = Vec::from_iter(node.iter().map(|node| ("node", node.as_str())));
        query.extend(force.then_some(("force", "1")));
        return if flags.detach {
            post(context, name, "move", &query).await
        } else {
            level5::move_and_wait(context, name, &query, quiet).await
        };
    }
    let create = OperationCreate::Move {
        volume: name.to_owned(),
        node,
        force,
    };
    let begun = context.client.create_operation(&create).await?;
    // There is none if the volume is on that node already.
    let Some(begun) = begun.filter(|_| !flags.detach) else {
        return Ok(());
    };
    operation::follow(context, begun.id, flags).await?;
    for volume in begun.volumes.iter().filter(|_| !quiet) {
        let name = &volume.name;
        context.say(&format!(
            "{name}: moved to {}. The old copy is kept; \"swarmr volume rm --node {} {name}\" deletes it.",
            volume.node,
            quote(&volume.from)
        ));
    }
    Ok(())
}
