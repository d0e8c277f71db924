//! Backups of the cluster state in a file: `swarmr backup create`, `verify` and `key`.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use swarmr_api_types::backup::{BackupKey, Contents};
use swarmr_client::api;
use tokio_util::io::ReaderStream;

use crate::connect::context::Context;
use crate::connect::input;
use crate::output::failure::Failure;
use crate::output::{SafeText, safe_format};

/// How long a backup request may make no progress. It is enough to start a large restored cluster.
pub(super) const DEADLINE: Duration = Duration::from_secs(300);
const CHUNK_BYTES: usize = 256 << 10;
/// The ID of the group of [`KeyFlags`].
pub(super) const KEY_GROUP: &str = "backup_key";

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
    #[arg(value_name = "FILE", requires = KEY_GROUP)]
    file: PathBuf,
    #[command(flatten)]
    key: KeyFlags,
}

/// Flags that supply a backup's decryption key.
#[derive(Debug, Args)]
#[group(id = KEY_GROUP, multiple = true)]
pub(crate) struct KeyFlags {
    /// File with the key that the backup was encrypted with
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The key itself, instead of --key-file; other users of this host can see it in the process
    /// list
    #[arg(long, value_name = "KEY", conflicts_with = "key_file")]
    key: Option<String>,
}

impl KeyFlags {
    pub(super) fn key(&self) -> Result<BackupKey, Failure> {
        match (&self.key_file, &self.key) {
            (Some(file), _) => read_key_file(file),
            (None, Some(key)) => parse_key(key),
            (None, None) => Err(Failure::usage("--key-file is missing")),
        }
    }
}

pub(super) async fn verify(context: &Context, args: &VerifyArgs) -> Result<(), Failure> {
    let contents = check(context, &args.file, &args.key.key()?).await?;
    context.print(&summary(&contents))
}

pub(super) fn print_key(context: &Context) -> Result<(), Failure> {
    context.print(&format!("{}\n", fresh_key().reveal()))
}

pub(super) async fn create(context: &Context, args: &CreateArgs) -> Result<(), Failure> {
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
        let target = api::backups::download().query(query).target();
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

pub(super) async fn check(
    context: &Context,
    file: &Path,
    key: &BackupKey,
) -> Result<Contents, Failure> {
    let client = context.client.with_deadline(DEADLINE).with_backup_key(key);
    let target = api::backups::check().target();
    Ok(client.upload(&target, read(file)?).await?)
}

pub(super) fn summary(contents: &Contents) -> SafeText {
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
pub(super) fn read(path: &Path) -> Result<ReaderStream<tokio::fs::File>, Failure> {
    let failed = |error: io::Error| Failure::error(format!("{}: {error}", path.display()));
    let file = fs::File::open(path).map_err(failed)?;
    // A directory can be opened, and its read error would look like a broken connection.
    if file.metadata().map_err(failed)?.is_dir() {
        return Err(failed(io::ErrorKind::IsADirectory.into()));
    }
    Ok(ReaderStream::with_capacity(file.into(), CHUNK_BYTES))
}
