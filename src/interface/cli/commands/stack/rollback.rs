//! `swarmr stack rollback` and `swarmr rollback`.

use clap::Args;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_api_types::stack_restore::RestoreOptions;
use swarmr_client::deploy::{DeployMode, Plan, RollbackError, older_secrets_warning};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::application::has_old_manager;
use super::release::ReleaseCommand;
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
    #[arg(conflicts_with_all = ["to", "data", "yes", "run_migrations", "stop_migrations", "dry_run"])]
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
    /// Also return the volumes to the snapshot from before the last release, or from the end of --to
    #[arg(long, conflicts_with_all = ["run_migrations", "no_snapshot"])]
    data: bool,
    /// With --data, do not ask for confirmation
    #[arg(long, requires = "data")]
    yes: bool,
    /// Run that release's migrations and jobs again; they must tolerate the present data
    #[arg(long)]
    run_migrations: bool,
    /// Stop a running migration instead of letting it finish
    #[arg(long)]
    stop_migrations: bool,
    /// Do not take a snapshot of the stack's volumes first
    #[arg(long)]
    no_snapshot: bool,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Exit immediately instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for the tasks, such as 5m; the rollback continues afterwards
    /// [default: no limit]
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Only print warnings and errors
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    roll_back(context, &args.stack, &args.flags, OnMismatch::Warn, false).await
}

pub(crate) async fn run_in_project(
    context: &Context,
    args: ProjectRollbackArgs,
) -> Result<(), Failure> {
    let flags = &args.flags;
    let Some(name) = &args.service else {
        let stack = short_names::stack(context, &args.project).await?;
        // The earlier data has the earlier passwords.
        let on_mismatch = if flags.to.is_some() || flags.dry_run || flags.data {
            OnMismatch::Warn
        } else {
            OnMismatch::Refuse
        };
        let keep_slots = !has_old_manager(context).await;
        return roll_back(context, &stack, flags, on_mismatch, keep_slots).await;
    };
    let name = short_names::service(context, &args.project, name).await?;
    let progress = ProgressFlags::new(flags.detach, flags.quiet, flags.timeout);
    service::roll_back_to_previous(context, name, progress).await
}

/// What a rollback does if the earlier release may not work with today's secrets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnMismatch {
    Warn,
    Refuse,
}

async fn roll_back(
    context: &Context,
    stack: &str,
    args: &RollbackFlags,
    on_mismatch: OnMismatch,
    keep_slots: bool,
) -> Result<(), Failure> {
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
    let options = ReleaseOptions {
        rollback_to: args.to,
        run_migrations: args.run_migrations,
        stop_migrations: args.stop_migrations,
        no_snapshot: args.no_snapshot,
        restore: args.data.then(RestoreOptions::default),
        keep_slots,
        ..ReleaseOptions::default()
    };
    let plan = async || {
        let mut plan = Plan::rollback(client, stack, &options)
            .await
            .map_err(failure)?;
        let Some(to) = plan.preview.rollback_to else {
            return Ok(plan);
        };
        if let Some(message) = older_secrets_warning(client, stack, to).await? {
            if on_mismatch == OnMismatch::Refuse {
                return Err(Failure::new(Exit::Denied, message).next(format!(
                    "Nothing was changed. If they are still valid, add --to {to}. Otherwise check out \
                     the earlier code, and deploy it with today's secrets."
                )));
            }
            plan.preview.warnings.push(message);
        }
        Ok(plan)
    };
    if args.data {
        return Box::pin(command.restore(plan, args.yes)).await;
    }
    let plan = Box::pin(command.run(plan)).await?;
    let restored = plan.preview.rollback_to.filter(|_| plan.has_changes());
    if let Some(to) = restored.filter(|_| command.waits()) {
        command.note(&format!("stack {stack} was rolled back to release {to}"));
    }
    Ok(())
}

fn failure(error: RollbackError) -> Failure {
    match error {
        RollbackError::Client(error) => error.into(),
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
