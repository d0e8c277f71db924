//! `swarmr join-token`.

use clap::Args;
use swarmr_api_types::Swarm;
use swarmr_client::api;
use swarmr_spec::Role;

use super::get_swarm;
use crate::commands::values;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format};

#[derive(Debug, Args)]
pub(crate) struct TokenArgs {
    /// Which token to show: the one for new workers or the one for new managers
    #[arg(value_name = "worker|manager", value_parser = values::role())]
    role: Role,
    /// Rotate the token; the old one stops working
    #[arg(long)]
    rotate: bool,
    /// Only print the token
    #[arg(short, long)]
    quiet: bool,
}

/// The token and address that a new node needs to join.
pub(super) struct JoinInfo {
    role: Role,
    pub(super) token: String,
    /// The address of a manager.
    pub(super) addr: String,
}

impl JoinInfo {
    /// Returns the command to run on the new node.
    pub(super) fn command(&self) -> String {
        command(&self.token, &self.addr)
    }

    pub(super) fn instructions(&self) -> SafeText {
        instructions(self.role, &self.token, &self.addr)
    }
}

pub(super) fn instructions(role: Role, token: &str, addr: &str) -> SafeText {
    safe_format!(
        "To add a {} to this swarm, run the following command:\n\n    {}\n\n",
        role,
        command(token, addr)
    )
}

fn command(token: &str, addr: &str) -> String {
    format!("swarmr join --token {token} {addr}")
}

pub(crate) async fn run(context: &Context, args: TokenArgs) -> Result<(), Failure> {
    let mut swarm = get_swarm(context).await?;
    if args.rotate {
        let version = swarm.meta.version.index;
        let rotate_parameter = match args.role {
            Role::Worker => "rotateWorkerToken",
            Role::Manager => "rotateManagerToken",
        };
        context
            .client
            .update_swarm(version, &swarm.spec, Some(rotate_parameter))
            .await?;
        swarm = get_swarm(context).await?;
    }
    if args.quiet {
        return context.print(&format!("{}\n", token(&swarm, args.role)?));
    }
    let join_info = join_info(context, &swarm, args.role).await?;
    if args.rotate {
        context.print(&safe_format!(
            "Successfully rotated {} join token.\n\n",
            args.role
        ))?;
    }
    context.print(&join_info.instructions())
}

/// Returns the token and address for joining through this manager.
pub(super) async fn join_info(
    context: &Context,
    swarm: &Swarm,
    role: Role,
) -> Result<JoinInfo, Failure> {
    let info = context.swarm_info().await?;
    join_info_for_node(context, swarm, role, &info.node_id).await
}

/// Like [`join_info`], for this manager's known node ID. It saves `GET /info`, which is slow because
/// it queries the engine.
pub(super) async fn join_info_for_node(
    context: &Context,
    swarm: &Swarm,
    role: Role,
    manager: &str,
) -> Result<JoinInfo, Failure> {
    let node = context.call(api::nodes::inspect(manager)).await?;
    let addr = match node.manager_status {
        Some(status) => status.addr,
        None => context.swarm_info().await?.node_addr,
    };
    Ok(JoinInfo {
        role,
        token: token(swarm, role)?,
        addr,
    })
}

fn token(swarm: &Swarm, role: Role) -> Result<String, Failure> {
    let tokens = swarm.join_tokens.as_ref().ok_or_else(|| {
        Failure::new(
            Exit::Denied,
            "permission denied: join tokens require the admin role",
        )
    })?;
    Ok(match role {
        Role::Worker => tokens.worker.clone(),
        Role::Manager => tokens.manager.clone(),
    })
}
