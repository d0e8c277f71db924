//! `swarmr backup ls`.

use clap::Args;
use swarmr_api_types::destination::StoredBackup;
use swarmr_api_types::format::age;
use swarmr_spec::Timestamp;

use super::{no_destination_failure, short_id};
use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::commands::volume_names::{Lookup, VolumeNames};
use crate::connect::context::Context;
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns, ListOptions};
use crate::output::size_or_unknown;

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Time}}\t{{.Age}}\t{{.Size}}\t{{.Destination}}\t{{.Lineage}}\t{{.Node}}\t{{.Snapshot}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Time", "TIME"),
        ("Age", "AGE"),
        ("Size", "SIZE"),
        ("Destination", "DESTINATION"),
        ("Lineage", "LINEAGE"),
        ("Node", "NODE"),
        ("Snapshot", "SNAPSHOT"),
    ],
};

#[derive(Debug, Args)]
#[command(after_help = "A backup has every write that was acknowledged before its time.")]
pub(crate) struct LsArgs {
    /// Volume name [default: the cluster state]
    volume: Option<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Destination to read [default: the volume's own, or all for the cluster state]
    #[arg(long, value_name = "DESTINATION")]
    from: Option<String>,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print IDs
    #[arg(short, long)]
    quiet: bool,
}

pub(super) async fn run(context: &Context, args: &LsArgs) -> Result<(), Failure> {
    if let Some(volume) = &args.volume {
        let from = args.from.as_deref();
        let names = VolumeNames::load(context, &args.project)?;
        let volume = names.resolve(volume, Lookup::Backups(from)).await?;
        let backups = context.client.volume_backups(&volume, from).await?;
        return print(context, &backups, args);
    }
    if short_names::has_environment(&args.project) {
        return Err(super::no_volume_failure());
    }
    if let Some(namespace) = context.scope.name() {
        let message = format!("the cluster state is not part of namespace {namespace}");
        return Err(Failure::usage(message).next("Name a volume: \"swarmr backup ls VOLUME\"."));
    }
    let destinations: Vec<String> = match &args.from {
        Some(name) => vec![name.clone()],
        None => {
            let all = context.client.destinations().await?;
            all.into_iter().map(|it| it.name).collect()
        }
    };
    if destinations.is_empty() {
        return Err(no_destination_failure());
    }
    // One destination that is unreachable must not hide the backups at the others.
    let mut backups = Vec::new();
    let mut failures = Vec::new();
    for destination in &destinations {
        match context.client.cluster_backups(destination).await {
            Ok(found) => backups.extend(found),
            Err(error) => failures.push(error.into()),
        }
    }
    if failures.len() < destinations.len() {
        if destinations.len() > 1 {
            backups.sort_by_key(|backup| backup.time);
        }
        print(context, &backups, args)?;
    }
    Failure::join(failures)
}

fn print(context: &Context, backups: &[StoredBackup], args: &LsArgs) -> Result<(), Failure> {
    let now = context.now();
    let rows: Vec<Data> = backups.iter().map(|backup| row(backup, now)).collect();
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    context.print(&format::list(COLUMNS, &rows, options)?)
}

fn row(backup: &StoredBackup, now: Timestamp) -> Data {
    format::row([
        ("ID", short_id(&backup.id).into()),
        // A rounded time would select the previous backup when it is passed to --time.
        ("Time", backup.time.to_string().into()),
        ("Age", age::ago(backup.time, now).into()),
        ("Size", size_or_unknown(backup.size).into()),
        ("Destination", backup.destination.clone().into()),
        ("Lineage", backup.lineage.clone().into()),
        ("Node", backup.node.clone().into()),
        ("Snapshot", backup.snapshot.clone().into()),
    ])
}
