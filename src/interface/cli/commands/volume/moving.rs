//! `swarmr volume move`, and the moves of `node drain --move-volumes`.

use clap::Args;
use swarmr_api_types::operation::OperationCreate;
use swarmr_api_types::volume::{CopyStatus, Volume};
use swarmr_client::api;
use swarmr_spec::shell::quote;
use swarmr_spec::{Nanos, NodeId};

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

/// Has the cluster move the volumes off the nodes and then drain them, and waits until the volumes have
/// moved. Returns false if there is none to move, and the nodes are not drained.
pub(crate) async fn move_and_drain(
    context: &Context,
    nodes: &[String],
    timeout: Option<Nanos>,
    quiet: bool,
) -> Result<bool, Failure> {
    let mut bound = Vec::new();
    for node in nodes {
        let id = context.call(api::nodes::inspect(node)).await?.id;
        let volumes = bound_to(context, node).await?.into_iter();
        bound.extend(volumes.map(|(name, _)| (name, node, id)));
    }
    let create = OperationCreate::Drain {
        nodes: nodes.to_vec(),
        timeout,
    };
    let begun = context.client.create_operation(&create).await?;
    if let Some(begun) = &begun {
        operation::follow(context, begun.id, &WaitFlags::new(false, quiet, None)).await?;
    }
    for (name, node, id) in bound {
        let volume = context.call(api::volumes::inspect(&name)).await?;
        if has_bound_copy(&volume, id) {
            warn_of_separate_copy(context, &name);
        } else if let Some(to) = volume.node_id.filter(|it| *it != id && !quiet) {
            let to = context.call(api::nodes::inspect(&to.to_string())).await?;
            report_move(context, &name, node, to.name());
        }
    }
    Ok(begun.is_some())
}

fn has_bound_copy(volume: &Volume, node: NodeId) -> bool {
    let mut copies = volume.copies.iter();
    copies.any(|it| it.node_id == node && it.status == CopyStatus::Bound)
}

fn warn_of_separate_copy(context: &Context, name: &str) {
    context.say(&format!(
        "warning: volume {name} stays on this node: one service uses a separate copy of it here. \
         Transfer that copy with \"swarmr volume backup\" and \"swarmr volume restore\""
    ));
}

fn report_move(context: &Context, name: &str, from: &str, to: &str) {
    context.say(&format!(
        "{name}: moved to {to}. The old copy is kept; \"swarmr volume rm --node {} {name}\" deletes it.",
        quote(from)
    ));
}

/// For a cluster below format level 6: moves the volumes that are bound to a node one after another.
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
        } else if has_bound_copy(&volume, id) {
            warn_of_separate_copy(context, &name);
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
        report_move(context, &volume.name, &volume.from, &volume.node);
    }
    Ok(())
}
