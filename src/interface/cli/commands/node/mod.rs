//! `swarmr node …`.

mod change;
mod drain;
mod handover;
mod list;
mod pretty;

use clap::{Args, Subcommand};
use swarmr_api_types::Node;
use swarmr_client::api;
use swarmr_spec::Availability;

pub(super) use self::change::edit;
pub(super) use self::handover::Handover;
use super::cluster::hosts::{self, AddArgs};
use super::load::{self, NodeStatsArgs};
use super::task_table::{self, TaskListArgs};
use crate::connect::context::{Context, ListArgs};
use crate::connect::options::Global;
use crate::output::SafeText;
use crate::output::data::Data;
use crate::output::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List nodes
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Install swarmr on hosts over SSH, and add them to the cluster
    Add(Box<AddArgs>),
    /// Show detailed information on one or more nodes
    Inspect(InspectArgs),
    /// List the tasks on one or more nodes
    Ps(PsArgs),
    /// Show a node's current and past resource usage, and its tasks
    Stats(NodeStatsArgs),
    /// Update a node's role, availability, labels or taints
    Update(change::UpdateArgs),
    /// Move tasks off one or more nodes, and schedule no new tasks on them
    Drain(drain::DrainArgs),
    /// Schedule no new tasks on one or more nodes; existing tasks keep running
    Pause(NamesArgs),
    /// Let one or more paused or drained nodes accept tasks again; this also cancels a drain in
    /// progress
    Activate(NamesArgs),
    /// Promote one or more workers to manager
    Promote(NamesArgs),
    /// Demote one or more managers to worker
    Demote(NamesArgs),
    /// Make a manager the leader
    Lead(LeadArgs),
    /// Remove one or more nodes that are down
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Node IDs, names, or "self"
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "pretty")]
    format: Option<String>,
    /// Print in a human-readable format
    #[arg(long)]
    pretty: bool,
}

#[derive(Debug, Args)]
pub(crate) struct PsArgs {
    /// Node IDs, names, or "self"
    #[arg(value_name = "NODE", default_value = "self")]
    nodes: Vec<String>,
    #[command(flatten)]
    list: TaskListArgs,
}

#[derive(Debug, Args)]
pub(crate) struct NamesArgs {
    /// Node IDs or names
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct LeadArgs {
    /// Node ID, name, or "self"
    #[arg(value_name = "NODE")]
    node: String,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Node IDs or names
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// Remove a node even if it is not down
    #[arg(short, long)]
    force: bool,
}

pub(crate) async fn run(
    context: &Context,
    global: &Global,
    command: NodeCommand,
) -> Result<(), Failure> {
    match command {
        NodeCommand::Ls(args) => list::run(context, &args).await,
        NodeCommand::Add(args) => hosts::add(context, global, &args).await,
        NodeCommand::Inspect(args) => inspect(context, args).await,
        NodeCommand::Ps(args) => ps(context, args).await,
        NodeCommand::Stats(args) => load::of_node(context, &args).await,
        NodeCommand::Update(args) => change::update(context, args).await,
        NodeCommand::Drain(args) => drain::drain(context, &args).await,
        NodeCommand::Pause(args) => {
            drain::set_availability_of_each(context, &args.nodes, Availability::Pause).await
        }
        NodeCommand::Activate(args) => {
            drain::set_availability_of_each(context, &args.nodes, Availability::Active).await
        }
        NodeCommand::Promote(args) => change::promote(context, &args.nodes).await,
        NodeCommand::Demote(args) => change::demote(context, &args.nodes).await,
        NodeCommand::Lead(args) => lead(context, &args).await,
        NodeCommand::Rm(args) => remove(context, args).await,
    }
}

async fn inspect(context: &Context, args: InspectArgs) -> Result<(), Failure> {
    let mut names = Vec::new();
    for node in &args.nodes {
        names.push(context.node_name(node).await?);
    }
    if args.pretty || args.format.as_deref() == Some("pretty") {
        let (nodes, failures) = context.get_each::<Node>("nodes", &names, &[]).await;
        context.print(&SafeText::join(nodes.iter().map(pretty::node), "\n"))?;
        return Failure::join(failures);
    }
    let (nodes, failures) = context.get_each::<Data>("nodes", &names, &[]).await;
    context.print_inspected(&nodes, "Node", failures, args.format.as_deref())
}

async fn ps(context: &Context, args: PsArgs) -> Result<(), Failure> {
    let mut names = Vec::new();
    for node in &args.nodes {
        names.push(context.node_name(node).await?);
    }
    let (nodes, failures) = context.get_each::<Node>("nodes", &names, &[]).await;
    if !nodes.is_empty() {
        let filter_pairs = nodes
            .iter()
            .map(|node| ("node".to_owned(), node.id.to_string()))
            .collect();
        task_table::show(context, filter_pairs, &args.list).await?;
    }
    Failure::join(failures)
}

async fn lead(context: &Context, args: &LeadArgs) -> Result<(), Failure> {
    let node = context.node_name(&args.node).await?;
    context.client.execute(api::nodes::lead(&node)).await?;
    context.print(&format!("{} is now the leader\n", args.node))
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let query: &[(&str, &str)] = if args.force { &[("force", "1")] } else { &[] };
    let mut failures = Vec::new();
    for node in &args.nodes {
        // Errors are ignored here, because the removal below reports the same ones.
        let volumes = super::volume::bound_to(context, node)
            .await
            .unwrap_or_default();
        let handover = Handover::run(context, node, false).await;
        let request = api::nodes::remove(node).query(query);
        match context.client.execute(request).await {
            Ok(()) => {
                handover.warn(context);
                for (volume, _) in volumes {
                    let recovery = super::volume::recovery_command(context, &volume).await;
                    context.say(&format!(
                        "warning: volume {volume} is stranded on node {node}, so its tasks cannot start. If the data \
                         is lost, run \"{recovery}\"; if the host joins again, \
                         \"swarmr volume bind {volume} NODE\""
                    ));
                }
                context.print(&format!("{node}\n"))?;
            }
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}
