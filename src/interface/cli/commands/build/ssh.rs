//! Answers a build's requests to SSH agents. The keys stay on this machine.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt as _, Stream, StreamExt as _, stream};
use swarmr_api_types::build::{BuildSecret, MAX_SSH_MESSAGE_BYTES, SshReply, SshRequest};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::codec::LengthDelimitedCodec;

use crate::output::failure::Failure;

/// Leaves time to touch a hardware key.
const AGENT_DEADLINE: Duration = Duration::from_secs(60);
/// The builder sends one request at a time, so this has room for a reply after an empty line.
const QUEUE_CAPACITY: usize = 8;
/// Types of messages in the agent's protocol.
const FAILURE: u8 = 5;
const REQUEST_IDENTITIES: u8 = 11;
const SIGN_REQUEST: u8 = 13;
/// Runs under `ssh-agent`, and ends it when its input closes, even if this program was killed.
const HOLD_KEY: &str = r#"trap 'ssh-agent -s -k >/dev/null' EXIT; trap exit INT TERM HUP
ssh-add -q - <"$1" && echo "$SSH_AUTH_SOCK" && read -r line"#;

#[derive(Debug)]
pub(super) enum SshSource {
    Agent(PathBuf),
    Key(PathBuf),
}

impl SshSource {
    /// Without a path, finds the user's agent.
    pub(super) fn find(id: &str, path: Option<&str>) -> Result<Self, Failure> {
        let agent = || {
            std::env::var("SSH_AUTH_SOCK")
                .ok()
                .filter(|it| !it.is_empty())
        };
        let path = path.map(str::to_owned).or_else(agent).ok_or_else(|| {
            Failure::usage(format!(
                "ssh {id} needs an agent, but SSH_AUTH_SOCK is not set"
            ))
            .next(format!(
                "Start ssh-agent, or name a key, as in {id}=~/.ssh/id_ed25519."
            ))
        })?;
        if fs::metadata(&path).is_ok_and(|it| it.file_type().is_socket()) {
            return Ok(Self::Agent(path.into()));
        }
        match File::open(&path) {
            Ok(_) => Ok(Self::Key(path.into())),
            Err(error) => Err(Failure::usage(format!(
                "ssh {id}: cannot read {path}: {error}"
            ))),
        }
    }
}

pub(super) struct SshAgents {
    sockets: BTreeMap<String, PathBuf>,
    /// The agents that were started for key files.
    _started: Vec<Child>,
    lines: mpsc::Sender<Bytes>,
}

impl SshAgents {
    /// Also returns the part of the request's body that follows the archive.
    pub(super) async fn start(
        sources: BTreeMap<String, SshSource>,
    ) -> Result<(Self, impl Stream<Item = io::Result<Bytes>>), Failure> {
        let mut sockets = BTreeMap::new();
        let mut started = Vec::new();
        for (id, source) in sources {
            let socket = match source {
                SshSource::Agent(socket) => socket,
                SshSource::Key(key) => {
                    let (agent, socket) = start_agent(&key).await.map_err(|error| {
                        let key = key.display();
                        Failure::error(format!("cannot start ssh-agent with {key}: {error}"))
                            .next("It must be a private key, and OpenSSH must be installed.")
                    })?;
                    started.push(agent);
                    socket
                }
            };
            sockets.insert(id, socket);
        }
        let (lines, mut queue) = mpsc::channel(QUEUE_CAPACITY);
        if sockets.is_empty() {
            queue.close();
        }
        let agents = Self {
            sockets,
            _started: started,
            lines,
        };
        agents.send_empty_line();
        let body = stream::poll_fn(move |context| queue.poll_recv(context));
        Ok((agents, body.map(Ok)))
    }

    /// The first one ends the archive, and later ones keep the upload alive.
    pub(super) fn send_empty_line(&self) {
        if self.lines.capacity() == QUEUE_CAPACITY {
            let _ = self.lines.try_send(Bytes::from_static(b"\n"));
        }
    }

    pub(super) async fn answer(&self, request: &SshRequest) -> io::Result<()> {
        let message = request.message.expose().unwrap_or_default();
        // A build may use the keys, but not add, remove or lock them.
        let is_allowed = matches!(message.first(), Some(&(REQUEST_IDENTITIES | SIGN_REQUEST)));
        let message = match self.sockets.get(&request.agent).filter(|_| is_allowed) {
            Some(socket) => timeout(AGENT_DEADLINE, ask(socket, message.into())).await??,
            None => BuildSecret::new([FAILURE]),
        };
        let mut line = serde_json::to_vec(&SshReply {
            id: request.id,
            message,
        })?;
        line.push(b'\n');
        // If the upload has ended, the response says why.
        let _ = self.lines.try_send(line.into());
        Ok(())
    }
}

async fn ask(socket: &Path, message: Bytes) -> io::Result<BuildSecret> {
    let connection = UnixStream::connect(socket).await?;
    let mut agent = LengthDelimitedCodec::builder()
        .max_frame_length(MAX_SSH_MESSAGE_BYTES)
        .new_framed(connection);
    agent.send(message).await?;
    let reply = agent.next().await.ok_or(io::ErrorKind::UnexpectedEof)??;
    Ok(BuildSecret::new(reply))
}

/// Returns the agent and its socket. There is no deadline, because it may ask for a passphrase.
async fn start_agent(key: &Path) -> io::Result<(Child, PathBuf)> {
    let mut agent = Command::new("ssh-agent")
        .args(["sh", "-c", HOLD_KEY, "sh"])
        .arg(key)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let output = agent.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let socket = BufReader::new(output).lines().next_line().await?;
    let socket = socket.ok_or_else(|| io::Error::other("ssh-add failed"))?;
    Ok((agent, socket.into()))
}
