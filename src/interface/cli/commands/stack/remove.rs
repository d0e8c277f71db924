//! `swarmr stack rm`: removes the services, then the stack's other objects once the tasks have stopped.

use std::time::Duration;

use clap::Args;
use swarmr_client::deploy::{ChangeLog, DeployMode, REMOVAL_TIMEOUT, Removed, remove_stack};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::{empty_stack_message, volumes};
use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::connect::context::Context;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Stack names
    // There is no default, because a script with an empty variable would remove production.
    #[arg(
        value_name = "STACK",
        required_unless_present = "environment",
        value_parser = stack_name
    )]
    pub(super) stacks: Vec<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Also delete the stack's own volumes; "swarmr volume undelete" brings them back
    #[arg(short, long)]
    volumes: bool,
    /// Do not wait for tasks to stop, either between dependent services or at the end
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for the tasks to stop [default: 10m]
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
}

pub(super) async fn run(context: &Context, mut args: RemoveArgs) -> Result<(), Failure> {
    let environment = args.project.environment.as_deref().unwrap_or_default();
    if environment.is_empty() == args.stacks.is_empty() {
        return Err(Failure::usage(
            "name either stacks or an environment (-E or SWARMR_ENVIRONMENT)",
        ));
    }
    if args.stacks.is_empty() {
        args.stacks = vec![short_names::stack(context, &args.project).await?];
    }
    let mut failures = Vec::new();
    let timeout = match args.detach {
        Some(true) if args.volumes => {
            let message = "--volumes must wait for the tasks to stop";
            return Err(Failure::usage(message).next("Omit --detach."));
        }
        Some(true) => None,
        _ => Some(args.timeout.map_or(REMOVAL_TIMEOUT, Nanos::to_std)),
    };
    for stack in &args.stacks {
        if let Err(failure) = remove(context, stack, timeout, args.volumes).await {
            failures.push(failure);
        }
    }
    Failure::join(failures)
}

async fn remove(
    context: &Context,
    stack: &str,
    timeout: Option<Duration>,
    with_volumes: bool,
) -> Result<(), Failure> {
    let mut change_log = ChangeLog::new(context, DeployMode::Apply, false);
    let Removed { services, errors } = remove_stack(
        &context.client,
        stack,
        timeout,
        !with_volumes,
        &mut change_log,
    )
    .await?;
    let mut failures = Vec::from_iter(errors.into_iter().map(Failure::from));
    if with_volumes {
        match volumes::remove(context, stack, &services).await {
            Ok(removed) => change_log.changes += removed,
            Err(failure) => failures.push(failure),
        }
    }
    if change_log.changes == 0 && failures.is_empty() {
        context.say(&empty_stack_message(stack));
    }
    Failure::join(failures)
}
