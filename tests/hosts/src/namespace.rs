//! Namespaces held by a process that exits with its owner.
//!
//! The holder reads a pipe whose other end only this process has. When this process exits, for
//! whatever reason, the pipe closes, the holder exits, and the kernel removes the namespaces with
//! everything in them.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use nix::sched::{CloneFlags, setns};

use crate::process::{Process, descendants};

/// A set of namespaces and the process that keeps them.
#[derive(Debug)]
pub(crate) struct Namespace {
    child: Child,
    holder: i32,
    kinds: &'static [&'static str],
}

impl Namespace {
    /// Creates a network namespace.
    pub(crate) fn network() -> Result<Self> {
        Self::hold(&["--net"], "echo ready; exec cat >/dev/null", &[])
    }

    /// Creates the namespaces of a whole machine. `script` prepares it, prints `ready` and stays as
    /// its first process.
    pub(crate) fn machine(script: &str, environment: &[(&str, String)]) -> Result<Self> {
        Self::hold(
            &["--net", "--mount", "--uts", "--ipc", "--pid"],
            script,
            environment,
        )
    }

    fn hold(
        kinds: &'static [&'static str],
        script: &str,
        environment: &[(&str, String)],
    ) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(kinds).args(["--fork", "--kill-child"]);
        if kinds.contains(&"--pid") {
            command.arg("--mount-proc");
        }
        command
            .args(["bash", "-c", script])
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().context("start unshare")?;
        let mut text = String::new();
        let stdout = child
            .stdout
            .take()
            .context("the namespace's output is piped")?;
        BufReader::new(stdout).read_line(&mut text)?;
        let parent = i32::try_from(child.id()).context("process id")?;
        let first = descendants(parent)
            .into_iter()
            .find(|process| process.is_child_of(parent));
        match first {
            Some(first) if text.trim() == "ready" => Ok(Self {
                child,
                holder: first.pid,
                kinds,
            }),
            _ => {
                let _ = child.kill();
                let output = child.wait_with_output()?;
                let text = String::from_utf8_lossy(&output.stderr);
                bail!("no new namespaces (root?): {}", text.trim())
            }
        }
    }

    /// Returns the PID of the first process inside, as seen from outside.
    pub(crate) fn pid(&self) -> i32 {
        self.holder
    }

    /// Returns a command that enters the namespaces. The caller adds the program and its arguments.
    pub(crate) fn enter(&self) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg("--target")
            .arg(self.holder.to_string())
            .args(self.kinds)
            .arg("--");
        command
    }

    /// Returns the processes inside, except the first and its pipe reader.
    pub(crate) fn processes(&self) -> Vec<Process> {
        let mut all = descendants(self.holder);
        all.retain(|process| !(process.is_child_of(self.holder) && process.command() == ["cat"]));
        all
    }

    /// Kills everything inside, and calls `while_waiting` repeatedly until it has exited.
    pub(crate) fn kill_all(&mut self, while_waiting: impl Fn()) {
        // Killing the first process of a PID namespace kills all others, and its parent, `unshare`,
        // exits after the last one.
        for process in descendants(self.child.id().cast_signed()) {
            if process.pid == self.holder {
                process.kill();
            }
        }
        while matches!(self.child.try_wait(), Ok(None)) {
            while_waiting();
            thread::sleep(Duration::from_millis(2));
        }
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.kill_all(|| {});
    }
}

/// Runs `work` on a new thread in the network namespace of process `pid`.
pub fn inside<T: Send>(pid: i32, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    inside_network(&network_of(pid), work)
}

/// Like [`inside`], for the network namespace at `path`.
pub(crate) fn inside_network<T: Send>(
    path: &Path,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    thread::scope(|scope| {
        let thread = scope.spawn(move || {
            join(path)?;
            work()
        });
        thread
            .join()
            .unwrap_or_else(|_| Err(anyhow!("work in another network panicked")))
    })
}

/// Moves the calling thread permanently into the network namespace of process `pid`.
pub(crate) fn join_network(pid: i32) -> Result<()> {
    join(&network_of(pid))
}

fn network_of(pid: i32) -> PathBuf {
    format!("/proc/{pid}/ns/net").into()
}

fn join(path: &Path) -> Result<()> {
    let network = File::open(path).with_context(|| format!("open {}", path.display()))?;
    setns(network, CloneFlags::CLONE_NEWNET).with_context(|| format!("enter {}", path.display()))
}
