//! `swarmr stack rollback` and `swarmr rollback`.

use clap::Args;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_client::deploy::{DeployError, DeployMode, Plan, RollbackError};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::history::request_failure;
use super::release::ReleaseCommand;
use super::sequential;
use crate::commands::project::ProjectArgs;
use crate::commands::{service, short_names};
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};
use crate::progress::ProgressFlags;

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    #[command(flatten)]
    flags: RollbackFlags,
}

#[derive(Debug, Args)]
pub(crate) struct ProjectRollbackArgs {
    /// Only return this service to its previous spec [default: the whole stack]
    #[arg(conflicts_with_all = ["to", "run_migrations", "stop_migrations", "dry_run"])]
    service: Option<String>,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    flags: RollbackFlags,
}

#[derive(Debug, Args)]
struct RollbackFlags {
    /// Release to return to, from "stack history" [default: the previous one that succeeded]
    #[arg(long, value_name = "RELEASE")]
    to: Option<u64>,
    /// Run that release's migrations and jobs again; they must tolerate the present data
    #[arg(long)]
    run_migrations: bool,
    /// Stop a running migration instead of letting it finish
    #[arg(long)]
    stop_migrations: bool,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Exit immediately instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for the tasks, such as 5m; the rollback continues afterwards
    /// [default: no limit]
    #[arg(long = "wait-timeout", alias = "timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Only print warnings and errors
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    roll_back(context, &args.stack, &args.flags).await
}

pub(crate) async fn run_in_project(
    context: &Context,
    args: ProjectRollbackArgs,
) -> Result<(), Failure> {
    let flags = &args.flags;
    let Some(name) = &args.service else {
        return roll_back(context, &short_names::stack(context, &args.project)?, flags).await;
    };
    let name = short_names::service(context, &args.project, name).await?;
    let progress = ProgressFlags::new(flags.detach, flags.quiet, flags.timeout);
    service::roll_back_to_previous(context, name, progress).await
}

async fn roll_back(context: &Context, stack: &str, args: &RollbackFlags) -> Result<(), Failure> {
    let mode = if args.dry_run {
        DeployMode::DryRun
    } else {
        DeployMode::Apply
    };
    let command = ReleaseCommand {
        context,
        stack,
        mode,
        is_detached: args.detach == Some(true),
        is_quiet: args.quiet,
        timeout: args.timeout,
        always_rolls_back: false,
    };
    let client = &context.client;
    let restored = if client.stack_status(stack).await?.applies_releases {
        let options = ReleaseOptions {
            rollback_to: args.to,
            run_migrations: args.run_migrations,
            stop_migrations: args.stop_migrations,
            ..ReleaseOptions::default()
        };
        let plan = async || {
            Plan::rollback(client, stack, &options)
                .await
                .map_err(failure)
        };
        let plan = Box::pin(command.run(plan)).await?;
        plan.preview.rollback_to.filter(|_| plan.has_changes())
    } else {
        Box::pin(sequential::roll_back(&command, args.to)).await?
    };
    if let Some(to) = restored.filter(|_| command.waits()) {
        command.note(&format!("stack {stack} was rolled back to release {to}"));
    }
    Ok(())
}

pub(super) fn failure(error: RollbackError) -> Failure {
    let message = error.to_string();
    match error {
        RollbackError::Deploy(DeployError::Client(error)) => request_failure(error),
        RollbackError::Deploy(error) => error.into(),
        RollbackError::NoHistory { .. } => Failure::new(Exit::NotFound, message).next(
            "Only \"swarmr stack deploy\" and the web UI record them. \"swarmr service rollback\" rolls \
             back one service.",
        ),
        RollbackError::NoTarget { stack } => Failure::new(Exit::NotFound, message).next(format!(
            "Choose one from \"swarmr stack history {stack}\" with --to."
        )),
        RollbackError::Impossible {
            stack,
            release,
            problems,
        } => {
            let heading = format!(
                "cannot roll back stack {stack} to release {release}, so nothing was changed:"
            );
            let lines = std::iter::once(heading).chain(problems);
            Failure::error(SafeText::join(lines, "\n  "))
        }
    }
}
