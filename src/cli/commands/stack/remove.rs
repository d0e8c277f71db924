//! `swarmr stack rm`: services first, and what they used once their tasks have stopped.

use std::time::Duration;

use clap::Args;
use swarmr_api_types::Network;
use swarmr_client::deploy::{
    Doing, Held, Journal, Kind, label_of, members, remove_object, remove_services,
};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::nothing;
use crate::connect::context::{Context, filters};
use crate::output::failure::Failure;

/// Longer than any usual grace period.
const PATIENCE: Duration = Duration::from_secs(10 * 60);

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    #[arg(value_name = "STACK", required = true, value_parser = stack_name)]
    stacks: Vec<String>,
    /// Do not wait between services that depend on each other, nor for the last tasks
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Wait for so long at most [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
}

pub(super) async fn run(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    let patience = match args.detach {
        Some(true) => None,
        _ => Some(args.timeout.map_or(PATIENCE, Nanos::to_std)),
    };
    for stack in &args.stacks {
        if let Err(failure) = remove(context, stack, patience).await {
            failures.push(failure);
        }
    }
    Failure::join(failures)
}

async fn remove(context: &Context, stack: &str, patience: Option<Duration>) -> Result<(), Failure> {
    let client = &context.client;
    let services = members(client, stack).await?;
    let filters = filters(&[label_of(stack)]).unwrap_or_default();
    let query = [("filters", filters.as_str())];
    let networks: Vec<Network> = context.get(&["networks"], &query).await?;
    let secrets: Vec<Held> = context.get(&["secrets"], &query).await?;
    let configs: Vec<Held> = context.get(&["configs"], &query).await?;
    let mut journal = Journal::new(context, Doing::Make, false);
    remove_services(client, services, patience, &mut journal).await?;
    let mut failures = Vec::new();
    let networks = networks
        .into_iter()
        .filter(|network| network.scope == "swarm");
    let objects = [(Kind::Secret, secrets), (Kind::Config, configs)].into_iter();
    let objects = objects.flat_map(|(kind, all)| {
        all.into_iter()
            .map(move |it| (kind.path(), it.id, it.spec.name))
    });
    let objects = objects.chain(networks.map(|network| ("networks", network.id, network.name)));
    for (kind, id, name) in objects {
        if let Err(error) = remove_object(client, kind, &id, &name, &mut journal).await {
            failures.push(error.into());
        }
    }
    if journal.changes == 0 {
        context.say(&nothing(stack));
    }
    Failure::join(failures)
}
