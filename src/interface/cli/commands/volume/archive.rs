//! Tar archives of volumes: `swarmr volume backup`, and `swarmr volume restore` from an archive.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use clap::Args;
use futures::{Stream, stream};
use hyper::Method;
use swarmr_api_types::operation::OPERATION_ID_HEADER;
use swarmr_api_types::volume_archive::{VolumeRestored, WARNING_HEADER};
use swarmr_client::{Streamed, api};
use tempfile::NamedTempFile;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::restore::RestoreArgs;
use crate::commands::operation;
use crate::connect::context::Context;
use crate::output::failure::Failure;

const CHUNK_BYTES: usize = 256 << 10;

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    pub(super) name: String,
    /// Node whose copy to back up [default: the node that the volume's tasks use]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Write to this file instead of standard output; it is replaced only by a complete backup
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Stop all tasks of the services that use the volume, and start them again afterwards
    #[arg(long, conflicts_with = "pause")]
    stop: bool,
    /// Freeze the containers that use the volume during the backup
    #[arg(long)]
    pause: bool,
}

pub(super) async fn backup(context: &Context, args: BackupArgs) -> Result<(), Failure> {
    let flags = [("stop", args.stop), ("pause", args.pause)];
    let node = args.node.as_deref();
    let path = request_target(context, &args.name, "backup", node, &flags, Vec::new()).await?;
    let file = args
        .output
        .as_deref()
        .filter(|file| *file != Path::new("-"));
    let mut output = Output::open(file)?;
    let download = async {
        let mut archive = context
            .client
            .send_tar(Method::POST, &path, stream::empty())
            .await?;
        if let Some(warning) = archive.header(WARNING_HEADER) {
            context.say(&format!("warning: {warning}"));
        }
        let id = archive.header(OPERATION_ID_HEADER);
        let id: Option<u64> = id.and_then(|it| it.parse().ok());
        while let Some(chunk) = archive
            .next()
            .await
            .map_err(|error| incomplete_backup_failure(&args, &error))?
        {
            output.write(&chunk)?;
        }
        Ok::<_, Failure>(id)
    };
    let id = match file {
        // Catch signals, so that the temporary file is removed.
        Some(_) => tokio::select! {
            downloaded = download => downloaded?,
            () = interrupted() => return Err(incomplete_backup_failure(&args, &"interrupted")),
        },
        None => download.await?,
    };
    output.finish()?;
    match id {
        Some(id) => {
            let back = operation::follow_services(context, id, true).await;
            back.map_err(|failure| failure.about("the archive is complete"))
        }
        None => Ok(()),
    }
}

fn incomplete_backup_failure(args: &BackupArgs, error: &impl std::fmt::Display) -> Failure {
    let failure = Failure::error(format!(
        "the backup of volume {} is incomplete: {error}",
        args.name
    ));
    failure.next(if args.stop {
        "\"swarmr operation ls\" shows the reason, and whether the services run again."
    } else {
        "The manager's log has the reason."
    })
}

/// Waits for SIGINT or SIGTERM.
pub(crate) async fn interrupted() {
    match (
        signal(SignalKind::interrupt()),
        signal(SignalKind::terminate()),
    ) {
        (Ok(mut interrupt), Ok(mut terminate)) => tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        },
        _ => std::future::pending().await,
    }
}

/// Returns the operation that starts the services, if there is one.
pub(super) async fn restore(
    context: &Context,
    name: &str,
    args: &RestoreArgs,
) -> Result<Option<u64>, Failure> {
    let flags = [
        ("stop", args.stop),
        ("force", args.force),
        ("only", args.only),
    ];
    let mut values = Vec::new();
    values.extend((args.strip_components).map(|count| ("strip-components", count.to_string())));
    values.extend(
        args.wait_timeout
            .map(|limit| ("timeout", limit.to_string())),
    );
    let node = args.node.as_deref();
    let path = request_target(context, name, "restore", node, &flags, values).await?;
    let file = args.input.as_deref().filter(|file| *file != Path::new("-"));
    let input_name = file.unwrap_or(Path::new("standard input"));
    let input: Box<dyn Read + Send> = match file {
        Some(file) => Box::new(File::open(file).map_err(|error| io_failure("read", file, &error))?),
        None if io::stdin().is_terminal() => {
            return Err(Failure::usage(
                "no archive: use -i FILE, or redirect standard input",
            ));
        }
        None => Box::new(io::stdin()),
    };
    let read_error = Arc::new(OnceLock::new());
    let sent = context
        .client
        .send_tar(Method::POST, &path, chunks(input, read_error.clone()));
    let reply = sent.await.map_err(|error| match read_error.get() {
        Some(error) => io_failure("read", input_name, error),
        None => error.into(),
    })?;
    let restored = decode(reply).await?;
    for warning in &restored.warnings {
        context.say(&format!("warning: {warning}"));
    }
    context.print(&format!(
        "restored volume {name} on node {}\n",
        restored.hostname
    ))?;
    Ok(restored.operation)
}

/// Builds the URL of a backup or restore request.
async fn request_target(
    context: &Context,
    name: &str,
    verb: &str,
    node: Option<&str>,
    flags: &[(&str, bool)],
    mut values: Vec<(&str, String)>,
) -> Result<String, Failure> {
    if let Some(node) = node {
        values.push(("node", context.node_name(node).await?));
    }
    let set = flags.iter().filter(|(_, is_set)| *is_set);
    let mut query: Vec<(&str, &str)> = set.map(|(flag, _)| (*flag, "1")).collect();
    query.extend(values.iter().map(|(key, value)| (*key, value.as_str())));
    Ok(api::volumes::action(name, verb).query(&query).target())
}

/// Streams `input` in chunks. A detached thread reads it, because a read from a pipe may still
/// block after the daemon has rejected the request.
fn chunks(
    mut input: Box<dyn Read + Send>,
    read_error: Arc<OnceLock<io::Error>>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let (sender, mut receiver) = mpsc::channel(4);
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let chunk = match input.read(&mut buffer) {
                Ok(0) => return,
                Ok(length) => Ok(Bytes::copy_from_slice(&buffer[..length])),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => Err(read_error.get_or_init(|| error).kind().into()),
            };
            if sender.blocking_send(chunk).is_err() || read_error.get().is_some() {
                return;
            }
        }
    });
    stream::poll_fn(move |context| receiver.poll_recv(context))
}

async fn decode(mut reply: Streamed) -> Result<VolumeRestored, Failure> {
    let mut json = Vec::new();
    while let Some(chunk) = reply.next().await? {
        json.extend_from_slice(&chunk);
    }
    serde_json::from_slice(&json)
        .map_err(|error| Failure::error(format!("cannot decode the response: {error}")))
}

/// The destination of a backup.
enum Output {
    /// Standard output, a pipe or a device.
    Stream(Box<dyn io::Write + Send>, PathBuf),
    /// A temporary file that only its owner can read. It is renamed to the path when it is
    /// complete.
    File(NamedTempFile, PathBuf),
}

impl Output {
    fn open(file: Option<&Path>) -> Result<Self, Failure> {
        let Some(file) = file else {
            return if io::stdout().is_terminal() {
                Err(Failure::usage(
                    "cannot write an archive to a terminal: use -o FILE, or redirect standard output",
                ))
            } else {
                Ok(Self::Stream(
                    Box::new(io::stdout()),
                    "standard output".into(),
                ))
            };
        };
        let opened = if fs::metadata(file).is_ok_and(|found| !found.is_file()) {
            File::create(file).map(|stream| Self::Stream(Box::new(stream), file.to_owned()))
        } else {
            // A link, such as /dev/stdout, is followed and not replaced.
            let path = file.canonicalize().unwrap_or_else(|_| file.to_owned());
            NamedTempFile::with_prefix_in(".swarmr-partial-", directory_of(&path))
                .map(|temporary| Self::File(temporary, path))
        };
        opened.map_err(|error| io_failure("write", file, &error))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let (output, path): (&mut dyn io::Write, _) = match self {
            Self::Stream(stream, path) => (stream, path),
            Self::File(file, path) => (file, path),
        };
        let written = output.write_all(bytes).and_then(|()| output.flush());
        written.map_err(|error| io_failure("write", path, &error))
    }

    fn finish(self) -> Result<(), Failure> {
        let Self::File(file, path) = self else {
            return Ok(());
        };
        let persist = || {
            file.as_file().sync_all()?;
            file.persist(&path)?;
            File::open(directory_of(&path))?.sync_all()
        };
        persist().map_err(|error| io_failure("write", &path, &error))
    }
}

fn directory_of(file: &Path) -> &Path {
    let parent = file.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn io_failure(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::error(format!("cannot {action} {}: {error}", path.display()))
}
