//! `swarmr service …`.

pub(super) mod action;
mod copy;
mod create;
mod exec;
mod extension;
mod flags;
mod forward;
mod heading;
mod health;
mod history;
mod image;
mod list;
mod locate;
pub(crate) mod logs;
mod merge;
pub(crate) mod one_off;
mod planning;
mod pod;
mod pretty;
mod protection;
mod references;
pub(crate) mod routes;
pub(crate) mod run;
mod run_now;
mod runs;
mod scale;
mod update;

use clap::{Args, Subcommand};
use swarmr_api_types::Service;
use swarmr_client::api;
use swarmr_spec::Mode;

use super::load::{self, ServiceStatsArgs};
use super::task_table::{self, TaskListArgs};
use crate::connect::context::{Context, ListArgs, filters};
use crate::output::data::Data;
use crate::output::failure::Failure;

pub(crate) use list::table;
pub(crate) use locate::check_container;
pub(crate) use merge::by_key;
pub(crate) use pod::ContainerOption;
pub(crate) use pretty::write_amounts;
pub(super) use update::roll_back_to_previous;

#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Create a service
    #[command(after_help = create::EXAMPLES)]
    Create(Box<create::CreateArgs>),
    /// List services
    #[command(alias = "list")]
    Ls(ListArgs),
    /// List the tasks of one or more services
    Ps(PsArgs),
    /// Show detailed information on one or more services
    Inspect(InspectArgs),
    /// Update a service
    #[command(after_help = update::EXAMPLES)]
    Update(Box<update::UpdateArgs>),
    /// Explain for each node why tasks are pending, and what would let them run
    Explain(planning::ExplainArgs),
    /// Show the steps of an update without applying it
    Plan(Box<update::UpdateArgs>),
    /// Revert a service to its previous spec, or to a given revision
    Rollback(update::RollbackArgs),
    /// List the revisions of a service
    History(history::HistoryArgs),
    /// Continue an update that is waiting at one of its --update-steps
    Promote(action::PromoteArgs),
    /// Pause an update
    Pause(action::NamesArgs),
    /// Resume a paused update
    Resume(action::ActionArgs),
    /// Replace all tasks with new ones, as in a rolling update
    Restart(action::ActionArgs),
    /// Stop all tasks without removing the service
    Stop(action::NamesArgs),
    /// Start a stopped service
    Start(action::ActionArgs),
    /// Set the number of tasks of one or more services
    Scale(scale::ScaleArgs),
    /// Run a job now
    RunNow(run_now::RunNowArgs),
    /// List the runs of a job
    Runs(runs::RunsArgs),
    /// Spread a service's tasks evenly over the nodes again, for example after a node has joined
    Rebalance(RebalanceArgs),
    /// Show a service's current and past resource usage
    Stats(ServiceStatsArgs),
    /// Fetch the logs of a service or task
    Logs(logs::LogsArgs),
    /// Run a command in a task's container on any node
    Exec(exec::ExecArgs),
    /// Copy files and directories to or from a task's container
    Cp(copy::CopyArgs),
    /// Forward local ports to a task
    PortForward(forward::ForwardArgs),
    /// Remove one or more services
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct PsArgs {
    /// Service IDs or names
    #[arg(value_name = "SERVICE", required = true)]
    services: Vec<String>,
    #[command(flatten)]
    list: TaskListArgs,
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Service IDs or names
    #[arg(value_name = "SERVICE", required = true)]
    services: Vec<String>,
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT", conflicts_with = "pretty")]
    format: Option<String>,
    /// Print in a human-readable format
    #[arg(long)]
    pretty: bool,
    /// Show an earlier revision of the service; "swarmr service history" lists the numbers
    #[arg(long, value_name = "REVISION")]
    revision: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Service IDs or names
    #[arg(value_name = "SERVICE", required = true)]
    services: Vec<String>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Tasks move one at a time, following the service's update order, while the others \
                  keep serving. The command does not wait for them to move."
)]
pub(crate) struct RebalanceArgs {
    /// Service IDs or names
    #[arg(value_name = "SERVICE", required_unless_present = "all")]
    services: Vec<String>,
    /// Rebalance all replicated services
    #[arg(short, long, conflicts_with = "services")]
    all: bool,
}

impl ServiceCommand {
    /// Returns the arguments that name existing services.
    fn services_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Ps(PsArgs { services, .. })
            | Self::Inspect(InspectArgs { services, .. })
            | Self::Explain(planning::ExplainArgs { services, .. })
            | Self::Pause(action::NamesArgs { services })
            | Self::Stop(action::NamesArgs { services })
            | Self::Rebalance(RebalanceArgs { services, .. })
            | Self::Rm(RemoveArgs { services }) => services.iter_mut().collect(),
            Self::Update(args) | Self::Plan(args) => vec![&mut args.service],
            Self::Resume(args) | Self::Restart(args) | Self::Start(args) => vec![&mut args.service],
            Self::Rollback(args) => vec![&mut args.service],
            Self::History(args) => vec![&mut args.service],
            Self::Promote(args) => vec![&mut args.service],
            Self::RunNow(args) => vec![&mut args.service],
            Self::Runs(args) => vec![&mut args.service],
            Self::Stats(args) => vec![&mut args.service],
            Self::Scale(args) => args.scales.iter_mut().map(|(name, _)| name).collect(),
            Self::Create(_) | Self::Ls(_) => Vec::new(),
            // These may name a task instead, and resolve their argument themselves.
            Self::Logs(_) | Self::Exec(_) | Self::Cp(_) | Self::PortForward(_) => Vec::new(),
        }
    }
}

pub(crate) async fn run(context: &Context, mut command: ServiceCommand) -> Result<(), Failure> {
    context
        .resolve_all("services", command.services_mut())
        .await?;
    match command {
        ServiceCommand::Create(args) => create::run(context, *args).await,
        ServiceCommand::Ls(args) => list(context, &args).await,
        ServiceCommand::Ps(args) => ps(context, args).await,
        ServiceCommand::Inspect(args) => inspect(context, args).await,
        ServiceCommand::Update(args) => update::run(context, *args).await,
        ServiceCommand::Explain(args) => planning::explain(context, &args).await,
        ServiceCommand::Plan(args) => update::plan(context, *args).await,
        ServiceCommand::Rollback(args) => update::roll_back(context, args).await,
        ServiceCommand::History(args) => history::run(context, args).await,
        ServiceCommand::Promote(args) => action::promote(context, args).await,
        ServiceCommand::Pause(args) => action::request_each(context, args, "pause").await,
        ServiceCommand::Resume(args) => action::resume(context, args).await,
        ServiceCommand::Restart(args) => action::restart(context, args).await,
        ServiceCommand::Stop(args) => action::request_each(context, args, "stop").await,
        ServiceCommand::Start(args) => action::start(context, args).await,
        ServiceCommand::Scale(args) => scale::run(context, args).await,
        ServiceCommand::RunNow(args) => run_now::run(context, args).await,
        ServiceCommand::Runs(args) => runs::run(context, args).await,
        ServiceCommand::Rebalance(args) => rebalance(context, args).await,
        ServiceCommand::Stats(args) => load::of_service(context, &args).await,
        ServiceCommand::Logs(args) => logs::run(context, args).await,
        ServiceCommand::Exec(args) => exec::run(context, args).await,
        ServiceCommand::Cp(args) => copy::run(context, args).await,
        ServiceCommand::PortForward(args) => forward::run(context, args).await,
        ServiceCommand::Rm(args) => remove(context, args).await,
    }
}

async fn list(context: &Context, args: &ListArgs) -> Result<(), Failure> {
    let filters = filters(&context.scoped_filters(&args.filters).await?);
    let mut query = vec![("status", "true")];
    query.extend(filters.as_deref().map(|filters| ("filters", filters)));
    let services = task_table::services(context, &query).await?;
    context.print(&table(services, args.list_options())?)
}

async fn ps(context: &Context, args: PsArgs) -> Result<(), Failure> {
    let (services, failures) = context
        .get_each::<Service>("services", &args.services, &[])
        .await;
    if !services.is_empty() {
        let filter_pairs = services
            .iter()
            .map(|service| ("service".to_owned(), service.id.to_string()))
            .collect();
        task_table::show(context, filter_pairs, &args.list).await?;
    }
    Failure::join(failures)
}

async fn inspect(context: &Context, args: InspectArgs) -> Result<(), Failure> {
    if let Some(revision) = args.revision {
        return inspect_revision(context, &args, revision).await;
    }
    let query = [("insertDefaults", "true")];
    if args.pretty || args.format.as_deref() == Some("pretty") {
        let (services, failures) = context
            .get_each::<Service>("services", &args.services, &query)
            .await;
        let networks = context.call(api::networks::list()).await?;
        for service in &services {
            context.print(&pretty::service(service, &networks, context.now()))?;
        }
        return Failure::join(failures);
    }
    let (services, failures) = context
        .get_each::<Data>("services", &args.services, &query)
        .await;
    context.print_inspected(&services, "Service", failures, args.format.as_deref())
}

async fn inspect_revision(
    context: &Context,
    args: &InspectArgs,
    revision: u64,
) -> Result<(), Failure> {
    let mut found = Vec::new();
    let mut failures = Vec::new();
    let number = revision.to_string();
    let pretty = args.pretty || args.format.as_deref() == Some("pretty");
    for name in &args.services {
        if pretty {
            match context.call(api::services::revision(name, &number)).await {
                Ok(revision) => {
                    let mut service = context.call(api::services::inspect(name)).await?;
                    service.spec = revision.spec.unwrap_or(service.spec);
                    service.update_status = None;
                    let networks = context.call(api::networks::list()).await?;
                    context.print(&pretty::service(&service, &networks, context.now()))?;
                }
                Err(failure) => failures.push(failure),
            }
        } else {
            let request = api::services::revision(name, &number).decode_as::<Data>();
            match context.call(request).await {
                Ok(revision) => found.push(revision),
                Err(failure) => failures.push(failure),
            }
        }
    }
    if pretty {
        return Failure::join(failures);
    }
    context.print_inspected(&found, "Revision", failures, args.format.as_deref())
}

async fn rebalance(context: &Context, args: RebalanceArgs) -> Result<(), Failure> {
    let mut names = args.services;
    if args.all {
        let services = context.call(api::services::list()).await?;
        let replicated = services
            .into_iter()
            .filter(|service| matches!(service.spec.mode, Mode::Replicated(_)))
            .filter(|service| context.scope.contains(&service.spec.name));
        names.extend(replicated.map(|service| service.spec.name.clone()));
    }
    let mut failures = Vec::new();
    for service in &names {
        let request = api::services::rebalance(service);
        match context.client.execute(request).await {
            Ok(()) => context.print(&format!("{service}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut removed = Vec::new();
    let mut failures = Vec::new();
    for service in &args.services {
        let request = api::services::remove(service);
        match context.client.execute(request).await {
            Ok(()) => {
                context.print(&format!("{service}\n"))?;
                removed.push(service.as_str());
            }
            Err(error) => failures.push(error.into()),
        }
    }
    if !removed.is_empty() {
        run::remove_unused_configs(context, &removed).await;
    }
    Failure::join(failures)
}
