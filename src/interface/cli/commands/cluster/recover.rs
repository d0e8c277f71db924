//! `swarmr recover`.

use clap::Args;
use swarmr_api_types::SwarmInit;
use swarmr_client::api;

use super::LIFECYCLE_DEADLINE;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::safe_format;

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Confirm the recovery; changes that only the other managers have are lost
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(context: &Context, args: &RecoverArgs) -> Result<(), Failure> {
    let report = context.call(api::system::status()).await?;
    let local_node = report.node.as_str();
    let others = report.managers.iter().filter(|node| node.id != local_node);
    let others = others.filter(|node| report.role == "manager" && !node.addr.is_empty());
    let others: Vec<String> = others
        .map(|node| match node.hostname.as_str() {
            "" => node.addr.clone(),
            name => format!("{name} ({})", node.addr),
        })
        .collect();
    if !args.yes && !others.is_empty() {
        return Err(unconfirmed_error(report.has_quorum, &others));
    }
    let request = SwarmInit {
        force_new_cluster: true,
        ..SwarmInit::default()
    };
    let request = api::swarm::init().json(&request);
    let node = context
        .client
        .with_deadline(LIFECYCLE_DEADLINE)
        .call(request)
        .await?;
    context.print(&safe_format!(
        "Node {} is now the only manager; services, tasks and networks are unchanged.\n\
         Managers that come back rejoin automatically. Remove those that are permanently lost \
         (swarmr node rm --force),\nand promote other nodes (swarmr node promote): three managers tolerate one failure.\n",
        node
    ))
}

/// Returns the error for a run without `--yes`. The daemon checks the quorum again before it
/// recovers.
fn unconfirmed_error(has_quorum: bool, others: &[String]) -> Failure {
    if has_quorum {
        return Failure::new(
            Exit::Denied,
            "the managers have a quorum: there is nothing to recover from",
        )
        .next(
            "Remove permanently lost managers with swarmr node demote and swarmr node rm --force",
        );
    }
    let message = format!(
        "this manager would continue without {}: changes that only they have would be lost",
        others.join(", ")
    );
    Failure::new(Exit::Unreachable, message)
        .next("Restart them if possible. If they are permanently lost, run: swarmr recover --yes")
}
