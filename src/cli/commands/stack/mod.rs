//! `swarmr stack …`.

mod deploy;
mod images;
mod list;
mod remove;
mod source;
mod undo;

use clap::{Args, Subcommand};
use swarmr_api_types::Service;
use swarmr_client::deploy::{label_of, members};

use super::service;
use super::task_table::{self, TaskListArgs};
use crate::connect::context::{Context, ListArgs, filters};
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum StackCommand {
    /// Bring a stack to what its Compose files say
    #[command(visible_alias = "up")]
    Deploy(Box<deploy::DeployArgs>),
    /// Show what deploy would do, without doing it
    Diff(deploy::DiffArgs),
    /// Check Compose files and print them as one
    Config(source::ConfigArgs),
    /// List the stacks
    #[command(visible_alias = "list")]
    Ls(list::StackListArgs),
    /// List the services of a stack
    Services(ServicesArgs),
    /// List the tasks of a stack
    Ps(PsArgs),
    /// Remove stacks: services that others depend on last, then what they used
    #[command(visible_aliases = ["remove", "down"])]
    Rm(remove::RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ServicesArgs {
    stack: String,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
pub(crate) struct PsArgs {
    stack: String,
    #[command(flatten)]
    list: TaskListArgs,
}

pub(crate) async fn run(context: &Context, command: StackCommand) -> Result<(), Failure> {
    match command {
        StackCommand::Deploy(args) => deploy::run(context, *args).await,
        StackCommand::Diff(args) => deploy::diff(context, args).await,
        StackCommand::Config(args) => source::print(context, &args),
        StackCommand::Ls(args) => list::run(context, args).await,
        StackCommand::Services(args) => services_of(context, args).await,
        StackCommand::Ps(args) => tasks_of(context, args).await,
        StackCommand::Rm(args) => remove::run(context, args).await,
    }
}

async fn services_of(context: &Context, args: ServicesArgs) -> Result<(), Failure> {
    let mut wanted = args.list.filters.clone();
    wanted.push(label_of(&args.stack));
    let filters = filters(&wanted).unwrap_or_default();
    let query = [("status", "true"), ("filters", filters.as_str())];
    let services: Vec<Service> = context.get(&["services"], &query).await?;
    if services.is_empty() {
        context.say(&nothing(&args.stack));
        return Ok(());
    }
    context.print(&service::table(services, args.list.wanted())?)
}

async fn tasks_of(context: &Context, args: PsArgs) -> Result<(), Failure> {
    if members(&context.client, &args.stack).await?.is_empty() {
        return Err(Failure::new(Exit::NotFound, nothing(&args.stack))
            .next("\"swarmr stack ls\" lists the stacks."));
    }
    task_table::show(context, vec![label_of(&args.stack)], &args.list).await
}

/// Docker's words.
fn nothing(stack: &str) -> String {
    format!("Nothing found in stack: {stack}")
}
