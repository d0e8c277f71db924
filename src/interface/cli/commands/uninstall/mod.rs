//! `swarmr uninstall`: removes everything that swarmr created on this host, and nothing else.

mod files;
mod kernel;
mod processes;

use std::path::Path;

use clap::Args;
use swarmr_client::ClientError;

use self::files::{remove_mount_points, remove_socket, remove_state};
use self::processes::{remove_floating_ips, stop_dataplane, stop_server};
use crate::connect::context::Context;
use crate::connect::docker_context;
use crate::connect::options::{Global, MachineFlags, PathFlags};
use crate::host::launch::unit::{self, UNIT, Units};
use crate::host::{launch, leftovers};
use crate::output::failure::{Exit, Failure};

/// A file in the state directory that exists only while the node is in a cluster.
const MEMBER_FILE: &str = "node/settings.json";

#[derive(Debug, Args)]
#[command(
    after_help = "Stops the daemon, and removes its systemd unit, containers, networks, firewall rules, state \
        directory and Docker context. Images, named volumes and the swarmr program stay. If the daemon was started \
        with --state-dir, --engine or --socket, pass the same values."
)]
pub(crate) struct UninstallArgs {
    /// Uninstall even if this node is in a cluster
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    paths: PathFlags,
}

pub(crate) async fn run(
    context: &Context,
    global: &Global,
    args: UninstallArgs,
) -> Result<(), Failure> {
    let machine = MachineFlags::with_paths(args.paths);
    // With other paths, this would stop the daemon and delete the only record of what it leaves.
    let missing = launch::missing_paths(context, global, &machine).await;
    if !missing.is_empty() {
        let message = "this host's daemon uses other paths than this command; nothing was removed";
        let advice = format!("Run the command again with {}.", missing.join(" "));
        return Err(Failure::new(Exit::Conflict, message).next(advice));
    }
    let state_dir = &machine.paths.state_dir;
    if !args.force {
        ensure_not_in_cluster(context, state_dir).await?;
    }
    let mut failures = Vec::new();
    let mut record = |outcome: Result<String, Failure>| match outcome {
        Ok(summary) => summary.lines().for_each(|line| context.say(line)),
        Err(failure) => failures.push(failure),
    };
    if unit::applies(global, &machine) {
        record(disable_unit());
    }
    record(stop_server(&context.client, "the daemon").await);
    record(remove_floating_ips(context.client.socket()).await);
    record(stop_dataplane(context, state_dir).await);
    if let Some(engine) = machine.engine_socket() {
        record(leftovers::remove(context, engine).await);
        for outcome in kernel::clean() {
            record(outcome);
        }
    }
    record(remove_mount_points(context.client.socket()));
    record(remove_state(state_dir));
    record(remove_socket(context.client.socket()));
    record(docker_context::remove(context.client.socket()));
    Failure::join(failures).map_err(|failure| {
        failure.next("Everything else was removed. Fix the errors above and run the command again.")
    })
}

async fn ensure_not_in_cluster(context: &Context, state_dir: &Path) -> Result<(), Failure> {
    match context.client.ping().await {
        Ok(()) => {
            let info = context.swarm_info().await?;
            if info.local_node_state == "inactive" {
                return Ok(());
            }
            Err(Failure::new(
                Exit::Conflict,
                format!("this node is in a cluster ({})", info.local_node_state),
            )
            .next("Leave it first with \"swarmr leave\", or use --force."))
        }
        Err(ClientError::NotRunning { .. }) if !state_dir.join(MEMBER_FILE).exists() => Ok(()),
        Err(ClientError::NotRunning { .. }) => Err(Failure::new(
            Exit::Conflict,
            format!(
                "{} belongs to a cluster member, and the daemon is not running, so it cannot leave the cluster",
                state_dir.display()
            ),
        )
        .next("Start the daemon and use \"swarmr leave\", or use --force.")),
        Err(error) => Err(error.into()),
    }
}

fn disable_unit() -> Result<String, Failure> {
    let Some(units) = Units::of_host().filter(Units::is_installed) else {
        return Ok(String::new());
    };
    unit::systemctl(&["disable", "--now", UNIT])?;
    let removed = units.remove()?;
    if !removed.is_empty() {
        unit::systemctl(&["daemon-reload"])?;
    }
    let mut lines = vec![format!("Stopped the unit {UNIT}")];
    lines.extend(removed.iter().map(|it| format!("Removed {}", it.display())));
    Ok(lines.join("\n"))
}
