//! The daemon's process, and the ways to start it again: through systemd, or directly.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, geteuid, pidfd_open, pidfd_send_signal};
use swarmr_client::Client;
use tokio::time::{Instant, sleep};

use crate::systemd::Unit;

/// How long a daemon may take to exit after each signal.
const STOP_DEADLINE: Duration = Duration::from_secs(20);
const EXIT_POLL: Duration = Duration::from_millis(10);
const EXITED_AT_ONCE: &str = "the daemon exited at once";

#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    /// Unlike the PID, it never refers to another process.
    handle: OwnedFd,
    /// Set if this process started it.
    child: Option<Child>,
}

impl Process {
    /// Returns the daemon that listens on the client's socket.
    pub(crate) async fn behind(client: &Client) -> Result<Self> {
        let socket = client.socket().display();
        let pid = client.server_pid().await;
        let process = Self::open(pid.with_context(|| format!("no daemon listens on {socket}"))?)?;
        // Otherwise root would run another user's program.
        ensure!(
            fs::metadata(process.path(""))?.uid() == geteuid().as_raw(),
            "the daemon on {socket} belongs to another user"
        );
        Ok(process)
    }

    fn open(pid: i32) -> Result<Self> {
        let what = || format!("cannot access the daemon's process {pid}");
        let handle = pidfd_open(Pid::from_raw(pid).with_context(what)?, PidfdFlags::empty());
        Ok(Self {
            pid,
            handle: handle.with_context(what)?,
            child: None,
        })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/{name}", self.pid))
    }

    /// Returns its executable's path, which ends in ` (deleted)` if the file has been replaced.
    pub(crate) fn executable(&self) -> Result<PathBuf> {
        fs::read_link(self.path("exe")).context("cannot find the daemon's program")
    }

    /// Returns its arguments, without the program's name.
    fn arguments(&self) -> Result<Vec<OsString>> {
        Ok(self.words("cmdline")?.into_iter().skip(1).collect())
    }

    fn environment(&self) -> Result<Vec<(OsString, OsString)>> {
        let split = |entry: OsString| {
            let mut parts = entry.as_bytes().splitn(2, |byte| *byte == b'=');
            let mut next = || parts.next().map(|it| OsStr::from_bytes(it).to_owned());
            Some((next()?, next()?))
        };
        Ok(self
            .words("environ")?
            .into_iter()
            .filter_map(split)
            .collect())
    }

    fn words(&self, name: &str) -> Result<Vec<OsString>> {
        let path = self.path(name);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let words = bytes
            .strip_suffix(&[0])
            .unwrap_or(&bytes)
            .split(|byte| *byte == 0);
        Ok(words.map(|it| OsStr::from_bytes(it).to_owned()).collect())
    }

    /// Returns the state directory that it was given, if any.
    pub(crate) fn state_dir(&self) -> Result<Option<PathBuf>> {
        let mut environment = self.environment()?.into_iter();
        let variable = environment.find(|(name, _)| name == "SWARMR_STATE_DIR");
        let given = state_dir_in(&self.arguments()?).or(variable.map(|(_, value)| value));
        let directory = fs::read_link(self.path("cwd"))?;
        Ok(given.map(|it| directory.join(it)))
    }

    pub(crate) fn has_exited(&self) -> bool {
        let mut handle = [PollFd::new(&self.handle, PollFlags::IN)];
        let at_once = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        poll(&mut handle, Some(&at_once)).is_ok_and(|ready| ready > 0)
    }

    /// Fails if it has exited.
    pub(crate) fn ensure_running(&mut self) -> Result<()> {
        if !self.has_exited() {
            return Ok(());
        }
        match self
            .child
            .as_mut()
            .and_then(|it| it.try_wait().ok().flatten())
        {
            Some(status) => bail!("the daemon exited ({status})"),
            None => bail!("the daemon exited"),
        }
    }

    /// Sends a signal, and waits for the exit.
    pub(crate) async fn stop(&self, signal: Signal) -> Result<()> {
        // It may be gone already.
        let _ = pidfd_send_signal(&self.handle, signal);
        let deadline = Instant::now() + STOP_DEADLINE;
        while !self.has_exited() {
            ensure!(
                Instant::now() < deadline,
                "process {} does not exit",
                self.pid
            );
            sleep(EXIT_POLL).await;
        }
        Ok(())
    }
}

fn state_dir_in(arguments: &[OsString]) -> Option<OsString> {
    let separate = arguments
        .iter()
        .skip_while(|it| *it != "--state-dir")
        .nth(1);
    let joined = arguments
        .iter()
        .find_map(|it| it.as_bytes().strip_prefix(b"--state-dir="));
    separate
        .cloned()
        .or(joined.map(|it| OsStr::from_bytes(it).to_owned()))
}

/// Starts daemons in the way in which one was started.
#[derive(Debug)]
pub(crate) struct Launcher {
    arguments: Vec<OsString>,
    method: Method,
}

#[derive(Debug)]
enum Method {
    Systemd(Unit),
    Direct(Surroundings),
}

#[derive(Debug)]
struct Surroundings {
    environment: Vec<(OsString, OsString)>,
    directory: PathBuf,
    log: File,
    log_path: PathBuf,
}

impl Launcher {
    pub(crate) async fn of(daemon: &Process, state_dir: &Path) -> Result<Self> {
        let method = match Unit::of(daemon.pid).await? {
            Some(unit) => Method::Systemd(unit),
            None => Method::Direct(Surroundings::of(daemon, state_dir)?),
        };
        Ok(Self {
            arguments: daemon.arguments()?,
            method,
        })
    }

    /// Names the place of the daemon's log.
    pub(crate) fn log(&self) -> String {
        match &self.method {
            Method::Systemd(unit) => format!("journalctl -u {}", unit.name),
            Method::Direct(surroundings) => surroundings.log_path.display().to_string(),
        }
    }

    /// Replaces `daemon` by a program that is not installed.
    pub(crate) async fn start_trial(&self, daemon: &Process, program: &Path) -> Result<Process> {
        match &self.method {
            Method::Systemd(unit) => {
                let pid = unit.restart_once_with(program, &self.arguments).await?;
                Process::open(pid.context(EXITED_AT_ONCE)?).context(EXITED_AT_ONCE)
            }
            Method::Direct(surroundings) => {
                surroundings.replace(daemon, program, &self.arguments).await
            }
        }
    }

    /// Replaces `daemon` by the installed program.
    pub(crate) async fn start_installed(
        &self,
        daemon: &Process,
        installed: &Path,
    ) -> Result<Process> {
        match &self.method {
            Method::Systemd(unit) => {
                unit.restart().await?;
                Process::open(unit.main_pid().await?.context(EXITED_AT_ONCE)?)
            }
            Method::Direct(surroundings) => {
                surroundings
                    .replace(daemon, installed, &self.arguments)
                    .await
            }
        }
    }

    /// Returns the daemon that systemd runs in place of one that has exited.
    pub(crate) async fn successor(&self, daemon: &Process) -> Result<Option<Process>> {
        match &self.method {
            Method::Systemd(unit) if daemon.has_exited() => {
                unit.main_pid().await?.map(Process::open).transpose()
            }
            _ => Ok(None),
        }
    }
}

impl Surroundings {
    fn of(daemon: &Process, state_dir: &Path) -> Result<Self> {
        let open = |path: &Path| File::options().append(true).create(true).open(path);
        let stderr = daemon.path("fd/2");
        // A socket cannot be opened again.
        let (log, log_path) = if let Ok(log) = open(&stderr) {
            (log, fs::read_link(stderr)?)
        } else {
            let path = state_dir.join("daemon.log");
            let log = open(&path).with_context(|| format!("cannot open {}", path.display()))?;
            (log, path)
        };
        Ok(Self {
            environment: daemon.environment()?,
            directory: fs::read_link(daemon.path("cwd"))?,
            log,
            log_path,
        })
    }

    async fn replace(
        &self,
        daemon: &Process,
        program: &Path,
        arguments: &[OsString],
    ) -> Result<Process> {
        if daemon.stop(Signal::TERM).await.is_err() {
            daemon.stop(Signal::KILL).await?;
        }
        // The directory may have been deleted since the daemon started in it.
        let directory = Some(self.directory.as_path()).filter(|it| it.is_dir());
        let child = Command::new(program)
            .args(arguments)
            .env_clear()
            .envs(self.environment.iter().cloned())
            .current_dir(directory.unwrap_or(Path::new("/")))
            .stdin(Stdio::null())
            .stdout(self.log.try_clone()?)
            .stderr(self.log.try_clone()?)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        let mut process = Process::open(i32::try_from(child.id())?)?;
        process.child = Some(child);
        Ok(process)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_directory_is_found_in_both_forms() {
        let find = |line: &str| state_dir_in(&Vec::from_iter(line.split(' ').map(OsString::from)));
        assert_eq!(
            find("daemon --state-dir /a --engine fake"),
            Some("/a".into())
        );
        assert_eq!(find("daemon --state-dir=/b"), Some("/b".into()));
        assert_eq!(find("daemon --socket /c"), None);
    }
}
