//! `swarmr restore`: restores the cluster state from a file, or from a destination's location.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use swarmr_api_types::backup::Restored;
use swarmr_api_types::destination::ClusterRestore;
use swarmr_client::api;
use swarmr_spec::Availability;

use super::credentials::{self, CredentialFlags};
use super::file::{self, DEADLINE, KeyFlags};
use crate::commands::cluster::init::AddressFlags;
use crate::connect::context::Context;
use crate::connect::options::{Global, MachineFlags};
use crate::host::check::Requirements;
use crate::host::launch;
use crate::output::failure::Failure;
use crate::output::safe_format;

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Backup file from "swarmr backup create"
    #[arg(
        value_name = "FILE",
        required_unless_present = "from",
        requires = file::KEY_GROUP,
        conflicts_with_all = ["from", "time", "id", credentials::GROUP]
    )]
    file: Option<PathBuf>,
    #[command(flatten)]
    key: KeyFlags,
    /// Show the contents of the backup file without restoring it
    #[arg(long)]
    dry_run: bool,
    /// Location of a backup destination to restore from, instead of a file; needs --password-file
    #[arg(
        long,
        value_name = "LOCATION",
        requires = "password_file",
        conflicts_with_all = ["key_file", "key", "dry_run"]
    )]
    from: Option<String>,
    /// Restore the last backup that is not after a time (2026-11-23T02:30:00Z or Unix seconds) or a
    /// duration ago (2h) [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    time: Option<String>,
    /// Restore the backup with this ID, if several clusters have used the location
    #[arg(long, conflicts_with = "time", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    #[command(flatten)]
    credentials: CredentialFlags,
    /// Name or ID of the manager in the backup whose identity this node takes over [default: the
    /// one that had this node's address]
    #[arg(
        long,
        value_name = "NODE",
        default_value = "",
        hide_default_value = true
    )]
    instead_of: String,
    #[command(flatten)]
    addresses: AddressFlags,
    #[command(flatten)]
    machine: MachineFlags,
}

pub(crate) async fn restore(
    context: &Context,
    global: &Global,
    args: RestoreArgs,
) -> Result<(), Failure> {
    if args.addresses.availability != Availability::Active {
        return Err(Failure::usage(
            "--availability cannot be used with restore: the node keeps its availability from the backup",
        )
        .next("Omit it, and run \"swarmr node update --availability\" afterwards."));
    }
    match (&args.file, &args.from) {
        (Some(path), _) => from_file(context, global, path, &args).await,
        (None, Some(location)) => from_location(context, global, location, &args).await,
        (None, None) => Err(Failure::usage("a backup file or --from is required")),
    }
}

async fn from_file(
    context: &Context,
    global: &Global,
    path: &Path,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let key = args.key.key()?;
    ensure_daemon(context, global, args).await?;
    if args.dry_run {
        let contents = file::check(context, path, &key).await?;
        return context.print(&file::summary(&contents));
    }
    let addresses = &args.addresses;
    let query = [
        ("listen-addr", addresses.listen_addr.as_str()),
        ("advertise-addr", addresses.advertise_addr.as_str()),
        ("data-path-addr", addresses.data_path_addr.as_str()),
        ("instead-of", args.instead_of.as_str()),
    ];
    let client = context.client.with_deadline(DEADLINE).with_backup_key(&key);
    let target = api::backups::restore().query(&query).target();
    let restored: Restored = client.upload(&target, file::read(path)?).await?;
    print_restored(context, &restored)?;
    context.print(
        "Backups to destinations are suspended until \"swarmr backup run\" takes them over.\n",
    )
}

async fn from_location(
    context: &Context,
    global: &Global,
    location: &str,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let request = ClusterRestore {
        location: location.to_owned(),
        credentials: args.credentials.read()?,
        time: args.time.clone().unwrap_or_default(),
        id: args.id.clone().unwrap_or_default(),
        listen_addr: args.addresses.listen_addr.clone(),
        advertise_addr: args.addresses.advertise_addr.clone(),
        data_path_addr: args.addresses.data_path_addr.clone(),
        instead_of: args.instead_of.clone(),
    };
    ensure_daemon(context, global, args).await?;
    context.say("reading the backup of the cluster state");
    let restored = context.client.restore_cluster(&request).await?;
    print_restored(context, &restored)?;
    context.print(&safe_format!(
        "\nIf the other hosts are lost too, remove their nodes (swarmr node rm --force), join new hosts,\n\
         and restore the volumes (swarmr volume restore --lost).\n\
         Backups are suspended. Once the old cluster is off, take the destination over (swarmr backup run).\n"
    ))
}

async fn ensure_daemon(
    context: &Context,
    global: &Global,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let expected = Requirements {
        listen_addr: args.addresses.listen_addr.clone(),
        data_path_port: args.machine.data_path_port(0),
        ..Requirements::default()
    };
    launch::ensure_daemon(context, global, &args.machine, &expected).await?;
    Ok(())
}

fn print_restored(context: &Context, restored: &Restored) -> Result<(), Failure> {
    context.print(&file::summary(&restored.contents))?;
    context.print(&safe_format!(
        "\nNode {} is now the only manager. Nodes that can reach it at a previous manager's address reconnect \
         automatically;\nother nodes must rejoin (swarmr leave --force, swarmr join).\n",
        restored.node
    ))
}
