//! `swarmr check`, and the preflight checks that `init` and `join` run before starting a daemon.
//!
//! `gather` collects [`facts::Facts`] from the host, and `evaluate` checks them without I/O.

mod addresses;
mod disk;
mod evaluate;
mod facts;
mod firewall;
mod gather;
mod keepalived;
mod lego;
pub(crate) mod restic;

use clap::Args;
use swarmr_spec::network::Subnet;

use crate::connect::context::Context;
use crate::connect::options::Global;
use crate::connect::options::{ALONGSIDE_SWARM_HELP, MachineFlags, PathFlags};
use crate::output::SafeText;
use crate::output::failure::Failure;
use evaluate::{Finding, Level};

#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// Print the findings as a JSON array
    #[arg(long)]
    json: bool,
    /// Check this address pool for overlaps with the host's routes; use the value that you will
    /// give to "swarmr init"
    #[arg(long, value_name = "SUBNET", value_delimiter = ',')]
    default_addr_pool: Vec<Subnet>,
    /// Check that this address and UDP port are free; use the value that you will give to "swarmr
    /// init" or "swarmr join"
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "0.0.0.0:2377")]
    listen_addr: String,
    #[command(flatten)]
    paths: PathFlags,
    #[arg(long, help = ALONGSIDE_SWARM_HELP)]
    alongside_swarm: bool,
}

/// The ports and subnets that must be available to a daemon that is about to start.
#[derive(Debug, Clone, Default)]
pub(crate) struct Requirements {
    /// `ADDRESS:PORT`, an interface name, or empty.
    pub(crate) listen_addr: String,
    /// 0 selects the default, 4789.
    pub(crate) data_path_port: u16,
    /// The pools that the user specified; empty for the default.
    pub(crate) address_pools: Vec<Subnet>,
}

pub(crate) async fn run(
    context: &Context,
    _global: &Global,
    args: &CheckArgs,
) -> Result<(), Failure> {
    let machine = MachineFlags {
        alongside_swarm: args.alongside_swarm,
        ..MachineFlags::with_paths(args.paths.clone())
    };
    let expected = Requirements {
        listen_addr: args.listen_addr.clone(),
        data_path_port: machine.data_path_port(0),
        address_pools: machine.address_pools(&args.default_addr_pool),
    };
    let running = context.client.ping().await.is_ok();
    let facts = gather::facts(context, &machine, &expected, running).await;
    let mut findings = evaluate::evaluate(&facts, &expected, machine.alongside_swarm);
    // Only backups need restic, so starting a daemon does not warn about it.
    findings.push(restic::check());
    findings.push(lego::check(running && lego::is_needed(context).await));
    findings.push(keepalived::check(
        running && keepalived::is_needed(context).await,
    ));
    if args.json {
        let text = serde_json::to_string_pretty(&findings)
            .map_err(|error| Failure::error(error.to_string()))?;
        context.print(&SafeText::exact(text + "\n"))?;
    } else {
        context.print(&SafeText::lines_of(
            findings.iter().map(ToString::to_string),
        ))?;
    }
    match findings
        .iter()
        .filter(|it| it.level == Level::Failed)
        .count()
    {
        0 => Ok(()),
        1 => Err(Failure::error("one check failed")),
        failed => Err(Failure::error(format!("{failed} checks failed"))),
    }
}

/// Runs the preflight checks and prints their warnings. The error lists every check that failed.
pub(crate) async fn preflight(
    context: &Context,
    machine: &MachineFlags,
    expected: &Requirements,
) -> Result<(), Failure> {
    let facts = gather::facts(context, machine, expected, false).await;
    let findings = evaluate::evaluate(&facts, expected, machine.alongside_swarm);
    for finding in findings.iter().filter(|it| it.level == Level::Warning) {
        context.say(&finding.to_string());
    }
    ensure_passed(&findings)
}

/// Fails if the requested address pools overlap a route of the running daemon.
pub(crate) async fn check_pools_of_running_daemon(
    context: &Context,
    expected: &Requirements,
) -> Result<(), Failure> {
    if expected.address_pools.is_empty() {
        return Ok(());
    }
    let routes = gather::routes(context.client.server_pid().await);
    ensure_passed(&evaluate::pools(&routes, &expected.address_pools))
}

fn ensure_passed(findings: &[Finding]) -> Result<(), Failure> {
    let failed: Vec<Failure> = findings
        .iter()
        .filter(|finding| finding.level == Level::Failed)
        .map(|finding| Failure::error(finding.describe()))
        .collect();
    Failure::join(failed).map_err(|failure| {
        failure.next("Nothing was started or changed. \"swarmr check\" shows all checks.")
    })
}
