//! The daemon's async runtimes. The node's runtime carries Raft, gossip and sessions.
//! The API has its own, so that no request can delay a heartbeat, and so has the data path. The
//! proxy process has one too.

use std::io;
use std::num::NonZero;
use std::sync::LazyLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Handle, Runtime};

/// Nice value of the node's threads: above ordinary work, below real time.
const NICE: i32 = -5;
/// Maximum number of the API's threads for blocking work, such as backups and long computations.
const API_BLOCKING_THREADS: usize = 32;
/// Number of polls after which a busy API thread looks for I/O. That also ends a burst of
/// proposals, and a write takes two polls. Tokio's default of 61 would make Raft's batches small,
/// and with a much larger value the thread would have no requests left while one is committed.
const API_EVENT_INTERVAL: u32 = 160;

pub(crate) fn node() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(worker_threads())
        .enable_all()
        .on_thread_start(raise_priority)
        .build()
}

/// Builds the API's runtime. Its threads inherit the calling thread's priority.
pub(crate) fn api() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_name("api")
        .worker_threads(worker_threads())
        .max_blocking_threads(API_BLOCKING_THREADS)
        .event_interval(API_EVENT_INTERVAL)
        .enable_all()
        .build()
}

/// Returns the runtime that configures the kernel's networking. A netlink request blocks its thread
/// while the kernel's routing lock is held, which takes long when containers are removed.
pub(crate) fn netlink() -> Result<&'static Handle, &'static io::Error> {
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        Builder::new_multi_thread()
            .thread_name("netlink")
            .worker_threads(1)
            .enable_all()
            .on_thread_start(raise_priority)
            .build()
    });
    RUNTIME.as_ref().map(Runtime::handle)
}

pub(crate) fn proxy() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .thread_name("proxy")
        .worker_threads(worker_threads())
        .enable_all()
        .build()
}

/// Returns the number of a runtime's threads: half of the cores, which leaves the rest to
/// containers. Fewer threads also save CPU time on an idle manager, which spends most of it on
/// threads waking each other for every heartbeat.
fn worker_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    (cores / 2).clamp(1, 8)
}

/// Raises the calling thread's priority. Each of the node's threads handles heartbeats, and busy
/// containers must not delay them enough to trigger an election.
fn raise_priority() {
    // On Linux the priority is per thread, and `None` selects the calling thread.
    if let Err(error) = rustix::process::setpriority_process(None, NICE) {
        tracing::debug!(%error, "cannot raise the thread priority");
    }
}

/// Raises the limit of open files to its maximum. The usual default of 1,024 is below the API's
/// connection limits, so clients could otherwise use up the descriptors that the Raft log needs.
pub(crate) fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Has the kernel kill this process, and those that it starts, only after all containers when memory
/// runs out.
pub(crate) fn protect_from_oom_killer() {
    if let Err(error) = std::fs::write("/proc/self/oom_score_adj", "-999") {
        tracing::warn!(%error, "cannot lower oom_score_adj, so no task gets a negative one either");
    }
}
