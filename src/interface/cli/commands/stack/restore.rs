//! `swarmr stack restore`, and the confirmation and the wait of every command that replaces a stack's data.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_api_types::stack_restore::{RestoreOptions, RestoredCode};
use swarmr_client::deploy::{ChangeLog, DeployMode, Plan};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};
use tokio::time::sleep;

use super::release::{ATTEMPTS, ReleaseCommand};
use crate::commands::operation;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::terminal;
use crate::progress::{RETRY_DELAY, WaitFlags};

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Code {
    Snapshot,
    Current,
}

#[derive(Debug, Args)]
#[command(
    after_help = "All services stop while the data is replaced. The replaced data is kept as a snapshot, \
    and the command prints how to restore that."
)]
pub(crate) struct RestoreArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    /// Restore the last snapshot that is not after a time (2026-11-23T02:30:00Z or Unix seconds) or a
    /// duration ago (48h) [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    time: Option<String>,
    /// Restore the snapshot with this ID from "swarmr stack snapshot ls"
    #[arg(long, conflicts_with = "time", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Choose only among the backups in this destination [default: the nodes' snapshots and the volumes'
    /// own destinations]
    #[arg(long, value_name = "DESTINATION", value_parser = NonEmptyStringValueParser::new())]
    from: Option<String>,
    /// Return to the snapshot's release, or keep the current one and run its migrations [default: the
    /// snapshot's, if it can be deployed]
    #[arg(long, value_name = "RELEASE")]
    code: Option<Code>,
    /// Stop a running migration instead of letting it finish
    #[arg(long)]
    stop_migrations: bool,
    /// Show what would change and be lost, without doing it
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Exit once the data is replaced, instead of waiting until the stack serves
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait, such as 5m; the restore continues afterwards [default: no limit]
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Only print losses, warnings, errors, and how to undo the restore
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: RestoreArgs) -> Result<(), Failure> {
    let options = ReleaseOptions {
        stop_migrations: args.stop_migrations,
        restore: Some(RestoreOptions {
            time: args.time.unwrap_or_default(),
            id: args.id.unwrap_or_default(),
            destination: args.from.unwrap_or_default(),
            code: args.code.map(|code| match code {
                Code::Snapshot => RestoredCode::Snapshot,
                Code::Current => RestoredCode::Current,
            }),
            ..RestoreOptions::default()
        }),
        ..ReleaseOptions::default()
    };
    let stack = args.stack.as_str();
    let command = ReleaseCommand {
        context,
        stack,
        mode: if args.dry_run {
            DeployMode::DryRun
        } else {
            DeployMode::Apply
        },
        is_detached: args.detach,
        is_quiet: args.quiet,
        timeout: args.timeout,
        always_rolls_back: false,
    };
    let plan = async || {
        let plan = Plan::restore(&context.client, stack, &options).await;
        plan.map_err(Failure::from)
    };
    Box::pin(command.restore(plan, args.yes)).await
}

impl ReleaseCommand<'_> {
    /// Like [`Self::run`], for a plan that replaces the stack's data. It asks first, unless `is_confirmed`.
    pub(super) async fn restore(
        &self,
        plan: impl AsyncFn() -> Result<Plan, Failure>,
        is_confirmed: bool,
    ) -> Result<(), Failure> {
        let begun = tokio::select! {
            begun = self.begin_restore(plan, is_confirmed) => begun?,
            _ = tokio::signal::ctrl_c() => {
                let message = "interrupted: if the restore has begun, the cluster finishes it";
                let hint = "\"swarmr operation ls\" shows whether it has.";
                return Err(Failure::new(Exit::Interrupted, message).next(hint));
            }
        };
        let Some(id) = begun else {
            return Ok(());
        };
        let (context, stack) = (self.context, self.stack);
        let flags = WaitFlags::new(self.is_detached, self.is_quiet, self.timeout);
        let result = operation::follow(context, id, &flags).await;
        if result.is_ok() {
            self.note(&format!("the data of stack {stack} was replaced"));
        }
        // The way back matters most after a failure.
        if let Ok(operation) = context.client.operation(id).await
            && !operation.replaced_snapshot.is_empty()
        {
            context.say(&format!(
                "To undo this, run: swarmr stack restore {stack} --id {}",
                operation.replaced_snapshot
            ));
        }
        result
    }

    /// Returns the ID of the operation, unless this is a dry run.
    async fn begin_restore(
        &self,
        make_plan: impl AsyncFn() -> Result<Plan, Failure>,
        is_confirmed: bool,
    ) -> Result<Option<u64>, Failure> {
        let deadline = self.deadline();
        let mut shown = None;
        let mut attempts = 0;
        loop {
            let plan = make_plan().await?;
            if let Some(ahead) = plan.release_ahead()
                && self.mode == DeployMode::Apply
            {
                self.wait_for_turn(ahead, deadline).await?;
                continue;
            }
            if shown.as_ref() != Some(&plan.preview.digest) {
                self.show_restore(&plan)?;
                if self.mode == DeployMode::DryRun {
                    return Ok(None);
                }
                if !is_confirmed {
                    confirm().await?;
                }
                shown = Some(plan.preview.digest.clone());
            }
            attempts += 1;
            match plan.begin_restore(&self.context.client).await {
                Err(error) if error.is_stale() && attempts < ATTEMPTS => sleep(RETRY_DELAY).await,
                begun => return Ok(Some(begun?)),
            }
        }
    }

    fn show_restore(&self, plan: &Plan) -> Result<(), Failure> {
        let restore = plan.preview.restore.clone().unwrap_or_default();
        if let Some(snapshot) = &restore.snapshot {
            let place = match snapshot.destination.as_str() {
                "" => "the nodes",
                destination => destination,
            };
            self.note(&format!(
                "snapshot {} of {} ({}), from {place}",
                snapshot.id,
                snapshot.time.whole_seconds(),
                snapshot.cause_in_words()
            ));
        }
        let mut change_log = ChangeLog::new(self.context, DeployMode::DryRun, self.is_quiet);
        // A closed pipe must not look like a restore that has succeeded.
        plan.report(&mut change_log)
            .map_err(|error| Failure::error(format!("cannot print the plan: {error}")))?;
        for volume in &restore.volumes {
            let data = if volume.source == volume.name {
                "its data from the snapshot".to_owned()
            } else {
                format!("the data of {}", volume.source)
            };
            self.note(&format!(
                "volume {} on node {} gets {data}",
                volume.name, volume.node
            ));
        }
        for loss in &restore.losses {
            self.context.say(loss);
        }
        Ok(())
    }
}

async fn confirm() -> Result<(), Failure> {
    if terminal::stdin_is_terminal() {
        let answer = terminal::prompt("Replace the data? [y/N] ").await;
        let answer =
            answer.map_err(|error| Failure::error(format!("cannot read the answer: {error}")))?;
        if answer.is_some_and(|it| matches!(it.trim().to_lowercase().as_str(), "y" | "yes")) {
            return Ok(());
        }
    }
    let message = "replacing the data needs confirmation; nothing was changed";
    Err(Failure::new(Exit::Conflict, message).next("To proceed, add --yes."))
}
