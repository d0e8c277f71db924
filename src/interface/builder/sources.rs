//! Receives what the client sends after a build's parameters: its directories, and then the replies
//! of its SSH agents.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flate2::bufread::MultiGzDecoder;
use swarmr_api_types::build::{BuildRequest, MAX_SSH_MESSAGE_BYTES, NamedContext, SshReply};
use swarmr_http_server::error::ApiError;
use swarmr_io::pipe::ChannelReader;
use tokio::sync::{mpsc, oneshot};

use super::files::Files;
use super::{BuildContext, BuildJob, failed};

/// In chunks of the upload.
const QUEUE_CAPACITY: usize = 4;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(super) struct Sources {
    pub(super) context: Files,
    /// The additional contexts that are directories, by name.
    pub(super) directories: BTreeMap<String, Files>,
    pub(super) ssh_replies: mpsc::Receiver<SshReply>,
}

/// Stores the whole archive, preferably on the disk of `directory`, and then runs `build`. Cancels it
/// if the upload fails.
pub(super) async fn receive<T, F: Future<Output = Result<T, ApiError>>>(
    job: Arc<BuildJob>,
    mut context: BuildContext,
    directory: PathBuf,
    build: impl FnOnce(Sources) -> F,
) -> Result<T, ApiError> {
    let (chunks, received) = mpsc::channel(QUEUE_CAPACITY);
    let (report, unpacked) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let mut upload = BufReader::new(ChannelReader::new(received));
        let (replies, ssh_replies) = mpsc::channel(1);
        let sources = unpack(&job.request, &mut upload, &directory, ssh_replies);
        if report.send(sources).is_ok() {
            pass_replies(&mut upload, &replies);
        }
    });
    let upload = async move {
        while let Some(chunk) = context.next_chunk().await? {
            if chunks.send(chunk).await.is_err() {
                break;
            }
        }
        Ok::<(), ApiError>(())
    };
    let built = async {
        let sources = unpacked.await.map_err(io::Error::other).flatten();
        let unusable = |error| failed(format!("cannot unpack the context on the builder: {error}"));
        build(sources.map_err(unusable)?).await
    };
    tokio::select! {
        Err(error) = upload => Err(error),
        result = built => result,
    }
}

fn unpack(
    request: &BuildRequest,
    upload: &mut impl BufRead,
    directory: &Path,
    ssh_replies: mpsc::Receiver<SshReply>,
) -> io::Result<Sources> {
    let storage = tempfile::tempfile_in(directory).or_else(|_| tempfile::tempfile())?;
    let mut context = if upload.fill_buf()?.starts_with(&GZIP_MAGIC) {
        Files::unpack(&mut MultiGzDecoder::new(&mut *upload), storage)?
    } else {
        Files::unpack(upload, storage)?
    };
    // A writer that fails still ends its archive, so only what follows shows that it is complete.
    if request.ssh.is_empty() {
        io::copy(upload, &mut io::sink())?;
    } else {
        upload.skip_until(b'\n')?;
    }
    let mut directories = BTreeMap::new();
    for (name, source) in &request.contexts {
        if let NamedContext::Directory(path) = source {
            directories.insert(name.clone(), context.split_off(Path::new(path))?);
        }
    }
    Ok(Sources {
        context,
        directories,
        ssh_replies,
    })
}

fn pass_replies(upload: &mut impl BufRead, replies: &mpsc::Sender<SshReply>) {
    loop {
        let mut line = Vec::new();
        let mut limited = upload.take(2 * MAX_SSH_MESSAGE_BYTES as u64);
        if !matches!(limited.read_until(b'\n', &mut line), Ok(1..)) {
            return;
        }
        if line.trim_ascii().is_empty() {
            continue;
        }
        if !serde_json::from_slice(&line).is_ok_and(|it| replies.blocking_send(it).is_ok()) {
            return;
        }
    }
}
