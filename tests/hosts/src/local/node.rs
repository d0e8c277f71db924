//! One daemon as a process: it is started, asked and killed.

use std::fs::{self, OpenOptions};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::http::Api;
use crate::output::Output;
use crate::process::Process;
use crate::wait::eventually;

const START_LIMIT: Duration = Duration::from_secs(30);
const COMMAND_LIMIT: Duration = Duration::from_secs(120);

const HOSTNAME_FILE: &str = "hostname";
/// The error of the wall clock, as libfaketime reads it.
const CLOCK_FILE: &str = "clock";
/// A link to libfaketime, if the wall clock can be set.
const FAKETIME_LINK: &str = "faketime";

/// One daemon: its folder, port and socket stay the same over restarts.
#[derive(Debug)]
pub struct LocalNode {
    pub(super) name: String,
    pub(super) swarmr: Mutex<PathBuf>,
    pub(super) folder: PathBuf,
    pub(super) port: u16,
    /// Of the daemon, beside what every one is given.
    pub(super) flags: Vec<String>,
    pub(super) child: Mutex<Option<Child>>,
    pub(super) _port_claim: UnixListener,
}

impl LocalNode {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The node's address for its peers, `127.0.0.1:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    #[must_use]
    pub fn state_dir(&self) -> PathBuf {
        self.folder.join("state")
    }

    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.folder.join("docker.sock")
    }

    /// Programs in this folder are found by this daemon before any others.
    #[must_use]
    pub fn programs(&self) -> PathBuf {
        self.folder.join("programs")
    }

    /// Runs another program from its next start on, and for commands from now on.
    pub fn replace_program(&self, swarmr: &Path) {
        swarmr.clone_into(&mut self.swarmr.lock().unwrap_or_else(PoisonError::into_inner));
    }

    fn program(&self) -> PathBuf {
        let program = self.swarmr.lock();
        program.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Starts the daemon and waits until it answers.
    pub fn start(&self) -> Result<()> {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        ensure!(child.is_none(), "{} runs already", self.name);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.folder.join("log"))?;
        let running = self
            .daemon_command()
            .args(["daemon", "--engine", "fake"])
            .arg("--state-dir")
            .arg(self.state_dir())
            .arg("--socket")
            .arg(self.socket())
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("start {}", self.program().display()))?;
        let running = child.insert(running);
        let api = self.api().within(Duration::from_secs(5));
        let started = eventually("swarmr answers", START_LIMIT, || {
            if let Some(status) = running.try_wait()? {
                // The daemon has exited, so stop polling. The caller adds the context.
                return Ok(Err(status));
            }
            let reply = api.send("GET", "/_ping", "", b"")?;
            ensure!(reply.status == 200, "status {}", reply.status);
            Ok(Ok(()))
        })
        .with_context(|| self.log(30))?;
        match started {
            Ok(()) => Ok(()),
            Err(status) => {
                *child = None;
                bail!(
                    "{} exited immediately with {status}:\n{}",
                    self.name,
                    self.log(30)
                )
            }
        }
    }

    /// Kills the daemon with SIGKILL; one that does not run is no error.
    pub fn kill(&self) -> Result<()> {
        let child = self
            .child
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(mut child) = child {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Whether the daemon was started and has not ended.
    #[must_use]
    pub fn is_running(&self) -> bool {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        child
            .as_mut()
            .is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// The running daemon's process id.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_ref()
            .map(Child::id)
    }

    /// The same, with what it takes of the machine.
    #[must_use]
    pub fn process(&self) -> Option<Process> {
        Process::find(self.pid()?.try_into().ok()?)
    }

    /// Makes a cluster of this node.
    pub fn init(&self) -> Result<String> {
        let address = self.address();
        let mut args = vec![
            "init",
            "--advertise-addr",
            &address,
            "--listen-addr",
            &address,
        ];
        // Killing a daemon stands for losing a host here, but the shared kernel keeps answering.
        // Earlier releases lack the flag, and always wait 5 s.
        if self
            .swarmr(&["init", "--help"])?
            .ok()?
            .contains("--daemon-timeout")
        {
            args.push("--daemon-timeout=5s");
        }
        self.swarmr(&args)?.ok()
    }

    /// Joins the cluster of `manager`.
    pub fn join(&self, manager: &Self, token: &str) -> Result<String> {
        let to = manager.address();
        let own = self.address();
        let args = [
            "join",
            "--token",
            token,
            "--advertise-addr",
            &own,
            "--listen-addr",
            &own,
            &to,
        ];
        self.swarmr(&args)?.ok()
    }

    /// Runs the `swarmr` command against this daemon; killed (code 137) after
    /// two minutes.
    pub fn swarmr(&self, args: &[&str]) -> Result<Output> {
        let mut command = Command::new("timeout");
        command
            .args(["--signal=KILL", &COMMAND_LIMIT.as_secs().to_string()])
            .arg(self.program())
            .args(args);
        self.environment(&mut command);
        Ok(Output {
            command: format!("swarmr {}", args.join(" ")),
            ..Output::of(&mut command)?
        })
    }

    /// The daemon's API.
    #[must_use]
    pub fn api(&self) -> Api {
        Api::new(&self.socket())
    }

    /// The end of the daemon's log.
    #[must_use]
    pub fn log(&self, lines: usize) -> String {
        let log = fs::read(self.folder.join("log")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let all: Vec<_> = log.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    /// Restarts the daemon with [`Self::name`] as its host name. By default, all share this machine's.
    pub fn restart_with_own_hostname(&self) -> Result<()> {
        fs::write(self.folder.join(HOSTNAME_FILE), &self.name)?;
        self.kill()?;
        self.start()
    }

    /// Makes the daemon's wall clock wrong by `seconds`, within a second. The first call must come
    /// before the daemon starts.
    pub fn set_clock_error(&self, seconds: i64) -> Result<()> {
        let link = self.folder.join(FAKETIME_LINK);
        if !link.exists() {
            std::os::unix::fs::symlink(crate::unpack_package("libfaketime")?, link)?;
        }
        // The daemon must not read a partly written file.
        let next = self.folder.join("clock.next");
        fs::write(&next, format!("{seconds:+}\n"))?;
        Ok(fs::rename(next, self.folder.join(CLOCK_FILE))?)
    }

    fn daemon_command(&self) -> Command {
        let hostname = self.folder.join(HOSTNAME_FILE);
        let mut command = Command::new(self.program());
        if hostname.exists() {
            command = Command::new("unshare");
            command.args(["--uts", "sh", "-c", r#"hostname -F "$0" && exec "$@""#]);
            command.arg(hostname).arg(self.program());
        }
        let faketime = self.folder.join(FAKETIME_LINK);
        if faketime.exists() {
            // The dynamic loader expands `$LIB` for this machine.
            let library = faketime.join("usr/$LIB/faketime/libfaketimeMT.so.1");
            command
                .env("LD_PRELOAD", library)
                .env("FAKETIME_TIMESTAMP_FILE", self.folder.join(CLOCK_FILE))
                .env("FAKETIME_CACHE_DURATION", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        self.environment(&mut command);
        command
    }

    fn environment(&self, command: &mut Command) {
        for name in ["DOCKER_HOST", "SWARMR_ENGINE"] {
            command.env_remove(name);
        }
        let path = std::env::var("PATH").unwrap_or_default();
        command
            .env("PATH", format!("{}:{path}", self.programs().display()))
            .env("SWARMR_SOCKET", self.socket())
            .env("SWARMR_STATE_DIR", self.state_dir())
            .env("SWARMR_ENGINE", "fake")
            // `init` and `join` create a context there.
            .env("DOCKER_CONFIG", self.folder.join("docker-config"))
            .env("RUST_BACKTRACE", "1");
    }
}
