//! `swarmr stack set`.

use std::collections::BTreeMap;

use clap::Args;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_client::deploy::{ChangeLog, DeployMode, Plan};
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::release::ReleaseCommand;
use crate::connect::context::Context;
use crate::output::failure::Failure;

const AFTER_HELP: &str = "The cluster deploys the files of the stack's current release with the new values, \
    and rolls back if that fails. Images, shipped files and rotated secrets stay. Make the change in the \
    project too, because its next deployment brings its own values.";

#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct SetArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    pub(super) stack: String,
    /// A variable of the Compose files or of an env file; a name alone takes the shell's value
    #[arg(value_name = "NAME=VALUE", required_unless_present = "unset")]
    variables: Vec<String>,
    /// Remove a variable
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    /// Do not take a snapshot of the stack's volumes first
    #[arg(long)]
    no_snapshot: bool,
    /// Exit as soon as the release has begun, instead of waiting until all tasks are running
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    detach: Option<bool>,
    /// Maximum time to wait for an earlier release, and then for this one, such as 5m; this one is
    /// then rolled back [default: no limit]
    #[arg(long = "wait-timeout")]
    #[arg(value_name = "DURATION", value_parser = parse::duration)]
    timeout: Option<Nanos>,
    /// Only print warnings and errors
    #[arg(short, long)]
    quiet: bool,
}

impl SetArgs {
    fn values(&self) -> Result<BTreeMap<String, Option<String>>, Failure> {
        let mut values = BTreeMap::new();
        for argument in &self.variables {
            let (name, value) = if let Some((name, value)) = argument.split_once('=') {
                (name, value.to_owned())
            } else {
                let value = std::env::var(argument).map_err(|_| {
                    Failure::usage(format!("the variable {argument} is not set in this shell"))
                        .next("Write NAME=VALUE, or export it first.")
                })?;
                (argument.as_str(), value)
            };
            values.insert(name.to_owned(), Some(value));
        }
        for name in &self.unset {
            if values.insert(name.clone(), None).flatten().is_some() {
                let message = format!("the variable {name} cannot be both set and unset");
                return Err(Failure::usage(message));
            }
        }
        Ok(values)
    }
}

pub(super) async fn run(context: &Context, args: &SetArgs) -> Result<(), Failure> {
    let values = args.values()?;
    let mode = if args.dry_run {
        DeployMode::DryRun
    } else {
        DeployMode::Apply
    };
    let command = ReleaseCommand {
        context,
        stack: &args.stack,
        mode,
        is_detached: args.detach == Some(true),
        is_quiet: args.quiet,
        timeout: args.timeout,
        always_rolls_back: true,
    };
    let options = ReleaseOptions {
        timeout: args.timeout,
        no_snapshot: args.no_snapshot,
        ..ReleaseOptions::default()
    };
    let change_log = ChangeLog::new(context, mode, args.quiet);
    let plan = async || {
        Plan::variables(&context.client, &args.stack, &values, &options, &change_log)
            .await
            .map_err(Failure::from)
    };
    Box::pin(command.run(plan)).await.map(drop)
}
