//! One restic process: its priority, its deadlines, and its end with the daemon.

use std::fs::File;
use std::io::{self, Seek as _};
use std::num::NonZero;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, interval, timeout};
use tokio_util::sync::CancellationToken;

use crate::command::{Invocation, memory_file};
use crate::error::{ErrorKind, Failure};
use crate::messages::Messages;

/// Deadline for a call that transfers almost nothing. It is longer than restic's for connecting,
/// whose error is more precise.
const QUICK_DEADLINE: Duration = Duration::from_secs(45);
/// A transfer ends if it reads and writes less than `STALL_BYTES` in this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// More than restic needs to refresh its lock.
const STALL_BYTES: u64 = 256 << 10;
/// The only deadline of a transfer if the kernel does not count the I/O of processes.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// How long an interrupted restic may take to remove its lock.
const INTERRUPT_GRACE: Duration = Duration::from_secs(3);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const LINE_BYTES_MAX: u64 = 16 << 10;
/// A tenth of a task's weight. The kernel derives a low I/O priority from it.
const BACKGROUND_NICENESS: i32 = 10;
/// restic's exit code for a backup that lacks some files.
const EXIT_INCOMPLETE: i32 = 3;

/// The kind of work that a call does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    /// It transfers almost nothing.
    Quick,
    /// A transfer that a user waits for.
    Foreground,
    /// A transfer that yields to tasks.
    Background,
}

impl Workload {
    /// The daemon raises its own priority, which restic must not inherit.
    const fn least_niceness(self) -> i32 {
        match self {
            Self::Quick | Self::Foreground => 0,
            Self::Background => BACKGROUND_NICENESS,
        }
    }

    /// The call ends when restic is about to wait this long before a retry.
    const fn longest_retry(self) -> Duration {
        match self {
            Self::Quick => Duration::from_secs(2),
            Self::Foreground | Self::Background => Duration::from_secs(20),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) invocation: Invocation,
    pub(crate) workload: Workload,
    pub(crate) stdin: Option<File>,
    /// An empty file for the output, which is otherwise kept in memory.
    pub(crate) stdout: Option<File>,
    /// Receives the number of bytes that restic has written.
    pub(crate) written: Option<watch::Sender<u64>>,
}

/// The result of a restic that has exited by itself.
#[derive(Debug)]
pub(crate) struct Exit {
    pub(crate) stdout: File,
    pub(crate) failure: Option<Failure>,
}

impl Exit {
    pub(crate) fn success(self) -> Result<File, Failure> {
        self.failure.map_or(Ok(self.stdout), Err)
    }
}

impl Call {
    /// Runs restic to its end. Cancelling `cancel` ends it and waits for that; dropping the future
    /// ends it without waiting.
    pub(crate) async fn run(self, cancel: &CancellationToken) -> Result<Exit, Failure> {
        let cancel = cancel.child_token();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let (sender, result) = oneshot::channel();
        // The kernel kills restic when the thread that started it exits, so that thread must not
        // be one that a runtime retires.
        let thread = std::thread::Builder::new().name("restic".to_owned());
        thread.spawn(move || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let _ = sender.send(match builder.enable_all().build() {
                Ok(runtime) => runtime.block_on(self.supervise(&cancel)),
                Err(error) => Err(error.into()),
            });
        })?;
        let lost = |_| Failure::new(ErrorKind::Other, "the thread that ran restic has failed");
        result.await.map_err(lost)?
    }

    async fn supervise(mut self, cancel: &CancellationToken) -> Result<Exit, Failure> {
        let mut stdout = self.stdout.take().map_or_else(memory_file, Ok)?;
        let mut child = self.spawn(stdout.try_clone()?)?;
        let no_pipe = || Failure::new(ErrorKind::Other, "restic has no standard error");
        let mut stderr = BufReader::new(child.stderr.take().ok_or_else(no_pipe)?);
        let mut messages = Messages::default();
        let pid = child.id().unwrap_or_default();
        let exited = async {
            read_messages(&mut stderr, &mut messages, self.workload).await?;
            Ok::<ExitStatus, Failure>(child.wait().await?)
        };
        let status = tokio::select! {
            status = exited => status,
            failure = watch_progress(pid, self.workload, self.written.as_ref()) => Err(failure),
            () = cancel.cancelled() => Err(Failure::new(ErrorKind::Cancelled, "")),
        };
        if status.is_err() {
            interrupt(&mut child).await;
        }
        if let Some(error) = self.invocation.ssh_error() {
            messages.add(&error);
        }
        let failure = exit_failure(status?, &messages);
        stdout.rewind()?;
        Ok(Exit { stdout, failure })
    }

    fn spawn(&mut self, stdout: File) -> Result<Child, Failure> {
        let command = &mut self.invocation.command;
        command
            .stdin(self.stdin.take().map_or_else(Stdio::null, Stdio::from))
            .stdout(stdout)
            .stderr(Stdio::piped())
            .process_group(0);
        if self.workload == Workload::Background {
            // Priorities count only within a cgroup, and tasks have their own.
            let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
            command.env("GOMAXPROCS", cores.div_ceil(2).to_string());
        }
        // This changes only the calling thread, from which restic inherits it.
        let inherited = rustix::process::getpriority_process(None).unwrap_or(0);
        let niceness = inherited.max(self.workload.least_niceness());
        let _ = rustix::process::setpriority_process(None, niceness);
        end_with_this_thread(command);
        command.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Failure::new(ErrorKind::NotInstalled, ""),
            _ => Failure::new(ErrorKind::Other, format!("cannot start restic: {error}")),
        })
    }
}

/// Has the kernel kill the process when this thread exits, and first if memory runs out. It would
/// otherwise inherit the daemon's protection from that.
#[expect(unsafe_code, reason = "only the child can set its parent-death signal")]
fn end_with_this_thread(command: &mut Command) {
    let parent = rustix::process::getpid();
    let prepare = move || -> io::Result<()> {
        rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
        if rustix::process::getppid() != Some(parent) {
            return Err(rustix::io::Errno::SRCH.into());
        }
        let flags = OFlags::WRONLY | OFlags::CLOEXEC;
        if let Ok(score) = rustix::fs::open(c"/proc/self/oom_score_adj", flags, Mode::empty()) {
            let _ = rustix::io::write(&score, b"1000");
        }
        Ok(())
    };
    // SAFETY: the closure only makes system calls. It neither allocates nor takes a lock.
    unsafe { command.pre_exec(prepare) };
}

/// Reads restic's standard error to its end. Fails if restic retries something in vain.
async fn read_messages(
    stderr: &mut BufReader<ChildStderr>,
    messages: &mut Messages,
    workload: Workload,
) -> Result<(), Failure> {
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut *stderr).take(LINE_BYTES_MAX);
        if limited.read_until(b'\n', &mut line).await? == 0 {
            return Ok(());
        }
        let line = String::from_utf8_lossy(&line);
        // Until restic has read the repository's configuration, no transfer has begun.
        let is_opening = line.contains("(<config/");
        let stage = if is_opening {
            Workload::Quick
        } else {
            workload
        };
        if let Some(retry) = messages.add(&line)
            && (retry.is_futile() || retry.delay >= stage.longest_retry())
        {
            return Err(retry.failure);
        }
    }
}

/// Returns when the process has missed its deadline or has stalled.
async fn watch_progress(
    pid: u32,
    workload: Workload,
    written: Option<&watch::Sender<u64>>,
) -> Failure {
    let deadline = match workload {
        Workload::Quick => QUICK_DEADLINE,
        Workload::Foreground | Workload::Background => TRANSFER_DEADLINE,
    };
    let started_at = Instant::now();
    let mut progressed_at = started_at;
    let mut transferred = 0;
    let mut samples = interval(SAMPLE_INTERVAL);
    while started_at.elapsed() < deadline {
        samples.tick().await;
        let Some(counters) = IoCounters::of(pid) else {
            continue;
        };
        if let Some(written) = written {
            written.send_replace(counters.written);
        }
        if counters.read + counters.written >= transferred + STALL_BYTES {
            transferred = counters.read + counters.written;
            progressed_at = Instant::now();
        } else if progressed_at.elapsed() >= STALL_TIMEOUT {
            let detail = format!("no progress for {} s", STALL_TIMEOUT.as_secs());
            return Failure::new(ErrorKind::Unreachable, detail);
        }
    }
    let detail = format!("no result within {} s", deadline.as_secs());
    Failure::new(ErrorKind::Unreachable, detail)
}

/// The bytes that a process has read and written, on files, pipes and sockets. Unlike restic's own
/// reports, they exist for every command of every version.
struct IoCounters {
    read: u64,
    written: u64,
}

impl IoCounters {
    fn of(pid: u32) -> Option<Self> {
        let text = std::fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
        let field = |name: &str| -> Option<u64> {
            let value = text.lines().find_map(|line| line.strip_prefix(name))?;
            value.parse().ok()
        };
        Some(Self {
            read: field("rchar: ")?,
            written: field("wchar: ")?,
        })
    }
}

/// Lets restic remove its lock, and then kills it together with its ssh.
async fn interrupt(child: &mut Child) {
    let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) else {
        return;
    };
    let _ = rustix::process::kill_process(pid, Signal::INT);
    if timeout(INTERRUPT_GRACE, child.wait()).await.is_err() {
        let _ = rustix::process::kill_process_group(pid, Signal::KILL);
        // A process on a hung file system cannot be killed.
        let _ = timeout(INTERRUPT_GRACE, child.wait()).await;
    }
}

fn exit_failure(status: ExitStatus, messages: &Messages) -> Option<Failure> {
    if status.success() {
        return None;
    }
    let mut failure = messages.failure();
    if status.code() == Some(EXIT_INCOMPLETE) {
        failure.kind = ErrorKind::Incomplete;
    } else if status.code().is_none() || messages.is_empty() {
        failure = Failure::new(ErrorKind::Other, format!("restic ended with {status}"));
    }
    Some(failure)
}
