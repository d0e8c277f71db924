//! `swarmr volume`: the named volumes of all nodes.

mod archive;
mod deleted;
mod level5;
mod list;
mod moving;
mod names;
mod replicas;
mod restore;
mod update;

use clap::{Args, Subcommand};
use swarmr_api_types::volume::CopyStatus;
use swarmr_client::api;

use super::project::ProjectArgs;
use super::volume_names::VolumeNames;
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::go_types;

pub(super) use archive::interrupted;
pub(crate) use moving::{move_all_from, move_and_drain};

#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// List named volumes, with one row for each node that has a copy
    #[command(alias = "list")]
    Ls(LsArgs),
    /// Show which node a volume is bound to, its copies, replicas and backups, and its tasks
    Inspect(InspectArgs),
    /// Change how a volume is replicated and backed up
    Update(update::UpdateArgs),
    /// Delete volumes that no service uses, or one copy of them
    #[command(alias = "remove")]
    Rm(RemoveArgs),
    /// Bring back the data of a deleted volume
    Undelete(deleted::UndeleteArgs),
    /// Move a volume and its tasks to another node
    Move(moving::MoveArgs),
    /// Update the replicas of a volume now, and wait for them
    Sync(replicas::SyncArgs),
    /// Start a volume's tasks on its newest replica, giving up the writes since that snapshot
    Failover(replicas::FailoverArgs),
    /// Make tasks use the copy of a volume that another node already has; copies no data
    Bind(BindArgs),
    /// Abandon the data of volumes on a lost node, so that their tasks can start on another node
    /// with empty volumes
    Release(ReleaseArgs),
    /// Write a volume's content as a tar archive
    Backup(archive::BackupArgs),
    /// Replace a volume's content with a tar archive, or with a backup from a destination
    Restore(restore::RestoreArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    list: ListArgs,
    /// List the deleted volumes whose data nodes still keep
    #[arg(long, conflicts_with = "filters")]
    deleted: bool,
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Volume names
    #[arg(value_name = "VOLUME", required = true)]
    volumes: Vec<String>,
    /// Output format: json, or a Go template
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Nodes keep the data for 7 days by default. \"swarmr volume undelete\" brings it back."
)]
pub(crate) struct RemoveArgs {
    /// Volume names
    #[arg(value_name = "VOLUME", required = true)]
    volumes: Vec<String>,
    /// Delete only the copy on this node [default: all copies]
    #[arg(long)]
    node: Option<String>,
    /// Delete the data immediately, with what is kept from earlier deletions of this name; replicas
    /// are kept as deleted volumes
    #[arg(long)]
    purge: bool,
    /// Delete only the data that is kept from earlier deletions, and not the present volume
    #[arg(long, conflicts_with = "purge")]
    deleted: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BindArgs {
    /// Volume name
    volume: String,
    /// Node ID, name, or "self"; running tasks are restarted on that node
    node: String,
    /// Bind it even if that node has no copy, so that tasks start on an empty volume
    #[arg(short, long)]
    force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ReleaseArgs {
    /// Volume names
    #[arg(value_name = "VOLUME", required = true)]
    volumes: Vec<String>,
}

impl VolumeCommand {
    fn volumes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Ls(_) => Vec::new(),
            Self::Inspect(InspectArgs { volumes, .. })
            | Self::Rm(RemoveArgs { volumes, .. })
            | Self::Release(ReleaseArgs { volumes }) => volumes.iter_mut().collect(),
            Self::Undelete(args) => vec![&mut args.volume],
            Self::Move(args) => vec![&mut args.volume],
            Self::Bind(args) => vec![&mut args.volume],
            Self::Backup(args) => vec![&mut args.name],
            Self::Restore(args) => args.names.iter_mut().collect(),
            Self::Update(args) => vec![&mut args.volume],
            Self::Sync(args) => vec![&mut args.volume],
            Self::Failover(args) => args.volumes.iter_mut().collect(),
        }
    }
}

pub(crate) async fn run(
    context: &Context,
    environment: Option<String>,
    mut command: VolumeCommand,
) -> Result<(), Failure> {
    let project = ProjectArgs { environment };
    let names = VolumeNames::load(context, &project)?;
    let has_environment = project.environment.is_some();
    Box::pin(names::resolve(&mut command, &names, has_environment)).await?;
    match command {
        VolumeCommand::Ls(args) if args.deleted => deleted::list(context, &args.list, &names).await,
        VolumeCommand::Ls(args) => list::run(context, &args.list, &names).await,
        VolumeCommand::Undelete(args) => deleted::undelete(context, &args).await,
        VolumeCommand::Inspect(args) => inspect(context, &args).await,
        VolumeCommand::Rm(args) => remove(context, &args).await,
        VolumeCommand::Move(args) => moving::run(context, &args).await,
        VolumeCommand::Bind(args) => bind(context, &args).await,
        VolumeCommand::Release(args) => release(context, &args).await,
        VolumeCommand::Backup(args) => archive::backup(context, args).await,
        VolumeCommand::Restore(args) => restore::run(context, &args).await,
        VolumeCommand::Update(args) => update::run(context, args).await,
        VolumeCommand::Sync(args) => replicas::sync(context, &args).await,
        VolumeCommand::Failover(args) => replicas::failover(context, &args).await,
    }
}

/// Returns the volumes that are bound to a node, each with the tasks that mount it there.
pub(crate) async fn bound_to(
    context: &Context,
    node: &str,
) -> Result<Vec<(String, Vec<String>)>, Failure> {
    let filters = serde_json::json!({"node": [node]}).to_string();
    let request = api::volumes::list().query(&[("filters", &filters)]);
    let list = context.call(request).await?;
    let bound = list.volumes.into_iter().filter_map(|volume| {
        let mut copies = volume.copies.into_iter();
        let copy = copies.find(|it| {
            matches!(
                it.status,
                CopyStatus::Bound | CopyStatus::Moving | CopyStatus::Stranded
            )
        })?;
        Some((volume.name, copy.tasks))
    });
    Ok(bound.collect())
}

/// Returns the command that saves the most data of a volume whose node is gone.
pub(crate) async fn recovery_command(context: &Context, name: &str) -> String {
    // If the volume cannot be read, giving up its data may be the wrong advice.
    let Ok(volume) = context.call(api::volumes::inspect(name)).await else {
        return "swarmr status".to_owned();
    };
    if volume.replication.is_some_and(|it| it.newest().is_some()) {
        format!("swarmr volume failover {name}")
    } else if volume.backups.is_some() {
        "swarmr volume restore --lost".to_owned()
    } else {
        format!("swarmr volume release {name}")
    }
}

async fn post(
    context: &Context,
    volume: &str,
    verb: &str,
    query: &[(&str, &str)],
) -> Result<(), Failure> {
    let request = api::volumes::action(volume, verb).query(query);
    context.client.execute(request).await?;
    Ok(())
}

async fn inspect(context: &Context, args: &InspectArgs) -> Result<(), Failure> {
    let mut found = Vec::<Data>::new();
    let mut failures = Vec::new();
    for volume in &args.volumes {
        let request = api::volumes::inspect(volume)
            .query(&[("size", "1")])
            .decode_as();
        match context.call(request).await {
            Ok(object) => found.push(object),
            Err(failure) => failures.push(failure),
        }
    }
    context.print_inspected(&found, go_types::ANY, failures, args.format.as_deref())
}

async fn remove(context: &Context, args: &RemoveArgs) -> Result<(), Failure> {
    let node = match &args.node {
        Some(node) => Some(context.node_name(node).await?),
        None => None,
    };
    let mut query: Vec<(&str, &str)> = node.iter().map(|node| ("node", node.as_str())).collect();
    if args.purge {
        query.push(("purge", "1"));
    }
    let mut failures = Vec::new();
    for volume in &args.volumes {
        let holders = if args.purge {
            replica_holders(context, volume).await
        } else {
            Vec::new()
        };
        let removed = if args.deleted {
            post(context, volume, "purge", &query).await
        } else {
            let request = api::volumes::remove(volume).query(&query);
            context.client.execute(request).await.map_err(Failure::from)
        };
        match removed {
            Ok(()) => context.print(&format!("{volume}\n"))?,
            Err(failure) => {
                failures.push(failure);
                continue;
            }
        }
        if !holders.is_empty() {
            context.say(&format!(
                "warning: --purge does not delete the replicas of {volume} on {}. Once \"swarmr volume ls \
                 --deleted\" lists them, run \"swarmr volume rm --deleted {volume}\".",
                holders.join(", ")
            ));
        }
    }
    Failure::join(failures)
}

/// Returns the nodes that hold a replica of a volume. If it cannot be read, its removal reports why.
async fn replica_holders(context: &Context, name: &str) -> Vec<String> {
    let volume = context.call(api::volumes::inspect(name)).await;
    let replication = volume.ok().and_then(|it| it.replication);
    let replicas = replication.into_iter().flat_map(|it| it.replicas);
    replicas.map(|it| it.node).collect()
}

async fn bind(context: &Context, args: &BindArgs) -> Result<(), Failure> {
    let node = context.node_name(&args.node).await?;
    let query = [
        ("node", node.as_str()),
        ("force", if args.force { "1" } else { "0" }),
    ];
    post(context, &args.volume, "bind", &query).await?;
    context.print(&format!("{}\n", args.volume))
}

async fn release(context: &Context, args: &ReleaseArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for volume in &args.volumes {
        match post(context, volume, "release", &[]).await {
            Ok(()) => context.print(&format!("{volume}\n"))?,
            Err(failure) => failures.push(failure),
        }
    }
    Failure::join(failures)
}
