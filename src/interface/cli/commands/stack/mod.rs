//! `swarmr stack …`.

pub(crate) mod application;
mod build;
mod deploy;
mod git;
mod history;
mod images;
mod list;
pub(super) mod log_tail;
pub(crate) mod maintenance;
mod private_files;
mod release;
mod remove;
mod restore;
pub(crate) mod rollback;
pub(super) mod rotation;
mod snapshot;
pub(super) mod source;
mod variables;
mod volumes;

use clap::{Args, Subcommand};
use swarmr_client::deploy::{label_of, stack_services};

use super::service;
use super::task_table::{self, TaskListArgs};
use crate::connect::context::{Context, ListArgs, filters};
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum StackCommand {
    /// Deploy a new stack or update an existing one from Compose files
    #[command(alias = "up")]
    Deploy(Box<deploy::DeployArgs>),
    /// Show the changes that deploy would make
    Diff(deploy::DiffArgs),
    /// Validate Compose files and print the merged result
    Config(source::ConfigArgs),
    /// Change variables of a deployed stack, without its project
    Set(variables::SetArgs),
    /// List the releases of a stack, or print the Compose files of one
    History(history::HistoryArgs),
    /// Return a stack to an earlier release, and remove the services that it did not have
    Rollback(rollback::RollbackArgs),
    /// Return all of a stack's volumes to one snapshot or backup, together with its release
    Restore(restore::RestoreArgs),
    /// List or take the snapshots of a stack's volumes
    Snapshot {
        #[command(subcommand)]
        command: snapshot::SnapshotCommand,
    },
    /// Turn the maintenance page of a stack's routes on or off
    Maintenance(maintenance::MaintenanceArgs),
    /// List stacks
    #[command(alias = "list")]
    Ls(list::StackListArgs),
    /// List the services of a stack
    Services(ServicesArgs),
    /// List the tasks of a stack
    Ps(PsArgs),
    /// Fetch the logs of a stack's services, including those of removed tasks
    Logs(service::logs::StackLogsArgs),
    /// Remove one or more stacks: services in reverse dependency order, then selector services,
    /// network policies, secrets, configs and networks
    #[command(aliases = ["remove", "down"])]
    Rm(remove::RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ServicesArgs {
    /// Stack name
    stack: String,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
pub(crate) struct PsArgs {
    /// Stack name
    stack: String,
    #[command(flatten)]
    list: TaskListArgs,
}

impl StackCommand {
    fn stacks_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Config(_) | Self::Ls(_) => Vec::new(),
            Self::Deploy(args) => vec![&mut args.stack],
            Self::Diff(args) => vec![&mut args.stack],
            Self::Set(args) => vec![&mut args.stack],
            Self::History(args) => vec![&mut args.stack],
            Self::Rollback(args) => vec![&mut args.stack],
            Self::Restore(args) => vec![&mut args.stack],
            Self::Snapshot { command } => vec![command.stack_mut()],
            Self::Maintenance(args) => vec![&mut args.stack],
            Self::Services(args) => vec![&mut args.stack],
            Self::Ps(args) => vec![&mut args.stack],
            Self::Logs(args) => vec![&mut args.stack],
            Self::Rm(args) => args.stacks.iter_mut().collect(),
        }
    }
}

pub(crate) async fn run(context: &Context, mut command: StackCommand) -> Result<(), Failure> {
    for stack in command.stacks_mut() {
        *stack = context.scope.qualify_stack_checked(stack)?;
    }
    match command {
        StackCommand::Deploy(args) => deploy::run(context, *args).await,
        StackCommand::Diff(args) => deploy::diff(context, args).await,
        StackCommand::Config(args) => source::print(context, &args),
        StackCommand::Set(args) => variables::run(context, &args).await,
        StackCommand::History(args) => history::run(context, args).await,
        StackCommand::Rollback(args) => rollback::run(context, args).await,
        StackCommand::Restore(args) => restore::run(context, args).await,
        StackCommand::Snapshot { command } => snapshot::run(context, command).await,
        StackCommand::Maintenance(args) => maintenance::run(context, &args).await,
        StackCommand::Ls(args) => list::run(context, args).await,
        StackCommand::Services(args) => services_of(context, args).await,
        StackCommand::Ps(args) => tasks_of(context, args).await,
        StackCommand::Logs(args) => service::logs::run_for_stack(context, args).await,
        StackCommand::Rm(args) => remove::run(context, args).await,
    }
}

async fn services_of(context: &Context, args: ServicesArgs) -> Result<(), Failure> {
    let mut filter_pairs = context.scoped_filters(&args.list.filters).await?;
    filter_pairs.push(label_of(&args.stack));
    let filters = filters(&filter_pairs).unwrap_or_default();
    let query = [("status", "true"), ("filters", filters.as_str())];
    let services = task_table::services(context, &query).await?;
    if services.is_empty() {
        context.say(&empty_stack_message(&args.stack));
        return Ok(());
    }
    context.print(&service::table(services, args.list.list_options())?)
}

async fn tasks_of(context: &Context, args: PsArgs) -> Result<(), Failure> {
    if stack_services(&context.client, &args.stack)
        .await?
        .is_empty()
    {
        return Err(
            Failure::new(Exit::NotFound, empty_stack_message(&args.stack))
                .next("\"swarmr stack ls\" lists the stacks."),
        );
    }
    task_table::show(context, vec![label_of(&args.stack)], &args.list).await
}

/// Returns Docker's message for an empty stack.
fn empty_stack_message(stack: &str) -> String {
    format!("Nothing found in stack: {stack}")
}
