//! `swarmr service cp`: copies files and directories to or from a task's container.

mod destination;
mod pack;
mod unpack;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use clap::Args;
use hyper::Method;
use serde::Deserialize;
use swarmr_client::api;
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use self::destination::{FileKind, Source, base_name, resolve_destination};
use super::locate::{self, TaskContainer};
use crate::commands::pipe;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// The response header in which the engine describes a path.
const STAT: &str = "x-docker-container-path-stat";
/// Type bits of Go's `os.FileMode`.
const GO_MODE_DIR: u32 = 1 << 31;
const GO_MODE_SYMLINK: u32 = 1 << 27;
/// Maximum length of a chain of symbolic links.
const MAX_LINKS: usize = 16;
const CHUNK_BYTES: usize = 1 << 18;

#[derive(Debug, Args)]
#[command(
    override_usage = "swarmr service cp [OPTIONS] SERVICE[.SLOT]:PATH DEST|-\n       \
                      swarmr service cp [OPTIONS] SOURCE|- SERVICE[.SLOT]:PATH",
    after_help = "\"-\" reads or writes a tar archive. A directory is copied recursively, into DEST if that is \
                  an existing directory; DIR/. copies only its contents."
)]
pub(crate) struct CopyArgs {
    /// Container of the task to copy to or from [default: the main container]
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Preserve numeric user and group IDs
    #[arg(short, long)]
    archive: bool,
    /// Follow the source if it is a symbolic link
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Path to copy from
    source: String,
    /// Path to copy to
    destination: String,
}

/// The source or destination of a copy.
#[derive(Debug, PartialEq, Eq)]
enum CopyLocation {
    Local(String),
    Pipe,
    Container { task: String, path: String },
}

impl CopyLocation {
    /// Parses `TASK:PATH`, unless the text before the colon looks like a local path.
    fn read(text: &str) -> Self {
        match text.split_once(':') {
            _ if text == "-" => Self::Pipe,
            Some((task, path)) if !task.starts_with('.') && !task.contains('/') => {
                Self::Container {
                    task: task.to_owned(),
                    path: format!("/{}", path.trim_start_matches('/')),
                }
            }
            _ => Self::Local(text.to_owned()),
        }
    }
}

pub(super) async fn run(context: &Context, args: CopyArgs) -> Result<(), Failure> {
    let container = args.container.as_deref();
    match (CopyLocation::read(&args.source), CopyLocation::read(&args.destination)) {
        (CopyLocation::Container { task, path }, CopyLocation::Pipe) => {
            let remote = locate::find(context, &task, container).await?;
            print(context, &remote, &path).await
        }
        (CopyLocation::Container { task, path }, CopyLocation::Local(to)) => {
            let remote = locate::find(context, &task, container).await?;
            fetch(context, &args, &remote, path, &to).await
        }
        (CopyLocation::Pipe, CopyLocation::Container { task, path }) => {
            let remote = locate::find(context, &task, container).await?;
            let tar = ReaderStream::with_capacity(tokio::io::stdin(), CHUNK_BYTES);
            put(context, &args, &remote, &path, tar).await
        }
        (CopyLocation::Local(from), CopyLocation::Container { task, path }) => {
            let remote = locate::find(context, &task, container).await?;
            send(context, &args, &from, &remote, path).await
        }
        (CopyLocation::Container { .. }, CopyLocation::Container { .. }) => Err(Failure::usage(
            "copying between containers is not supported",
        )
        .next("Copy to this host first, or pipe a tar archive: swarmr service cp A:PATH - | swarmr service cp - B:PATH")),
        _ => Err(Failure::usage("the source or the destination must be a container path: SERVICE[.SLOT]:PATH")),
    }
}

/// The metadata of a path in a container.
#[derive(Debug, Deserialize)]
struct Stat {
    #[serde(default)]
    mode: u32,
    #[serde(rename = "linkTarget", default)]
    link: String,
}

/// Returns the metadata of a path in a container, or `None` if it does not exist.
async fn stat_path(
    context: &Context,
    remote: &TaskContainer,
    path: &str,
) -> Result<Option<Stat>, Failure> {
    let url = api::containers::stat(&remote.container)
        .query(&[("path", path)])
        .target();
    let headers = match context.client.head(&url).await.map_err(Failure::from) {
        Ok(headers) => headers,
        Err(failure) if failure.exit == Exit::NotFound => return Ok(None),
        Err(failure) => return Err(failure),
    };
    let stat = headers.get(STAT).map(|stat| stat.as_bytes());
    let stat = stat.and_then(|stat| base64::prelude::BASE64_STANDARD.decode(stat).ok());
    let stat = stat.and_then(|stat| serde_json::from_slice(&stat).ok());
    let invalid_stat = || {
        Failure::error(format!(
            "cannot stat {path}: the engine returned no valid metadata"
        ))
    };
    stat.map(Some).ok_or_else(invalid_stat)
}

/// Follows symbolic links, and returns the final path and its metadata.
async fn follow_links(
    context: &Context,
    remote: &TaskContainer,
    mut path: String,
) -> Result<(String, Option<Stat>), Failure> {
    for _ in 0..MAX_LINKS {
        match stat_path(context, remote, &path).await? {
            Some(stat) if stat.mode & GO_MODE_SYMLINK != 0 && !stat.link.is_empty() => {
                let directory = Path::new(&path).parent().unwrap_or(Path::new("/"));
                path = directory.join(&stat.link).to_string_lossy().into_owned();
            }
            stat => return Ok((path, stat)),
        }
    }
    Err(Failure::error(format!(
        "{path}: too many levels of symbolic links"
    )))
}

fn kind(stat: Option<&Stat>) -> FileKind {
    match stat {
        None => FileKind::Missing,
        Some(stat) if stat.mode & GO_MODE_DIR != 0 => FileKind::Directory,
        Some(_) => FileKind::File,
    }
}

/// Writes a container path to standard output as a tar archive.
async fn print(context: &Context, remote: &TaskContainer, path: &str) -> Result<(), Failure> {
    let url = api::containers::download(&remote.container)
        .query(&[("path", path)])
        .target();
    let mut tar = context.client.stream(&url).await?;
    let mut out = std::io::stdout().lock();
    while let Some(bytes) = tar.next().await? {
        out.write_all(&bytes)
            .map_err(|error| Failure::error(format!("cannot write to standard output: {error}")))?;
    }
    out.flush()
        .map_err(|error| Failure::error(format!("cannot write to standard output: {error}")))
}

async fn fetch(
    context: &Context,
    args: &CopyArgs,
    remote: &TaskContainer,
    path: String,
    to: &str,
) -> Result<(), Failure> {
    let only_content = path.ends_with("/.") || path == "/";
    let name = base_name(&path);
    let path = format!("/{}", path.trim_end_matches("/.").trim_matches('/'));
    let (path, stat) = if args.follow_link || only_content {
        follow_links(context, remote, path).await?
    } else {
        let stat = stat_path(context, remote, &path).await?;
        (path, stat)
    };
    let source = Source {
        kind: kind(stat.as_ref()),
        only_content,
        name,
    };
    if source.kind == FileKind::Missing {
        let message = format!("no such file or directory in {}: {path}", remote.name);
        return Err(Failure::new(Exit::NotFound, message));
    }
    let existing = match std::fs::metadata(to) {
        Ok(found) if found.is_dir() => FileKind::Directory,
        Ok(_) => FileKind::File,
        Err(_) => FileKind::Missing,
    };
    let resolved =
        PathBuf::from(resolve_destination(&source, to, existing).map_err(Failure::usage)?);
    let url = api::containers::download(&remote.container)
        .query(&[("path", &path)])
        .target();
    let mut tar = context.client.stream(&url).await?;
    let (sender, reader) = pipe::reader();
    let root = base_name(&path);
    let preserve_owners = args.archive;
    let unpacking =
        spawn_blocking(move || unpack::unpack(reader, &root, &resolved, preserve_owners));
    while let Some(bytes) = tar.next().await? {
        if sender.send(bytes).await.is_err() {
            break;
        }
    }
    drop(sender);
    let unpacked = unpacking
        .await
        .map_err(|error| Failure::error(error.to_string()))?;
    let skipped = unpacked.map_err(|error| Failure::error(format!("{to}: {error}")))?;
    for path in skipped {
        context.say(&format!(
            "warning: skipped {path}: not a regular file, directory or link"
        ));
    }
    Ok(())
}

async fn send(
    context: &Context,
    args: &CopyArgs,
    from: &str,
    remote: &TaskContainer,
    path: String,
) -> Result<(), Failure> {
    let missing = |error: std::io::Error| Failure::usage(format!("{from}: {error}"));
    let only_content = from.ends_with("/.") || matches!(from, "." | "/" | "..");
    let mut local = PathBuf::from(from);
    let name = match local.file_name() {
        Some(name) => name.to_string_lossy().into_owned(),
        None => String::new(),
    };
    if args.follow_link || only_content || from.ends_with('/') {
        local = local.canonicalize().map_err(missing)?;
    }
    let is_directory = local.symlink_metadata().map_err(missing)?.is_dir();
    let source = Source {
        kind: if is_directory {
            FileKind::Directory
        } else {
            FileKind::File
        },
        only_content,
        name,
    };
    let ends_with_slash = path.ends_with('/');
    let trimmed = format!("/{}", path.trim_end_matches("/.").trim_matches('/'));
    let (mut to, stat) = follow_links(context, remote, trimmed).await?;
    if ends_with_slash && stat.is_none() {
        to.push('/');
    }
    let existing = kind(stat.as_ref());
    let resolved = resolve_destination(&source, &to, existing).map_err(Failure::usage)?;
    // Copying contents into an existing directory leaves the directory's own metadata unchanged.
    let (directory, root) = if resolved == to && existing == FileKind::Directory {
        (resolved, None)
    } else {
        let resolved = Path::new(&resolved);
        let directory = resolved.parent().unwrap_or(Path::new("/"));
        let root = base_name(&resolved.to_string_lossy());
        (directory.to_string_lossy().into_owned(), Some(root))
    };
    let (writer, tar) = pipe::writer();
    let preserve_owners = args.archive;
    let packing =
        spawn_blocking(move || pack::pack(&local, root.as_deref(), preserve_owners, writer));
    let sent = put(context, args, remote, &directory, tar).await;
    let packed = packing
        .await
        .map_err(|error| Failure::error(error.to_string()))?;
    match packed {
        // A broken pipe means that the upload failed, and its error is the useful one.
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(missing(error)),
        _ => sent,
    }
}

/// Uploads a tar archive, which the engine extracts into a directory of the container.
async fn put(
    context: &Context,
    args: &CopyArgs,
    remote: &TaskContainer,
    directory: &str,
    tar: impl futures::Stream<Item = std::io::Result<bytes::Bytes>> + Send + 'static,
) -> Result<(), Failure> {
    let mut query = vec![("path", directory), ("noOverwriteDirNonDir", "true")];
    query.extend(args.archive.then_some(("copyUIDGID", "true")));
    let path = api::containers::upload(&remote.container)
        .query(&query)
        .target();
    context.client.send_tar(Method::PUT, &path, tar).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_paths_are_distinguished_from_local_paths() {
        let remote = |task: &str, path: &str| CopyLocation::Container {
            task: task.to_owned(),
            path: path.to_owned(),
        };
        let local = |path: &str| CopyLocation::Local(path.to_owned());
        for (text, expected) in [
            ("web:/etc/hosts", remote("web", "/etc/hosts")),
            ("web.2:etc", remote("web.2", "/etc")),
            ("web:", remote("web", "/")),
            ("-", CopyLocation::Pipe),
            ("file", local("file")),
            ("./web:x", local("./web:x")),
            ("/tmp/a:b", local("/tmp/a:b")),
        ] {
            assert_eq!(CopyLocation::read(text), expected, "{text}");
        }
    }
}
