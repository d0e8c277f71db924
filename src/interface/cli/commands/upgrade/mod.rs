//! `swarmr upgrade`: replaces the program of every node, one at a time.
//!
//! The cluster stores no progress. Each run finds out what is left by asking the nodes, so running
//! the command again continues. `prepare` checks all nodes before `rollout` changes one, `access`
//! reaches a node through the API or SSH, and `level` holds the format level meanwhile.

mod access;
pub(crate) mod level;
mod prepare;
mod retry;
mod rollback;
mod rollout;

use std::path::PathBuf;

use clap::Args;
use swarmr_client::SshAddress;
use swarmr_spec::{Nanos, parse};

use crate::connect::context::Context;
use crate::host::artifact::Artifact;
use crate::host::remote::Shell;
use crate::output::failure::Failure;

const CONTINUE: &str =
    "Run the command again to continue, or \"swarmr upgrade --rollback\" to undo the upgrade.";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  swarmr upgrade swarmr-0.4.0-linux-amd64.tar.gz swarmr-0.4.0-linux-arm64.tar.gz
  swarmr upgrade swarmr_0.4.0_amd64.deb --ssh ssh://root@a --ssh ssh://root@b
  swarmr upgrade --rollback")]
pub(crate) struct UpgradeArgs {
    /// Release archive, .deb, .rpm or program; one for each architecture and package format in the
    /// cluster
    #[arg(value_name = "ARTIFACT", required_unless_present = "rollback")]
    artifacts: Vec<PathBuf>,
    /// Expected SHA-256 checksum of an artifact; may be repeated [default: from the file SHA256SUMS
    /// beside the artifact]
    #[arg(long, value_name = "HEX")]
    sha256: Vec<String>,
    /// Return the nodes that the latest upgrade changed to their earlier program
    #[arg(long, conflicts_with_all = ["artifacts", "sha256", "hold_level"])]
    rollback: bool,
    /// Keep the old data format afterwards, so that --rollback works until you run "swarmr update
    /// --hold-level=false"
    #[arg(long)]
    hold_level: bool,
    /// Reach the node on this host over SSH, because it refuses upgrades through the cluster; may
    /// be repeated
    #[arg(long, value_name = "ssh://[USER@]HOST")]
    ssh: Vec<SshAddress>,
    /// Leave this node as it is; may be repeated
    #[arg(long, value_name = "NODE")]
    skip: Vec<String>,
    /// How long a new daemon may take to become healthy before its node returns to the old one
    #[arg(long, value_name = "DURATION", default_value = "40s", value_parser = timeout_seconds)]
    timeout: u32,
}

fn timeout_seconds(text: &str) -> anyhow::Result<u32> {
    let timeout = parse::duration(text)?;
    let allowed = Nanos::from_secs(1)..=Nanos::from_secs(3600);
    anyhow::ensure!(
        allowed.contains(&timeout),
        "expected a duration from 1s to 1h"
    );
    Ok(u32::try_from(timeout.to_std().as_secs())?)
}

pub(crate) async fn run(context: &Context, args: UpgradeArgs) -> Result<(), Failure> {
    let artifacts = args
        .artifacts
        .iter()
        .map(|path| Artifact::open(path, &args.sha256));
    let artifacts = artifacts.collect::<Result<Vec<_>, _>>()?;
    let mut shells = Vec::new();
    for address in &args.ssh {
        shells.push(Shell::open(context, address).await?);
    }
    let upgraded = upgrade(context, &args, &artifacts, &shells).await;
    for shell in &shells {
        shell.close().await;
    }
    upgraded
}

async fn upgrade(
    context: &Context,
    args: &UpgradeArgs,
    artifacts: &[Artifact],
    shells: &[Shell],
) -> Result<(), Failure> {
    let targets = prepare::all(context, args, artifacts, shells).await?;
    let changes = targets.iter().filter(|it| !it.program.is_current).count();
    if args.hold_level || (changes > 0 && level::would_rise(&targets)) {
        level::hold(context, &targets, args.hold_level).await?;
    }
    let rolled_out = rollout::run(context, args, &targets).await;
    rolled_out.map_err(|failure| match failure.next {
        None if !args.rollback => failure.next(CONTINUE),
        _ => failure,
    })?;
    let nodes = if changes == 1 { "node" } else { "nodes" };
    context.print(&match (changes, args.rollback) {
        (0, true) => "No node has an upgrade to roll back.\n".to_owned(),
        (0, false) => "No node needs this upgrade.\n".to_owned(),
        (_, true) => format!("Rolled back {changes} {nodes}.\n"),
        (_, false) => format!("Upgraded {changes} {nodes}.\n"),
    })?;
    level::finish(context, args, &targets).await
}
