//! `swarmr join`.

use std::path::PathBuf;

use clap::Args;
use swarmr_api_types::SwarmJoin;
use swarmr_client::api;

use super::LIFECYCLE_DEADLINE;
use super::init::AddressFlags;
use crate::connect::context::Context;
use crate::connect::options::Global;
use crate::connect::options::MachineFlags;
use crate::connect::{docker_context, input};
use crate::host::check::Requirements;
use crate::host::launch;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Address of any manager in the cluster; the port defaults to 2377
    #[arg(value_name = "HOST[:PORT]", required = true)]
    remotes: Vec<String>,
    /// Join token from "swarmr join-token"; "-" reads it from standard input
    #[arg(long, value_name = "TOKEN", required_unless_present = "token_file")]
    token: Option<String>,
    /// Read the join token from a file
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    addresses: AddressFlags,
    /// Only print the node ID
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    machine: MachineFlags,
}

pub(crate) async fn run(context: &Context, global: &Global, args: JoinArgs) -> Result<(), Failure> {
    let request = SwarmJoin {
        listen_addr: args.addresses.listen_addr.clone(),
        advertise_addr: args.addresses.advertise_addr.clone(),
        data_path_addr: args.addresses.data_path_addr.clone(),
        remote_addrs: args
            .remotes
            .iter()
            .map(|remote| with_port(remote))
            .collect(),
        join_token: token(&args)?,
        availability: args.addresses.availability,
    };
    let expected = Requirements {
        listen_addr: args.addresses.listen_addr.clone(),
        data_path_port: args.machine.data_path_port(0),
        ..Requirements::default()
    };
    launch::ensure_daemon(context, global, &args.machine, &expected).await?;
    let request = api::swarm::join().json(&request);
    context
        .client
        .with_deadline(LIFECYCLE_DEADLINE)
        .execute(request)
        .await?;
    let info = context.swarm_info().await?;
    let role = if info.control_available {
        "manager"
    } else {
        "worker"
    };
    context.print(&if args.quiet {
        format!("{}\n", info.node_id)
    } else {
        format!("This node joined a swarm as a {role}.\n")
    })?;
    docker_context::create(context, context.client.socket(), args.quiet);
    Ok(())
}

fn token(args: &JoinArgs) -> Result<String, Failure> {
    let text = match (&args.token, &args.token_file) {
        (Some(token), _) if token != "-" => token.clone(),
        (None, Some(file)) => input::file_text(file)
            .map_err(|error| Failure::error(format!("token file {}: {error}", file.display())))?,
        _ => input::stdin_text()
            .map_err(|error| Failure::error(format!("standard input: {error}")))?,
    };
    let token = text.trim();
    if token.is_empty() {
        return Err(Failure::usage("the join token is empty")
            .next("Copy the whole token that \"swarmr join-token worker\" shows on a manager."));
    }
    Ok(token.to_owned())
}

/// Appends the default port to a manager address that has none.
fn with_port(remote: &str) -> String {
    let has_port = match remote.strip_prefix('[') {
        Some(bracketed) => bracketed.contains("]:"),
        None => remote.matches(':').count() == 1,
    };
    if has_port {
        remote.to_owned()
    } else if remote.matches(':').count() > 1 && !remote.starts_with('[') {
        format!("[{remote}]:2377")
    } else {
        format!("{remote}:2377")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manager_port_defaults_to_the_docker_port() {
        let table = [
            ("10.0.0.1", "10.0.0.1:2377"),
            ("10.0.0.1:2400", "10.0.0.1:2400"),
            ("host", "host:2377"),
            ("[::1]:2400", "[::1]:2400"),
            ("[::1]", "[::1]:2377"),
            ("fd00::1", "[fd00::1]:2377"),
        ];
        for (remote, expected) in table {
            assert_eq!(with_port(remote), expected);
        }
    }
}
