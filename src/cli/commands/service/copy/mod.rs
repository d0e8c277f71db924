//! `swarmr service cp`: copies files and directories to or from a task's container.

mod pack;
mod pipe;
mod settle;
mod unpack;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use clap::Args;
use hyper::Method;
use serde::Deserialize;
use swarmr_client::target;
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use self::settle::{Kind, Source, base_name, settle};
use super::place::{self, Place};
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};

/// The response header in which the engine describes a path.
const STAT: &str = "x-docker-container-path-stat";
/// Type bits of Go's `os.FileMode`.
const GO_FOLDER: u32 = 1 << 31;
const GO_LINK: u32 = 1 << 27;
/// Maximum length of a chain of symbolic links.
const LINKS_MAX: usize = 16;
const CHUNK_BYTES: usize = 1 << 18;

#[derive(Debug, Args)]
#[command(
    override_usage = "swarmr service cp [OPTIONS] SERVICE[.SLOT]:PATH DEST|-\n       \
                      swarmr service cp [OPTIONS] SOURCE|- SERVICE[.SLOT]:PATH",
    after_help = "\"-\" reads or writes a tar file. A folder is copied with what is in it, into DEST where that is \
        a folder already; FOLDER/. copies only what is in it."
)]
pub(crate) struct CopyArgs {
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
enum Side {
    Here(String),
    Pipe,
    There { task: String, path: String },
}

impl Side {
    /// Parses `TASK:PATH`, unless the text before the colon looks like a local path.
    fn read(text: &str) -> Self {
        match text.split_once(':') {
            _ if text == "-" => Self::Pipe,
            Some((task, path)) if !task.starts_with('.') && !task.contains('/') => Self::There {
                task: task.to_owned(),
                path: format!("/{}", path.trim_start_matches('/')),
            },
            _ => Self::Here(text.to_owned()),
        }
    }
}

pub(super) async fn run(context: &Context, args: CopyArgs) -> Result<(), Failure> {
    match (Side::read(&args.source), Side::read(&args.destination)) {
        (Side::There { task, path }, Side::Pipe) => {
            let place = place::find(context, &task).await?;
            print(context, &place, &path).await
        }
        (Side::There { task, path }, Side::Here(to)) => {
            let place = place::find(context, &task).await?;
            fetch(context, &args, &place, path, &to).await
        }
        (Side::Pipe, Side::There { task, path }) => {
            let place = place::find(context, &task).await?;
            let tar = ReaderStream::with_capacity(tokio::io::stdin(), CHUNK_BYTES);
            put(context, &args, &place, &path, tar).await
        }
        (Side::Here(from), Side::There { task, path }) => {
            let place = place::find(context, &task).await?;
            send(context, &args, &from, &place, path).await
        }
        (Side::There { .. }, Side::There { .. }) => Err(Failure::usage(
            "files are not copied from one container to another",
        )
        .next("Copy them here first, or pipe a tar file: swarmr service cp A:PATH - | swarmr service cp - B:PATH")),
        _ => Err(Failure::usage("one side must be in a container: SERVICE[.SLOT]:PATH")),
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
async fn look(context: &Context, place: &Place, path: &str) -> Result<Option<Stat>, Failure> {
    let asked = target(
        &["containers", &place.container, "archive"],
        &[("path", path)],
    );
    let headers = match context.client.head(&asked).await.map_err(Failure::from) {
        Ok(headers) => headers,
        Err(failure) if failure.exit == Exit::NotFound => return Ok(None),
        Err(failure) => return Err(failure),
    };
    let stat = headers.get(STAT).map(|stat| stat.as_bytes());
    let stat = stat.and_then(|stat| base64::prelude::BASE64_STANDARD.decode(stat).ok());
    let stat = stat.and_then(|stat| serde_json::from_slice(&stat).ok());
    let unclear = || Failure::error(format!("the engine does not say what {path} is"));
    stat.map(Some).ok_or_else(unclear)
}

/// Follows symbolic links, and returns the final path and its metadata.
async fn look_behind_links(
    context: &Context,
    place: &Place,
    mut path: String,
) -> Result<(String, Option<Stat>), Failure> {
    for _ in 0..LINKS_MAX {
        match look(context, place, &path).await? {
            Some(stat) if stat.mode & GO_LINK != 0 && !stat.link.is_empty() => {
                let folder = Path::new(&path).parent().unwrap_or(Path::new("/"));
                path = folder.join(&stat.link).to_string_lossy().into_owned();
            }
            stat => return Ok((path, stat)),
        }
    }
    Err(Failure::error(format!("{path}: too many links")))
}

fn kind(stat: Option<&Stat>) -> Kind {
    match stat {
        None => Kind::Missing,
        Some(stat) if stat.mode & GO_FOLDER != 0 => Kind::Folder,
        Some(_) => Kind::File,
    }
}

/// Writes a container path to standard output as a tar archive.
async fn print(context: &Context, place: &Place, path: &str) -> Result<(), Failure> {
    let asked = target(
        &["containers", &place.container, "archive"],
        &[("path", path)],
    );
    let mut tar = context.client.stream(&asked).await?;
    let mut out = std::io::stdout().lock();
    while let Some(bytes) = tar.next().await? {
        out.write_all(&bytes)
            .map_err(|error| Failure::error(format!("standard output: {error}")))?;
    }
    out.flush()
        .map_err(|error| Failure::error(format!("standard output: {error}")))
}

async fn fetch(
    context: &Context,
    args: &CopyArgs,
    place: &Place,
    path: String,
    to: &str,
) -> Result<(), Failure> {
    let only_content = path.ends_with("/.") || path == "/";
    let name = base_name(&path);
    let path = format!("/{}", path.trim_end_matches("/.").trim_matches('/'));
    let (path, stat) = match args.follow_link || only_content {
        true => look_behind_links(context, place, path).await?,
        false => {
            let stat = look(context, place, &path).await?;
            (path, stat)
        }
    };
    let source = Source {
        kind: kind(stat.as_ref()),
        only_content,
        name,
    };
    if source.kind == Kind::Missing {
        let message = format!("{} has no {path}", place.name);
        return Err(Failure::new(Exit::NotFound, message));
    }
    let there = match std::fs::metadata(to) {
        Ok(found) if found.is_dir() => Kind::Folder,
        Ok(_) => Kind::File,
        Err(_) => Kind::Missing,
    };
    let settled = PathBuf::from(settle(&source, to, there).map_err(Failure::usage)?);
    let asked = target(
        &["containers", &place.container, "archive"],
        &[("path", &path)],
    );
    let mut tar = context.client.stream(&asked).await?;
    let (sender, reader) = pipe::reader();
    let (root, owners) = (base_name(&path), args.archive);
    let unpacking = spawn_blocking(move || unpack::unpack(reader, &root, &settled, owners));
    while let Some(bytes) = tar.next().await? {
        if sender.send(bytes).await.is_err() {
            break;
        }
    }
    drop(sender);
    let unpacked = unpacking
        .await
        .map_err(|error| Failure::error(error.to_string()))?;
    let left_out = unpacked.map_err(|error| Failure::error(format!("{to}: {error}")))?;
    for path in left_out {
        context.say(&format!(
            "warning: left out {path}: it is neither file, folder nor link"
        ));
    }
    Ok(())
}

async fn send(
    context: &Context,
    args: &CopyArgs,
    from: &str,
    place: &Place,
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
    let is_folder = local.symlink_metadata().map_err(missing)?.is_dir();
    let source = Source {
        kind: if is_folder { Kind::Folder } else { Kind::File },
        only_content,
        name,
    };
    let ends_with_folder = path.ends_with('/');
    let trimmed = format!("/{}", path.trim_end_matches("/.").trim_matches('/'));
    let (mut to, stat) = look_behind_links(context, place, trimmed).await?;
    if ends_with_folder && stat.is_none() {
        to.push('/');
    }
    let there = kind(stat.as_ref());
    let settled = settle(&source, &to, there).map_err(Failure::usage)?;
    // Copying contents into an existing directory leaves the directory's own metadata unchanged.
    let (folder, root) = match settled == to && there == Kind::Folder {
        true => (settled, None),
        false => {
            let settled = Path::new(&settled);
            let folder = settled.parent().unwrap_or(Path::new("/"));
            let root = base_name(&settled.to_string_lossy());
            (folder.to_string_lossy().into_owned(), Some(root))
        }
    };
    let (writer, tar) = pipe::writer();
    let owners = args.archive;
    let packing = spawn_blocking(move || pack::pack(&local, root.as_deref(), owners, writer));
    let sent = put(context, args, place, &folder, tar).await;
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
    place: &Place,
    folder: &str,
    tar: impl futures::Stream<Item = std::io::Result<bytes::Bytes>> + Send + 'static,
) -> Result<(), Failure> {
    let mut query = vec![("path", folder), ("noOverwriteDirNonDir", "true")];
    query.extend(args.archive.then_some(("copyUIDGID", "true")));
    let path = target(&["containers", &place.container, "archive"], &query);
    context.client.send_tar(Method::PUT, &path, tar).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_a_container_is_told_from_what_is_here() {
        let there = |task: &str, path: &str| Side::There {
            task: task.to_owned(),
            path: path.to_owned(),
        };
        let here = |path: &str| Side::Here(path.to_owned());
        for (text, wanted) in [
            ("web:/etc/hosts", there("web", "/etc/hosts")),
            ("web.2:etc", there("web.2", "/etc")),
            ("web:", there("web", "/")),
            ("-", Side::Pipe),
            ("file", here("file")),
            ("./web:x", here("./web:x")),
            ("/tmp/a:b", here("/tmp/a:b")),
        ] {
            assert_eq!(Side::read(text), wanted, "{text}");
        }
    }
}
