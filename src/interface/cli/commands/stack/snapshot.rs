//! `swarmr stack snapshot`.

use std::cmp::Reverse;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use swarmr_api_types::format::age;
use swarmr_api_types::stack_restore::Snapshot;
use swarmr_client::api;
use swarmr_compose::stack_name;

use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns, ListOptions};

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Created}}\t{{.Cause}}\t{{.Release}}\t{{.Location}}\t{{.Volumes}}\t{{.Problem}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "SNAPSHOT"),
        ("Created", "CREATED"),
        ("Cause", "CAUSE"),
        ("Release", "RELEASE"),
        ("Location", "LOCATION"),
        ("Volumes", "VOLUMES"),
        ("Problem", "PROBLEM"),
        ("Time", "TIME"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// List the snapshots that the nodes keep and those in the volumes' destinations, newest first
    #[command(alias = "list")]
    Ls(LsArgs),
    /// Take a snapshot of all of a stack's volumes, which their nodes keep, and print its ID
    Create(CreateArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LsArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    stack: String,
    /// Only list the backups in this destination
    #[arg(long, value_name = "DESTINATION", value_parser = NonEmptyStringValueParser::new())]
    from: Option<String>,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print IDs
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Stack name
    #[arg(value_parser = stack_name)]
    stack: String,
}

impl SnapshotCommand {
    pub(super) const fn stack_mut(&mut self) -> &mut String {
        match self {
            Self::Ls(args) => &mut args.stack,
            Self::Create(args) => &mut args.stack,
        }
    }
}

pub(super) async fn run(context: &Context, command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Ls(args) => list(context, &args).await,
        SnapshotCommand::Create(args) => {
            let snapshot = context.client.take_snapshot(&args.stack).await?;
            context.print(&format!("{}\n", snapshot.id))
        }
    }
}

async fn list(context: &Context, args: &LsArgs) -> Result<(), Failure> {
    let (client, stack) = (&context.client, args.stack.as_str());
    let mut result = Ok(());
    let mut snapshots = match &args.from {
        Some(destination) => client.stored_snapshots(stack, destination).await?,
        None => {
            let mut kept = context.call(api::stacks::snapshots(stack)).await?;
            // Those of the nodes are needed most while a destination is unreachable.
            match client
                .stored_snapshots(stack, "")
                .await
                .map_err(Failure::from)
            {
                Ok(stored) => kept.extend(stored),
                Err(failure) if failure.exit == Exit::Denied => {
                    context.say("Backups are not listed, because your role cannot read them.");
                }
                Err(failure) => result = Err(failure.about("backups are not listed")),
            }
            kept
        }
    };
    snapshots.sort_by_key(|it| Reverse(it.time));
    let rows = Vec::from_iter(snapshots.iter().map(|it| row(context, it)));
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    context.print(&format::list(COLUMNS, &rows, options)?)?;
    result
}

fn row(context: &Context, snapshot: &Snapshot) -> Data {
    let volumes = Vec::from_iter(snapshot.volumes.iter().map(|it| context.scope.short(it)));
    let release = snapshot.release.map(|it| it.to_string());
    let location = match snapshot.destination.as_str() {
        "" => "nodes",
        destination => destination,
    };
    format::row([
        ("ID", snapshot.id.clone().into()),
        ("Created", age::ago(snapshot.time, context.now()).into()),
        ("Cause", snapshot.cause_in_words().to_owned().into()),
        ("Release", release.unwrap_or_default().into()),
        ("Location", location.to_owned().into()),
        ("Volumes", volumes.join(", ").into()),
        ("Problem", snapshot.problem.clone().into()),
        ("Time", snapshot.time.to_string().into()),
    ])
}
