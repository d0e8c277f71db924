//! `swarmr volume restore`: its flags, and restores from a backup destination.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_api_types::volume::VolumeList;
use swarmr_client::api;

use super::archive;
use super::resume::{self, Restored, ResumeFlags};
use crate::commands::backup::{self, short_id};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, ProgressRenderer};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("stored").args(["from", "lost"]).multiple(true)))]
pub(crate) struct RestoreArgs {
    /// Volume name
    #[arg(value_name = "VOLUME", required_unless_present = "lost")]
    pub(super) name: Option<String>,
    /// Node to restore the volume on [default: the node that the volume's tasks use]
    #[arg(long, value_name = "NODE")]
    pub(super) node: Option<String>,
    /// Read this tar archive instead of standard input
    #[arg(
        short,
        long,
        value_name = "FILE",
        conflicts_with_all = ["from", "lost", "source", "time", "id"]
    )]
    pub(super) input: Option<PathBuf>,
    /// Remove this many folders from the start of each path in the archive; 0 keeps its top folder
    #[arg(long, value_name = "N", conflicts_with_all = ["from", "lost"])]
    pub(super) strip_components: Option<u32>,
    /// Restore a backup from this destination instead of a tar archive
    #[arg(long, value_name = "DESTINATION", value_parser = NonEmptyStringValueParser::new())]
    pub(super) from: Option<String>,
    /// Volume whose backup to restore [default: VOLUME]
    #[arg(long, value_name = "VOLUME", requires = "from", value_parser = NonEmptyStringValueParser::new())]
    pub(super) source: Option<String>,
    /// Restore the last backup that is not after a time (2026-11-23T02:30:00Z or Unix seconds) or a
    /// duration ago (2h) [default: the newest]
    #[arg(long, value_name = "TIME", requires = "stored", value_parser = NonEmptyStringValueParser::new())]
    time: Option<String>,
    /// Restore the backup with this ID from "swarmr backup ls"
    #[arg(long, requires = "from", conflicts_with = "time", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Restore every volume whose node was removed or has lost it, on a node that can run its tasks
    #[arg(long, conflicts_with_all = ["name", "node", "source", "id"])]
    lost: bool,
    /// Stop all tasks of the services that use the volume, and start them again afterwards
    #[arg(long)]
    pub(super) stop: bool,
    /// Replace the content of a volume that is not empty
    #[arg(short, long)]
    pub(super) force: bool,
    #[command(flatten)]
    resume: ResumeFlags,
}

pub(super) async fn run(context: &Context, args: &RestoreArgs) -> Result<(), Failure> {
    let restored = match &args.name {
        None => return restore_lost(context, args).await,
        Some(name) if args.from.is_some() => restore_backup(context, name, args).await?,
        Some(name) => archive::restore(context, name, args).await?,
    };
    resume::run(context, &restored, &args.resume).await
}

async fn restore_lost(context: &Context, args: &RestoreArgs) -> Result<(), Failure> {
    let VolumeList { mut volumes, .. } = context.call(api::volumes::list()).await?;
    volumes.retain(|volume| volume.is_lost() && context.scope.contains(&volume.name));
    if volumes.is_empty() {
        context.say(
            "No volume is lost. The volumes of a node that is down count as lost only after \
             \"swarmr node rm --force\".",
        );
    }
    let mut failures = Vec::new();
    let mut restored = Vec::new();
    for volume in &volumes {
        let name = &volume.name;
        if volume.backups.is_none() && args.from.is_none() {
            let message = format!("volume {name} is lost, and has no backup policy");
            failures.push(Failure::error(message).next(
                "Use --from if it was backed up earlier. \"swarmr volume release\" gives up its data.",
            ));
        } else {
            match restore_backup(context, name, args).await {
                Ok(volume) => restored.push(volume),
                Err(failure) => failures.push(failure.about(name)),
            }
        }
    }
    let mut remaining = backup::mounts(context).await?;
    remaining.retain(|row| row.awaits_restore);
    remaining.dedup_by(|one, other| one.backup_name == other.backup_name);
    for row in remaining {
        let message = format!(
            "{} {} was not restored, because it has no single node to return to",
            row.kind, row.name
        );
        failures.push(Failure::error(message).next(format!(
            "Restore one of \"swarmr backup ls {}\" with --source, --id and --node, or go on without it.",
            row.backup_name
        )));
    }
    for volume in &restored {
        match resume::run(context, volume, &args.resume).await {
            Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
            result => failures.extend(result.err()),
        }
    }
    Failure::join(failures)
}

async fn restore_backup(
    context: &Context,
    name: &str,
    args: &RestoreArgs,
) -> Result<Restored, Failure> {
    let node = match &args.node {
        Some(node) => context.node_name(node).await?,
        None => String::new(),
    };
    let request = BackupRestore {
        destination: args.from.clone().unwrap_or_default(),
        source: args.source.clone().unwrap_or_default(),
        time: args.time.clone().unwrap_or_default(),
        id: args.id.clone().unwrap_or_default(),
        node,
        stop: args.stop,
        force: args.force,
        only: false,
    };
    let mut renderer = ProgressRenderer::new(false);
    let mut lines = vec![Line::plain(name, "looking for the backup".to_owned())];
    renderer.paint(&lines);
    let mut chosen = None;
    let show = |event: RestoreEvent| {
        match event {
            RestoreEvent::Started { backup, node } => {
                let id = short_id(&backup.id);
                lines = vec![Line::plain(
                    name,
                    format!("restoring backup {id} on node {node}"),
                )];
                chosen = Some(backup);
            }
            RestoreEvent::Progress { done, total } if total > 0 => {
                lines.truncate(1);
                lines.push(Line::transfer("restored".to_owned(), done, total));
            }
            _ => return,
        }
        renderer.paint(&lines);
    };
    let client = &context.client;
    let restored = client.restore_volume_backup(name, &request, show).await?;
    for warning in &restored.warnings {
        context.say(&format!("warning: {warning}"));
    }
    let backup = chosen.ok_or_else(|| {
        Failure::error("the volume was restored, but the daemon did not report from which backup")
    })?;
    context.print(&format!(
        "restored volume {name} on node {} from backup {} of {}\n",
        restored.hostname,
        short_id(&backup.id),
        backup.time
    ))?;
    Ok(Restored {
        volume: name.to_owned(),
        node: Some(restored.node_id),
        backup: Some((short_id(&backup.id).to_owned(), backup.time)),
    })
}
