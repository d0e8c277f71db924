//! Runs a loop that may compute for a long time on a thread of its own, so that it cannot delay the
//! runtime's other tasks, which carry heartbeats.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

/// Runs `work` to completion. Dropping the returned future cancels `work` at its next await, and a
/// panic is passed on. On a single-threaded runtime it is simply awaited, because a blocking thread
/// would keep a test's paused clock from advancing.
pub async fn run(work: impl Future<Output = ()> + Send + 'static) {
    let runtime = Handle::current();
    if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
        return work.await;
    }
    let (_keep_running, cancelled) = oneshot::channel::<()>();
    let thread = tokio::task::spawn_blocking(move || {
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = cancelled => {}
                () = work => {}
            }
        });
    });
    if let Err(error) = thread.await
        && let Ok(panic) = error.try_into_panic()
    {
        std::panic::resume_unwind(panic);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn blocking_work_does_not_stall_a_single_worker_runtime() {
        let (unblock, blocked) = mpsc::channel();
        let (started, has_started) = oneshot::channel();
        let work = tokio::spawn(run(async move {
            started.send(()).unwrap();
            blocked.recv_timeout(Duration::from_secs(60)).unwrap();
        }));
        has_started.await.unwrap();
        tokio::spawn(async move { unblock.send(()).unwrap() });
        work.await.unwrap();
    }
}
