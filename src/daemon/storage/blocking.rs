//! Disk flushes in synchronous code that async tasks call.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `flush` while another thread takes over this thread's tasks. The runtime may have only one
/// thread, and a slow disk would otherwise stop Raft's messages, gossip and sessions.
pub(super) fn without_stalling_tasks<T>(flush: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(flush),
        _ => flush(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_flush() {
        let flushing = tokio::spawn(async {
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            without_stalling_tasks(|| receiver.recv_timeout(Duration::from_secs(60)))
        });
        assert_eq!(flushing.await.unwrap(), Ok(()));
    }
}
