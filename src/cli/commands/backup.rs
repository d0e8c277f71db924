//! `swarmr backup …` and `swarmr restore`.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use swarmr_api_types::backup::{BackupKey, Contents, Restored};
use swarmr_client::target;
use swarmr_spec::Availability;
use tokio_util::io::ReaderStream;

use super::cluster::init::AddressFlags;
use crate::connect::context::Context;
use crate::connect::input;
use crate::connect::options::Global;
use crate::connect::options::MachineFlags;
use crate::host::check::Requirements;
use crate::host::launch;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format};

/// How long a backup request may make no progress. It is enough to start a large restored cluster.
const DEADLINE: Duration = Duration::from_secs(300);
const CHUNK_BYTES: usize = 256 << 10;

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Write the complete cluster state to a new file
    Create(CreateArgs),
    /// Verify a backup and summarize its contents
    Verify(VerifyArgs),
    /// Generate a backup key, for use with --key-file
    Key,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// File to write; must not exist
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File with a key from "swarmr backup key"; if omitted, a new key is generated and printed
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Allow a backup without a quorum, from this manager's own state, which may lack recent
    /// changes
    #[arg(long)]
    stale: bool,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// Backup file to verify
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    key: KeyFlags,
}

/// Flags that supply a backup's decryption key.
#[derive(Debug, Args)]
pub(crate) struct KeyFlags {
    /// File with the key that the backup was encrypted with
    #[arg(long, value_name = "FILE", required_unless_present = "key")]
    key_file: Option<PathBuf>,
    /// The key itself, instead of --key-file; other users of this host can see it in the process
    /// list
    #[arg(long, value_name = "KEY", conflicts_with = "key_file")]
    key: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Backup file from "swarmr backup create"
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    key: KeyFlags,
    /// Show the backup's contents without restoring it
    #[arg(long)]
    dry_run: bool,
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

impl KeyFlags {
    fn key(&self) -> Result<BackupKey, Failure> {
        match (&self.key_file, &self.key) {
            (Some(file), _) => read_key_file(file),
            (None, Some(key)) => parse_key(key),
            (None, None) => Err(Failure::usage("--key-file is missing")),
        }
    }
}

pub(crate) async fn run(context: &Context, command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Create(args) => create(context, &args).await,
        BackupCommand::Verify(args) => {
            let contents = check(context, &args.file, &args.key.key()?).await?;
            context.print(&summary(&contents))
        }
        BackupCommand::Key => context.print(&format!("{}\n", fresh_key().reveal())),
    }
}

async fn create(context: &Context, args: &CreateArgs) -> Result<(), Failure> {
    let given = args.key_file.as_deref().map(read_key_file).transpose()?;
    let key = given.clone().unwrap_or_else(fresh_key);
    let failed = |error: io::Error| Failure::error(format!("{}: {error}", args.file.display()));
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&args.file)
        .map_err(failed)?;
    let query: &[(&str, &str)] = if args.stale { &[("stale", "1")] } else { &[] };
    let client = context.client.with_deadline(DEADLINE).with_backup_key(&key);
    let written = async {
        let target = target(&["swarmr", "v1", "backup"], query);
        let write = |chunk: &[u8]| file.write_all(chunk).map_err(failed);
        client.download(&target, write).await?;
        file.sync_all().map_err(failed)?;
        // Verify the file at once: a backup that cannot be restored is worse than none.
        check(context, &args.file, &key).await
    };
    let contents = match written.await {
        Ok(contents) => contents,
        Err(failure) => {
            // Do not leave a partial file that could be mistaken for a backup.
            drop(fs::remove_file(&args.file));
            return Err(failure);
        }
    };
    context.print(&summary(&contents))?;
    if given.is_none() {
        context.print(&safe_format!(
            "\nYou need this key to restore the backup. It is not stored anywhere else:\n\n    {}\n",
            key.reveal()
        ))?;
    }
    if let Some(key_file) = &args.key_file
        && in_same_directory(key_file, &args.file)
    {
        context.say(&format!(
            "WARNING: {} is in the same directory as the backup that it decrypts. Store the key separately",
            key_file.display()
        ));
    }
    Ok(())
}

/// Returns whether both files exist and are in the same directory.
fn in_same_directory(one: &Path, other: &Path) -> bool {
    let dir = |file: &Path| Some(fs::canonicalize(file).ok()?.parent()?.to_owned());
    dir(one).is_some_and(|it| dir(other) == Some(it))
}

pub(crate) async fn restore(
    context: &Context,
    global: &Global,
    args: RestoreArgs,
) -> Result<(), Failure> {
    let key = args.key.key()?;
    if args.addresses.availability != Availability::Active {
        return Err(Failure::usage(
            "--availability cannot be used with restore: the node keeps its availability from the backup",
        )
        .next("Omit it, and run \"swarmr node update --availability\" afterwards."));
    }
    let expected = Requirements {
        listen_addr: args.addresses.listen_addr.clone(),
        data_path_port: args.machine.data_path_port(0),
        ..Requirements::default()
    };
    launch::ensure_daemon(context, global, &args.machine, &expected).await?;
    if args.dry_run {
        let contents = check(context, &args.file, &key).await?;
        return context.print(&summary(&contents));
    }
    let addresses = &args.addresses;
    let query = [
        ("listen-addr", addresses.listen_addr.as_str()),
        ("advertise-addr", addresses.advertise_addr.as_str()),
        ("data-path-addr", addresses.data_path_addr.as_str()),
        ("instead-of", args.instead_of.as_str()),
    ];
    let client = context.client.with_deadline(DEADLINE).with_backup_key(&key);
    let file = read(&args.file)?;
    let target = target(&["swarmr", "v1", "restore"], &query);
    let restored: Restored = client.upload(&target, file).await?;
    context.print(&summary(&restored.contents))?;
    context.print(&safe_format!(
        "\nNode {} is now the only manager. Nodes that can reach it at a previous manager's address reconnect \
         automatically;\nother nodes must rejoin (swarmr leave --force, swarmr join).\n",
        restored.node
    ))
}

async fn check(context: &Context, file: &Path, key: &BackupKey) -> Result<Contents, Failure> {
    let client = context.client.with_deadline(DEADLINE).with_backup_key(key);
    let target = target(&["swarmr", "v1", "backup", "check"], &[]);
    Ok(client.upload(&target, read(file)?).await?)
}

fn summary(contents: &Contents) -> SafeText {
    let Contents {
        cluster,
        taken_at,
        index,
        nodes,
        services,
        tasks,
        networks,
        secrets,
        configs,
    } = contents;
    safe_format!(
        "Cluster {} at {} (Raft log entry {}):\n\
         {} nodes, {} services with {} tasks, {} networks, {} secrets, \
         {} configs\n",
        cluster,
        taken_at,
        index,
        nodes,
        services,
        tasks,
        networks,
        secrets,
        configs
    )
}

fn fresh_key() -> BackupKey {
    BackupKey::new(rand::random())
}

fn read_key_file(file: &Path) -> Result<BackupKey, Failure> {
    let describe = |error: &dyn Display| format!("key file {}: {error}", file.display());
    let text = input::file_text(file).map_err(|error| Failure::error(describe(&error)))?;
    let key = text.trim().parse::<BackupKey>();
    key.map_err(|error| Failure::usage(describe(&error)))
}

fn parse_key(text: &str) -> Result<BackupKey, Failure> {
    text.parse()
        .map_err(|error| Failure::usage(format!("{error}")))
}

/// Opens a file as a stream of chunks.
fn read(path: &Path) -> Result<ReaderStream<tokio::fs::File>, Failure> {
    let failed = |error: io::Error| Failure::error(format!("{}: {error}", path.display()));
    let file = fs::File::open(path).map_err(failed)?;
    // A directory can be opened, and its read error would look like a broken connection.
    if file.metadata().map_err(failed)?.is_dir() {
        return Err(failed(io::ErrorKind::IsADirectory.into()));
    }
    Ok(ReaderStream::with_capacity(file.into(), CHUNK_BYTES))
}
