//! `swarmr backup destination …`.

use clap::{Args, Subcommand};
use swarmr_api_types::destination::{Destination, DestinationCreate, DestinationUpdate};
use swarmr_api_types::format::age;
use swarmr_spec::Timestamp;

use super::credentials::{self, CredentialFlags};
use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Location}}\t{{.Volumes}}\t{{.Backup}}\t{{.Verified}}\t{{.Error}}",
    quiet: "{{.Name}}",
    headings: &[
        ("Name", "NAME"),
        ("Location", "LOCATION"),
        ("Volumes", "VOLUMES"),
        ("Backup", "STATE BACKUP"),
        ("Verified", "VERIFIED"),
        ("Error", "ERROR"),
        ("CreatedAt", "CREATED"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum DestinationCommand {
    /// Test a destination, store it, and start a backup of the cluster state to it
    Create(Box<CreateArgs>),
    /// Test and replace some of a destination's credentials, or take it over
    Update(Box<UpdateArgs>),
    /// List destinations, with the last backup of the cluster state
    #[command(alias = "list")]
    Ls(LsArgs),
    /// Remove destinations that no policy uses; the backups stored there are kept
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "Keep the location, the password and the credentials outside the cluster. Without the \
    password, the backups cannot be restored."
)]
pub(crate) struct CreateArgs {
    /// Destination name
    name: String,
    /// s3:https://HOST/BUCKET[/PREFIX], sftp://USER@HOST[:PORT]/PATH, or a directory that all nodes
    /// share
    #[arg(requires = "password_file")]
    location: String,
    #[command(flatten)]
    credentials: CredentialFlags,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// Destination name
    name: String,
    /// Write backups to a read-only destination, whose cluster is gone
    #[arg(long,  conflicts_with = credentials::GROUP)]
    take_over: bool,
    #[command(flatten)]
    credentials: CredentialFlags,
}

#[derive(Debug, Args)]
pub(crate) struct LsArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print names
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Destination names
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

pub(super) async fn run(context: &Context, command: DestinationCommand) -> Result<(), Failure> {
    match command {
        DestinationCommand::Create(args) => create(context, *args).await,
        DestinationCommand::Update(args) => update(context, &args).await,
        DestinationCommand::Ls(args) => list(context, &args).await,
        DestinationCommand::Rm(args) => remove(context, &args).await,
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    let request = DestinationCreate {
        credentials: args.credentials.read()?,
        name: args.name,
        location: args.location,
    };
    context.say(&format!("{}: testing the destination", request.name));
    context.client.create_destination(&request).await?;
    let destinations = context.client.destinations().await?;
    if let Some(created) = destinations
        .iter()
        .find(|it| it.name == request.name && it.read_only)
    {
        context.say(&format!("warning: {}", created.cluster_backup.problem));
    }
    context
        .say("Keep the password outside the cluster: the backups cannot be restored without it.");
    context.print(&format!("{}\n", request.name))
}

async fn update(context: &Context, args: &UpdateArgs) -> Result<(), Failure> {
    let name = &args.name;
    let request = DestinationUpdate {
        take_over: args.take_over,
        credentials: args.credentials.read()?,
    };
    if request == DestinationUpdate::default() {
        return Err(Failure::usage("nothing to update")
            .next("Give new credentials, such as --password-file, or --take-over."));
    }
    context.say(&format!("{name}: testing the credentials"));
    context.client.update_destination(name, &request).await?;
    context.print(&format!("{name}\n"))
}

async fn list(context: &Context, args: &LsArgs) -> Result<(), Failure> {
    let destinations = context.client.destinations().await?;
    let now = context.now();
    let rows: Vec<Data> = destinations.into_iter().map(|it| row(it, now)).collect();
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    context.print(&format::list(COLUMNS, &rows, options)?)
}

fn row(destination: Destination, now: Timestamp) -> Data {
    let age_or_never = |time: Option<Timestamp>| match time {
        Some(time) => age::ago(time, now),
        None => "never".to_owned(),
    };
    let state = destination.cluster_backup;
    let error = if state.error.is_empty() {
        state.problem
    } else {
        state.error
    };
    format::row([
        ("Name", destination.name.into()),
        ("Location", destination.location.into()),
        ("Volumes", destination.volumes.len().to_string().into()),
        ("Backup", age_or_never(state.last_success).into()),
        ("Verified", age_or_never(state.last_verified).into()),
        ("Error", error.into()),
        ("CreatedAt", age::ago(destination.created_at, now).into()),
    ])
}

async fn remove(context: &Context, args: &RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.names {
        match context.client.remove_destination(name).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}
