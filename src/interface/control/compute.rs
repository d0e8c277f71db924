//! Runs long computations, such as a scan of all tasks, without delaying other requests.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::block_in_place;

/// Bounds the threads that compete with heartbeats for the CPU, and the memory that they use.
static SLOTS: Semaphore = Semaphore::const_new(4);
/// Dry runs can take seconds each, so they have their own slots and do not delay the others.
static DRY_RUN_SLOTS: Semaphore = Semaphore::const_new(2);

/// Waits for a free slot, and then runs `work` as [`in_place`] does.
pub async fn run<T>(work: impl FnOnce() -> T) -> T {
    // The semaphore is never closed.
    let _slot = SLOTS.acquire().await;
    in_place(work)
}

/// Like [`run`], for a dry run.
pub async fn dry_run<T>(work: impl FnOnce() -> T) -> T {
    let _slot = DRY_RUN_SLOTS.acquire().await;
    in_place(work)
}

/// Runs `work` on this thread while another thread takes over the runtime's other tasks. Unlike
/// with `spawn_blocking`, `work` may borrow.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => block_in_place(work),
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_computation() {
        let (began, begin) = tokio::sync::oneshot::channel();
        let (release, released) = mpsc::channel();
        let long = tokio::spawn(super::run(move || {
            began.send(()).unwrap();
            released.recv_timeout(Duration::from_secs(60))
        }));
        begin.await.unwrap();
        tokio::spawn(async move { release.send(()) });
        assert_eq!(long.await.unwrap(), Ok(()));
    }
}
