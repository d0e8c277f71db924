//! `swarmr stack maintenance`, and `swarmr maintenance` in a project's directory.

use clap::{Args, ValueEnum};
use swarmr_client::api;
use swarmr_compose::stack_name;

use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::connect::context::Context;
use crate::output::failure::Failure;

const AFTER_HELP: &str = "The routes answer with status 503 until you turn the page off, also after \
    deployments. Tasks keep running, and published ports stay open.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct MaintenanceArgs {
    /// Whether to show the page
    #[arg(value_name = "STATE")]
    switch: Switch,
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
}

#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct ProjectMaintenanceArgs {
    /// Whether to show the page
    #[arg(value_name = "STATE")]
    switch: Switch,
    #[command(flatten)]
    project: ProjectArgs,
}

pub(super) async fn run(context: &Context, args: &MaintenanceArgs) -> Result<(), Failure> {
    set(context, &args.stack, args.switch).await
}

pub(crate) async fn run_in_project(
    context: &Context,
    args: &ProjectMaintenanceArgs,
) -> Result<(), Failure> {
    if args.project.find()?.is_none() {
        return Err(Failure::usage("this directory has no Compose file")
            .next("Use \"swarmr stack maintenance\", or change to the project's directory."));
    }
    let stack = short_names::stack(context, &args.project).await?;
    set(context, &stack, args.switch).await
}

async fn set(context: &Context, stack: &str, switch: Switch) -> Result<(), Failure> {
    let (request, state) = match switch {
        Switch::On => (api::stacks::begin_maintenance(stack), "on"),
        Switch::Off => (api::stacks::end_maintenance(stack), "off"),
    };
    context.client.execute(request).await?;
    context.print(&format!(
        "the maintenance page of stack {stack} is {state}\n"
    ))
}
