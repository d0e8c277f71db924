//! A member's threads. The log and the state machine each have their own, at a raised priority, so
//! that they block neither consensus nor each other.
//!
//! In a simulation, this module runs the same code as tasks on a single thread instead.

use std::io;
use std::thread::{self, JoinHandle};

#[cfg(test)]
use crate::sim::steps;
use crate::tasks;

/// Nice value of the consensus, log and machine threads: above ordinary work, below real time.
const NICE: i32 = -10;

/// Nice value of the helper threads that encode snapshots and do file I/O.
const DEFAULT_NICE: i32 = 0;

/// A background worker that runs until it has no more work.
#[derive(Debug)]
pub(crate) enum Worker {
    Thread(JoinHandle<()>),
    #[cfg(test)]
    Steps,
}

impl Worker {
    /// Starts `work` on a named thread, where it may block.
    pub(crate) fn start<F>(
        name: &'static str,
        work: impl FnOnce() -> F + Send + 'static,
    ) -> io::Result<Self>
    where
        F: Future<Output = ()> + 'static,
    {
        #[cfg(test)]
        if steps::is_simulating() {
            steps::spawn_in(steps::current(), name, work());
            return Ok(Self::Steps);
        }
        let thread = spawn(name, move || {
            // The worker needs its own timers, because the consensus runtime may shut down first.
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build();
            match runtime {
                Ok(runtime) => runtime.block_on(work()),
                Err(error) => {
                    tracing::error!(%error, thread = name, "cannot create the thread's async runtime")
                }
            }
        })?;
        Ok(Self::Thread(thread))
    }

    /// Waits for the worker to exit. Returns an error if it panicked.
    pub(crate) fn join(self) -> thread::Result<()> {
        match self {
            Self::Thread(thread) => thread.join(),
            #[cfg(test)]
            Self::Steps => Ok(()),
        }
    }
}

/// Starts a named thread at a raised priority, or at the inherited one if that is not permitted.
pub(crate) fn spawn(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let thread = thread::Builder::new().name(name.to_owned());
    thread.spawn(move || {
        set_nice(NICE);
        work();
    })
}

/// Resets the priority of a thread that encodes snapshots or does file I/O. It inherits the raised
/// priority of its parent, and would otherwise compete with heartbeats for the CPU.
pub(crate) fn reset_priority() {
    set_nice(DEFAULT_NICE);
}

fn set_nice(nice: i32) {
    // On Linux, priorities are per thread, and `None` means the calling thread.
    if let Err(error) = rustix::process::setpriority_process(None, nice) {
        tracing::debug!(%error, nice, "cannot set the thread priority");
    }
}

/// Runs blocking disk I/O on a helper thread. Returns an error if it panicked or was cancelled.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    #[cfg(test)]
    if steps::is_simulating() {
        return steps::blocking(work).await;
    }
    let outcome = tasks::helpers().spawn_blocking(work);
    outcome.await.map_err(io::Error::other)
}
