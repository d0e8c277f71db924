//! `swarmr stack rollback`.

use clap::Args;
use swarmr_client::deploy::{ChangeLog, DeployError, DeployMode, RollbackError, roll_back};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::history::request_failure;
use super::wait::Waiter;
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    /// Release to return to, from "stack history" [default: the previous one that succeeded]
    #[arg(long, value_name = "RELEASE")]
    to: Option<u64>,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Exit immediately instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for the tasks, such as 5m; the rollback continues afterwards
    /// [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Only print warnings and errors
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    let stack = &args.stack;
    let mode = if args.dry_run {
        DeployMode::DryRun
    } else {
        DeployMode::Apply
    };
    let mut change_log = ChangeLog::new(context, mode, args.quiet);
    let rollback = roll_back(&context.client, stack, args.to, &mut change_log).await;
    let rollback = rollback.map_err(failure)?;
    let to = rollback.to;
    let say = |text: String| {
        if !args.quiet {
            context.say(&text);
        }
    };
    let has_changes = change_log.changes > 0;
    if !has_changes {
        say(format!(
            "nothing to change: stack {stack} already has the specs of release {to}"
        ));
    } else if args.dry_run {
        say(format!("stack {stack} would return to release {to}"));
    } else {
        say(format!("stack {stack} is returning to release {to}"));
    }
    if args.dry_run || args.detach == Some(true) {
        return Ok(());
    }
    let waiter = Waiter::new(context, stack, &rollback.specs, args.timeout, args.quiet);
    waiter
        .wait_for_release(rollback.services, rollback.release)
        .await?;
    if has_changes {
        say(format!("stack {stack} was rolled back to release {to}"));
    }
    Ok(())
}

fn failure(error: RollbackError) -> Failure {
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
