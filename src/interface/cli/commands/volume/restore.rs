//! `swarmr volume restore`: its flags, and restores from a backup destination.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use swarmr_api_types::operation::{Operation, OperationCreate};
use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_api_types::volume::{Volume, VolumeList};
use swarmr_client::api;
use swarmr_spec::{Nanos, Timestamp, parse};

use super::archive;
use crate::commands::backup::{self, short_id};
use crate::commands::operation;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::WaitFlags;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("stored").args(["from", "lost"]).multiple(true)))]
pub(crate) struct RestoreArgs {
    /// Volume names; several are restored together, from backups of one instant
    #[arg(value_name = "VOLUME", required_unless_present = "lost")]
    pub(super) names: Vec<String>,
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
    #[arg(long, conflicts_with_all = ["names", "node", "source", "id"])]
    lost: bool,
    /// Stop all tasks of the services that use the volume, and start them again afterwards
    #[arg(long)]
    pub(super) stop: bool,
    /// Replace the content of a volume that is not empty
    #[arg(short, long)]
    pub(super) force: bool,
    /// Restore only these volumes, although their tasks write to others too
    #[arg(long)]
    pub(super) only: bool,
    /// Exit once the data is restored; the cluster still repeats migrations and starts the services
    #[arg(short, long)]
    detach: bool,
    /// Maximum time that each service may take to start [default: 10m, and no limit for a migration]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, conflicts_with = "detach")]
    pub(super) wait_timeout: Option<Nanos>,
}

pub(super) async fn run(context: &Context, args: &RestoreArgs) -> Result<(), Failure> {
    let id = match &args.names[..] {
        [] => return restore_lost(context, args).await,
        names if args.from.is_some() => {
            let id = begin_restore(context, names, args).await?;
            wait_for_data(context, id).await?
        }
        [name] => archive::restore(context, name, args).await?,
        _ => {
            return Err(Failure::usage(
                "a tar archive has one volume: name one, or restore backups with --from",
            ));
        }
    };
    wait_for_services(context, id, args).await
}

async fn wait_for_services(
    context: &Context,
    id: Option<u64>,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    match id {
        _ if args.detach => {}
        Some(id) => operation::follow_services(context, id, false).await?,
        None if args.stop => context.say(
            "warning: below format level 6, a restore neither waits for services nor repeats migrations; \
             see \"swarmr status\"",
        ),
        None => {}
    }
    Ok(())
}

/// Volumes that share a service are restored together, so that it starts once.
fn lost_groups(volumes: Vec<Volume>, together: bool) -> Vec<Vec<String>> {
    let mut groups: Vec<Vec<Volume>> = Vec::new();
    for volume in volumes {
        let shares_service = |group: &mut Vec<Volume>| {
            let mut services = group.iter().flat_map(|it| &it.services);
            together && services.any(|it| volume.services.contains(it))
        };
        let mut joined = Vec::from_iter(groups.extract_if(.., shares_service).flatten());
        joined.push(volume);
        groups.push(joined);
    }
    let names = |group: Vec<Volume>| Vec::from_iter(group.into_iter().map(|it| it.name));
    groups.into_iter().map(names).collect()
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
    let (restorable, unprotected): (Vec<_>, Vec<_>) = volumes
        .into_iter()
        .partition(|it| it.backups.is_some() || args.from.is_some());
    for volume in unprotected {
        let message = format!("volume {} is lost, and has no backup policy", volume.name);
        failures.push(Failure::error(message).next(
            "Use --from if it was backed up earlier. \"swarmr volume release\" gives up its data.",
        ));
    }
    // All are recorded before the first is watched, so that none depends on this process.
    let mut begun = Vec::new();
    for names in lost_groups(restorable, context.client.has_operations().await?) {
        match begin_restore(context, &names, args).await {
            Ok(id) => begun.push((id, names)),
            Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
            Err(failure) => failures.push(failure.about(&names.join(", "))),
        }
    }
    let mut restored = Vec::new();
    for (id, names) in begun {
        match wait_for_data(context, id).await {
            Ok(id) => restored.push(id),
            Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
            Err(failure) => failures.push(failure.about(&names.join(", "))),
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
    for id in restored {
        match wait_for_services(context, id, args).await {
            Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
            result => failures.extend(result.err()),
        }
    }
    Failure::join(failures)
}

/// Returns the operation. Below format level 6 there is none, and the data is restored by then.
async fn begin_restore(
    context: &Context,
    names: &[String],
    args: &RestoreArgs,
) -> Result<Option<u64>, Failure> {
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
        only: args.only,
    };
    if let [name] = names
        && !context.client.has_operations().await?
    {
        return restore_directly(context, name, &request)
            .await
            .map(|()| None);
    }
    let create = OperationCreate::Restore {
        volumes: names.to_vec(),
        backup: request,
        timeout: args.wait_timeout,
    };
    Ok(Some(operation::begin(context, &create).await?.id))
}

/// Returns once the data is restored, with the operation that starts the services, if there is one.
async fn wait_for_data(context: &Context, id: Option<u64>) -> Result<Option<u64>, Failure> {
    let Some(id) = id else {
        return Ok(None);
    };
    let report_all = |operation: &Operation| -> Result<(), Failure> {
        for it in &operation.volumes {
            let time = it.time.unwrap_or_default();
            report(context, &it.name, &it.node, &it.source_id, time)?;
        }
        Ok(())
    };
    operation::follow_with(context, id, &WaitFlags::new(true, false, None), report_all).await?;
    Ok(Some(id))
}

/// For a cluster below format level 6.
async fn restore_directly(
    context: &Context,
    name: &str,
    request: &BackupRestore,
) -> Result<(), Failure> {
    let mut chosen = None;
    let note = |event: RestoreEvent| {
        if let RestoreEvent::Started { backup, .. } = event {
            chosen = Some(backup);
        }
    };
    let client = &context.client;
    let restored = client.restore_volume_backup(name, request, note).await?;
    for warning in &restored.warnings {
        context.say(&format!("warning: {warning}"));
    }
    let backup = chosen.ok_or_else(|| {
        Failure::error("the volume was restored, but the daemon did not report from which backup")
    })?;
    report(context, name, &restored.hostname, &backup.id, backup.time)
}

fn report(
    context: &Context,
    name: &str,
    node: &str,
    backup: &str,
    time: Timestamp,
) -> Result<(), Failure> {
    context.print(&format!(
        "restored volume {name} on node {node} from backup {} of {time}\n",
        short_id(backup)
    ))
}
