//! One `ssh` process, and the way in which it reaches the daemon's socket.

use std::env;
use std::io;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use swarmr_api_types::audit::SSH_USER_VARIABLE;
use swarmr_io::http1;
use swarmr_io::pipe::Pipe;
use swarmr_spec::shell::quote;
use tempfile::TempDir;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, ChildStderr, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::address::SshAddress;
use super::relay::{DAEMON, GREETING, Relay};
use super::socket_directory;

/// Leaves time to type a password. By default, sshd allows as much.
const LOGIN_DEADLINE: Duration = Duration::from_secs(120);
/// A `ProxyCommand` may keep ssh's standard error open after ssh has exited.
const LAST_MESSAGES_DEADLINE: Duration = Duration::from_secs(2);
/// The most that the remote shell's startup files may print, and the longest line of ssh's messages.
const MAX_TEXT_BYTES: u64 = 64 << 10;
/// Printed by the remote shell in place of [`GREETING`].
const NO_RELAY: &str = "swarmr-relay/none";

/// Overrides the settings that suit only an interactive login, and detects a host that has vanished.
const OPTIONS: [&str; 6] = [
    "-T",
    "-a",
    "-x",
    "-oRemoteCommand=none",
    "-oConnectTimeout=30",
    "-oServerAliveInterval=15",
];

/// The reason why a login failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoginError {
    #[error("cannot run ssh: {0}; install the OpenSSH client")]
    Spawn(io::Error),
    #[error("ssh ended before swarmr was reached ({0})")]
    Exited(ExitStatus),
    #[error("ssh did not log in within {} s", LOGIN_DEADLINE.as_secs())]
    TimedOut,
    #[error("the login ran another program than swarmr; check for a forced command")]
    NoGreeting,
    #[error(
        "the host has no swarmr with SSH support in its PATH, and forwarding {0} failed too; \
         check that the daemon runs and that the user may use that socket, \
         then upgrade swarmr there or let sshd forward sockets"
    )]
    NotForwarded(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A running `ssh`, which is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Session {
    process: Child,
    pub(super) channel: Channel,
}

/// The source of a session's connections.
#[derive(Debug, Clone)]
pub(super) enum Channel {
    Relay(Relay),
    /// The private directory of a local socket that ssh forwards.
    Forwarded(Arc<TempDir>),
}

impl Channel {
    pub(super) async fn connect_to_daemon(&self) -> io::Result<Pipe> {
        match self {
            Self::Relay(relay) => relay.connect(DAEMON).await,
            Self::Forwarded(directory) => {
                let stream = UnixStream::connect(local_socket(directory)).await?;
                Ok(Box::new(stream))
            }
        }
    }
}

fn local_socket(directory: &TempDir) -> PathBuf {
    directory.path().join("socket")
}

impl Session {
    /// Logs in. `show` receives each line that ssh or the remote shell prints as an error.
    /// `connect_timeout` replaces the default one.
    pub(super) async fn log_in(
        address: &SshAddress,
        connect_timeout: Option<Duration>,
        show: fn(&str),
    ) -> Result<Self, LoginError> {
        let option = connect_timeout.map(|it| format!("-oConnectTimeout={}", it.as_secs()));
        let logging_in = async {
            match Self::with_relay(address, option.as_deref(), show).await? {
                Some(session) => Ok(session),
                None => Self::with_forwarding(address, show).await,
            }
        };
        let result = timeout(LOGIN_DEADLINE, logging_in).await;
        result.unwrap_or(Err(LoginError::TimedOut))
    }

    /// Returns `None` if the host has no relay.
    async fn with_relay(
        address: &SshAddress,
        option: Option<&str>,
        show: fn(&str),
    ) -> Result<Option<Self>, LoginError> {
        let socket = address.socket();
        // The audit log shows this name, because several people may share the host's account.
        let user = env::var("SUDO_USER").or_else(|_| env::var("USER"));
        let user = quote(&format!("{SSH_USER_VARIABLE}={}", user.unwrap_or_default()));
        let script =
            format!("env {user} swarmr --socket {socket} ssh-relay 2>/dev/null || echo {NO_RELAY}");
        let options = Vec::from_iter(option.into_iter().chain(["-oClearAllForwardings=yes"]));
        let started = start(address, &options, &script, show).await?;
        if !started.has_relay {
            return Ok(None);
        }
        Ok(Some(Self {
            process: started.process,
            channel: Channel::Relay(Relay::start(started.stdio).await?),
        }))
    }

    /// Needs no program on the host, but an sshd that allows forwarding.
    async fn with_forwarding(address: &SshAddress, show: fn(&str)) -> Result<Self, LoginError> {
        let directory = socket_directory()?;
        let socket = address.socket();
        let forward = format!("{}:{socket}", local_socket(&directory).display());
        let options = [
            // A shared connection would keep the forwarding for as long as it lives.
            "-oControlPath=none",
            "-oClearAllForwardings=no",
            "-oExitOnForwardFailure=no",
            "-L",
            forward.as_str(),
        ];
        let script = format!("echo {NO_RELAY}; exec cat");
        let Started {
            process, mut stdio, ..
        } = start(address, &options, &script, show).await?;
        // Holds the remote command's input open, so that it ends with this process.
        tokio::spawn(async move { tokio::io::copy(&mut stdio, &mut tokio::io::sink()).await });
        let channel = Channel::Forwarded(Arc::new(directory));
        // ssh accepts a connection before it knows whether the host does.
        let ping = Request::get("/_ping").header("host", "swarmr");
        let ping = ping.body(String::new()).map_err(io::Error::other)?;
        match http1::send(channel.connect_to_daemon().await?, ping, tokio::spawn).await {
            Ok(_) => Ok(Self { process, channel }),
            Err(_) => Err(LoginError::NotForwarded(socket.to_owned())),
        }
    }

    pub(super) fn is_open(&mut self) -> bool {
        let is_closed = matches!(&self.channel, Channel::Relay(relay) if relay.is_closed());
        !is_closed && matches!(self.process.try_wait(), Ok(None))
    }
}

impl SshAddress {
    /// Returns an `ssh` that passes `remote` to the user's login shell. It has pipes for all streams,
    /// and is killed when it is dropped.
    pub fn command(&self, options: &[&str], remote: &str) -> Command {
        let mut command = Command::new("ssh");
        command
            // The first value of an option counts.
            .args(options)
            .args(OPTIONS)
            .args(self.destination())
            .arg(remote)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // If ssh inherited it, it would make this process's own standard error non-blocking.
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }
}

/// An `ssh` whose remote command has printed its greeting.
struct Started {
    process: Child,
    stdio: Pipe,
    has_relay: bool,
}

async fn start(
    address: &SshAddress,
    options: &[&str],
    script: &str,
    show: fn(&str),
) -> Result<Started, LoginError> {
    let mut process = address
        // The user's login shell may have another syntax.
        .command(options, &format!("sh -c '{script}'"))
        .spawn()
        .map_err(LoginError::Spawn)?;
    let missing = || io::Error::other("ssh has no pipes");
    let stdin = process.stdin.take().ok_or_else(missing)?;
    let mut stdout = BufReader::new(process.stdout.take().ok_or_else(missing)?);
    let messages = show_messages(process.stderr.take().ok_or_else(missing)?, show);
    let Some(greeting) = read_greeting(&mut stdout).await? else {
        drop(stdin);
        let status = process.wait().await?;
        drop(timeout(LAST_MESSAGES_DEADLINE, messages).await);
        return Err(LoginError::Exited(status));
    };
    Ok(Started {
        process,
        stdio: Box::new(tokio::io::join(stdout, stdin)),
        has_relay: greeting == GREETING,
    })
}

/// Shows lines at once, because some ask the user to touch a key or to open a link.
fn show_messages(stderr: ChildStderr, show: fn(&str)) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut stderr = BufReader::new(stderr);
        let mut line = Vec::new();
        loop {
            let mut limited = (&mut stderr).take(MAX_TEXT_BYTES);
            if let Ok(0) | Err(_) = limited.read_until(b'\n', &mut line).await {
                return;
            }
            show(String::from_utf8_lossy(&line).trim_end());
            line.clear();
        }
    })
}

/// Skips what the remote shell's startup files print. Returns `None` if the output ends first.
async fn read_greeting(
    output: impl AsyncBufRead + Unpin,
) -> Result<Option<&'static str>, LoginError> {
    let mut output = output.take(MAX_TEXT_BYTES);
    let mut line = Vec::new();
    while output.read_until(b'\n', &mut line).await? > 0 {
        for greeting in [GREETING, NO_RELAY] {
            if line.trim_ascii_end().ends_with(greeting.as_bytes()) {
                return Ok(Some(greeting));
            }
        }
        line.clear();
    }
    match output.limit() {
        0 => Err(LoginError::NoGreeting),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_of_startup_files_is_skipped() {
        let mut output = &b"Welcome\n\xff no line breakswarmr-relay/1\nframes"[..];
        assert_eq!(read_greeting(&mut output).await.unwrap(), Some(GREETING));
        assert_eq!(output, b"frames");
        assert_eq!(read_greeting(&b"Welcome\n"[..]).await.unwrap(), None);
        let endless = read_greeting(BufReader::new(tokio::io::repeat(b'y'))).await;
        assert!(matches!(endless, Err(LoginError::NoGreeting)));
    }
}
