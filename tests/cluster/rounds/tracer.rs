//! Injects faults into the system calls of a running process.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::NamedTempFile;
use testhosts::{Process, eventually};

use crate::cluster::helpers::WAIT_LIMIT;

/// The system call with which a manager flushes its log.
const FLUSH: &str = "fdatasync";

/// Deadline for `strace` to detach from a process.
const DETACH_TIMEOUT: Duration = Duration::from_secs(3);

/// An `strace` process that is attached to a daemon until this is dropped.
#[derive(Debug)]
pub(super) struct Tracer {
    strace: Child,
    output_file: NamedTempFile,
}

impl Tracer {
    /// Injects `how` into every log flush, in `strace`'s syntax: `error=EIO` or
    /// `delay_enter=MICROSECONDS`. Returns after the first injection.
    pub(super) fn inject_into_flushes(of: &Process, how: &str) -> Result<Self> {
        let output_file = NamedTempFile::new()?;
        let strace = Command::new("strace")
            .args(["-f", "-qq", "-e", &format!("trace={FLUSH}")])
            .args(["-e", &format!("inject={FLUSH}:{how}"), "-o"])
            .arg(output_file.path())
            .args(["-p", &of.pid.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .context("start strace")?;
        let tracer = Self {
            strace,
            output_file,
        };
        eventually("a flush fails", WAIT_LIMIT, || {
            let output_file = fs::read_to_string(tracer.output_file.path())?;
            ensure!(
                output_file.contains(FLUSH),
                "none was seen: {output_file:?}"
            );
            Ok(())
        })?;
        Ok(tracer)
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        // SIGTERM lets `strace` detach. SIGKILL would leave the process in whatever state it is in.
        if let Ok(pid) = i32::try_from(self.strace.id()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        }
        // If the process has died, `strace` may wait forever for one of its threads.
        let ended = eventually("strace ends", DETACH_TIMEOUT, || {
            ensure!(self.strace.try_wait()?.is_some(), "it is still running");
            Ok(())
        });
        if ended.is_err() {
            let _ = self.strace.kill();
            let _ = self.strace.wait();
        }
    }
}
