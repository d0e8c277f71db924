//! `swarmr network …`.

mod create;
mod policy;

use clap::{Args, Subcommand};
use swarmr_api_types::Network;
use swarmr_api_types::format::natural;
use swarmr_client::{ClientError, api};

use super::doctor::{self, DoctorArgs};
use crate::connect::context::{Context, ListArgs, filters};
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns};
use crate::output::template::LABEL;
use crate::output::{SafeText, safe_format, short_id};

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "NETWORK ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("Scope", "SCOPE"),
        ("IPv4", "IPV4"),
        ("IPv6", "IPV6"),
        ("Internal", "INTERNAL"),
        (LABEL, ""),
        ("Labels", "LABELS"),
        ("CreatedAt", "CREATED AT"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
    /// Create a network
    Create(Box<create::CreateArgs>),
    /// List networks
    #[command(alias = "list")]
    Ls(NetworkListArgs),
    /// Show detailed information on one or more networks
    Inspect(InspectArgs),
    /// Remove one or more unused networks
    #[command(alias = "remove")]
    Rm(RemoveArgs),
    /// Remove all unused networks
    Prune(PruneArgs),
    /// Manage network policies, which limit the connections of tasks
    Policy {
        #[command(subcommand)]
        command: policy::PolicyCommand,
    },
    /// Compare each node's network setup with the desired state, and repair any differences
    Doctor(DoctorArgs),
}

#[derive(Debug, Args)]
pub(crate) struct NetworkListArgs {
    #[command(flatten)]
    list: ListArgs,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Network IDs or names
    #[arg(value_name = "NETWORK", required = true)]
    networks: Vec<String>,
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
    /// Also show the services on the network and their addresses
    #[arg(short, long)]
    verbose: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Network IDs or names
    #[arg(value_name = "NETWORK", required = true)]
    networks: Vec<String>,
    /// Do not fail if a network does not exist
    #[arg(short, long)]
    force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct PruneArgs {
    /// Only remove networks that match, such as label=env=test or until=24h; may be repeated
    #[arg(long = "filter", value_name = "KEY=VALUE", value_parser = crate::connect::context::filter)]
    filters: Vec<(String, String)>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
}

pub(crate) async fn run(context: &Context, mut command: NetworkCommand) -> Result<(), Failure> {
    if let NetworkCommand::Inspect(InspectArgs { networks, .. })
    | NetworkCommand::Rm(RemoveArgs { networks, .. }) = &mut command
    {
        context.resolve_all("networks", networks).await?;
    }
    match command {
        NetworkCommand::Create(args) => create::run(context, *args).await,
        NetworkCommand::Ls(args) => list(context, args).await,
        NetworkCommand::Inspect(args) => inspect(context, args).await,
        NetworkCommand::Rm(args) => remove(context, args).await,
        NetworkCommand::Prune(args) => prune(context, args).await,
        NetworkCommand::Policy { command } => policy::run(context, command).await,
        NetworkCommand::Doctor(args) => doctor::run(context, args).await,
    }
}

async fn list(context: &Context, args: NetworkListArgs) -> Result<(), Failure> {
    // The name filter matches any part of a name, so it needs no prefix.
    let mut networks = context
        .call(api::networks::list().filters(&args.list.filters))
        .await?;
    let scope = &context.scope;
    networks.retain(|it| scope.contains(&it.name) || scope.is_common_network(&it.name));
    for network in &mut networks {
        network.name = scope.short_network(&network.name).to_owned();
    }
    let rows = rows(networks, args.no_trunc);
    context.print(&format::list(COLUMNS, &rows, args.list.list_options())?)
}

fn rows(mut networks: Vec<Network>, no_trunc: bool) -> Vec<Data> {
    networks.sort_by(|left, right| natural::compare(&left.name, &right.name));
    networks
        .iter()
        .map(|network| {
            let labels: Vec<String> = network
                .labels
                .iter()
                .flatten()
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            let id = if no_trunc {
                network.id.as_str()
            } else {
                short_id(&network.id)
            };
            format::row([
                ("ID", id.into()),
                ("Name", network.name.clone().into()),
                ("Driver", network.driver.clone().into()),
                ("Scope", network.scope.clone().into()),
                ("IPv4", network.enable_ipv4.into()),
                ("IPv6", network.enable_ipv6.into()),
                ("Internal", network.internal.into()),
                (
                    LABEL,
                    network.labels.as_ref().map(Data::from).unwrap_or_default(),
                ),
                ("Labels", labels.join(",").into()),
                ("CreatedAt", network.created.to_string().into()),
            ])
        })
        .collect()
}

async fn inspect(context: &Context, args: InspectArgs) -> Result<(), Failure> {
    let query: &[(&str, &str)] = if args.verbose {
        &[("verbose", "true")]
    } else {
        &[]
    };
    let (mut networks, failures) = context
        .get_each::<Data>("networks", &args.networks, query)
        .await;
    for network in &mut networks {
        // The plain output is that of Docker's clients before version 29.
        if !args.verbose
            && let Data::Map(fields) = network
        {
            fields.retain(|(key, _)| key != "Status");
        }
    }
    context.print_inspected(&networks, "Network", failures, args.format.as_deref())
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for network in &args.networks {
        let request = api::networks::remove(network);
        match context.client.execute(request).await {
            Ok(()) => context.print(&format!("{network}\n"))?,
            Err(ClientError::Refused { status, .. }) if args.force && status.as_u16() == 404 => {}
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}

async fn prune(context: &Context, mut args: PruneArgs) -> Result<(), Failure> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Pruned {
        #[serde(default)]
        networks_deleted: Option<Vec<String>>,
    }
    if !args.force && !prompt_for_confirmation(context)? {
        return Err(Failure::new(Exit::Error, "nothing was removed"));
    }
    if let Some(namespace) = context.scope.name() {
        args.filters
            .push(("namespace".to_owned(), namespace.to_owned()));
    }
    let filters = filters(&args.filters);
    let query: Vec<(&str, &str)> = filters
        .as_deref()
        .map(|filters| ("filters", filters))
        .into_iter()
        .collect();
    let request = api::networks::prune().query(&query);
    let response = context.client.call_bytes(request).await?;
    let pruned: Pruned = serde_json::from_slice(&response)
        .map_err(|error| Failure::error(format!("cannot decode the response: {error}")))?;
    let removed = pruned.networks_deleted.unwrap_or_default();
    if removed.is_empty() {
        return Ok(());
    }
    context.print("Deleted Networks:\n")?;
    context.print(&SafeText::lines_of(removed))
}

fn prompt_for_confirmation(context: &Context) -> Result<bool, Failure> {
    context.say(&safe_format!(
        "WARNING! This will remove all custom networks not used by at least one container or \
         service.\nAre you sure you want to continue? [y/N]"
    ));
    let mut response = String::new();
    std::io::stdin()
        .read_line(&mut response)
        .map_err(|error| Failure::error(format!("standard input: {error}")))?;
    Ok(response.trim().eq_ignore_ascii_case("y"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::format::ListOptions;

    #[test]
    fn networks_are_listed_as_docker_lists_them() {
        let network = |id: &str, name: &str, driver: &str, scope: &str| -> Network {
            serde_json::from_value(json!({
                "Name": name, "Id": id, "Created": "2026-11-23T02:29:50Z", "Scope": scope,
                "Driver": driver, "Labels": null
            }))
            .unwrap()
        };
        let rows = rows(
            vec![
                network("ml59tchyq802zldg4994inhsm", "ov1", "overlay", "swarm"),
                network(
                    "764c39ea3d9c54007080c9ba20772dca",
                    "bridge",
                    "bridge",
                    "local",
                ),
            ],
            false,
        );
        assert_eq!(
            format::list(COLUMNS, &rows, ListOptions::default()).unwrap(),
            "NETWORK ID     NAME      DRIVER    SCOPE\n\
             764c39ea3d9c   bridge    bridge    local\n\
             ml59tchyq802   ov1       overlay   swarm\n"
        );
    }
}
