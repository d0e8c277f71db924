//! `swarmr init`, `join`, `leave`, `join-token`, `update`, `unlock` and `unlock-key`, and their
//! Docker-compatible aliases under `swarmr swarm …`.

pub(crate) mod ca;
mod entry_point;
pub(crate) mod hosts;
pub(crate) mod init;
pub(crate) mod join;
pub(crate) mod lock;
pub(crate) mod recover;
mod routing;
mod settings;
pub(crate) mod token;
pub(crate) mod tokens;
pub(crate) mod update;

use std::time::Duration;

use clap::{Args, Subcommand};
use swarmr_api_types::Swarm;
use swarmr_client::api;

use crate::connect::context::Context;
use crate::connect::options::Global;
use crate::output::failure::Failure;

/// Deadline for joining or leaving a cluster, which takes a few round trips and an fsync on each
/// side.
pub(crate) const LIFECYCLE_DEADLINE: Duration = Duration::from_secs(60);

#[derive(Debug, Subcommand)]
pub(crate) enum SwarmCommand {
    /// Initialize a cluster on this node, or on hosts over SSH
    Init(Box<init::InitArgs>),
    /// Join a cluster as a worker or a manager, depending on the token
    Join(Box<join::JoinArgs>),
    /// Show or rotate a join token
    JoinToken(token::TokenArgs),
    /// Leave the cluster
    Leave(LeaveArgs),
    /// Update the cluster's settings
    Update(Box<update::UpdateArgs>),
    /// Unlock a locked manager; reads the unlock key from the terminal or standard input
    Unlock,
    /// Show or rotate the unlock key
    UnlockKey(lock::UnlockKeyArgs),
    /// Show or rotate the root CA
    Ca(ca::CaArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    /// Leave even if this node is a manager, including the last one
    #[arg(short, long)]
    force: bool,
}

pub(crate) async fn run(
    context: &Context,
    global: &Global,
    command: SwarmCommand,
) -> Result<(), Failure> {
    match command {
        SwarmCommand::Init(args) => init::run(context, global, *args).await,
        SwarmCommand::Join(args) => join::run(context, global, *args).await,
        SwarmCommand::JoinToken(args) => token::run(context, args).await,
        SwarmCommand::Leave(args) => leave(context, args).await,
        SwarmCommand::Update(args) => update::run(context, *args).await,
        SwarmCommand::Unlock => lock::unlock(context).await,
        SwarmCommand::UnlockKey(args) => lock::key(context, args).await,
        SwarmCommand::Ca(args) => ca::run(context, args).await,
    }
}

pub(crate) async fn leave(context: &Context, args: LeaveArgs) -> Result<(), Failure> {
    let query: &[(&str, &str)] = if args.force { &[("force", "1")] } else { &[] };
    let handover = super::node::Handover::run(context, "self", !args.force).await;
    let request = api::swarm::leave().query(query);
    context
        .client
        .with_deadline(LIFECYCLE_DEADLINE)
        .execute(request)
        .await?;
    handover.warn(context);
    context.print("Node left the swarm.\n")
}

async fn get_swarm(context: &Context) -> Result<Swarm, Failure> {
    context.call(api::swarm::inspect()).await
}
