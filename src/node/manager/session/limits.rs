//! Limits on the work that agent sessions can cause on the leader.

use std::time::Duration;

use bytes::Bytes;
use swarmr_io::rate_limit::NodeRateLimits;
use swarmr_spec::NodeId;
use tokio::sync::{Semaphore, SemaphorePermit};

/// An agent may send 200 messages and 4 MiB per second, and five seconds' worth at once. Agents
/// batch their messages, and one that sent more would delay the others.
const MESSAGE_COST: Duration = Duration::from_millis(5);
const BYTES_PER_SECOND: f64 = (4 << 20) as f64;
const BURST: Duration = Duration::from_secs(5);

/// Larger frames are decoded on another thread than those that serve Raft and gossip.
const INLINE_BYTES_MAX: usize = 32 << 10;
/// Maximum number of threads that encode or decode for sessions at once.
const THREADS: usize = 2;

/// The limits that all sessions of a term share.
#[derive(Debug)]
pub(crate) struct SessionLimits {
    rates: NodeRateLimits,
    threads: Semaphore,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            rates: NodeRateLimits::new(BURST),
            threads: Semaphore::new(THREADS),
        }
    }
}

impl SessionLimits {
    /// Decodes a frame from `node`, once that node is within its rate limit.
    pub(super) async fn decode<T: Send + 'static>(
        &self,
        node: NodeId,
        frame: Bytes,
        decode: fn(&[u8]) -> Option<T>,
    ) -> Option<T> {
        let transfer = Duration::from_secs_f64(frame.len() as f64 / BYTES_PER_SECOND);
        self.rates.throttle(node, MESSAGE_COST.max(transfer)).await;
        if frame.len() <= INLINE_BYTES_MAX {
            decode(&frame)
        } else {
            self.thread().await.run(move || decode(&frame)).await?
        }
    }

    /// Waits until a thread is free.
    pub(super) async fn thread(&self) -> ThreadPermit<'_> {
        // The semaphore is never closed.
        let _permit = self.threads.acquire().await.ok();
        ThreadPermit { _permit }
    }
}

/// The right to use one of the sessions' threads.
pub(super) struct ThreadPermit<'a> {
    _permit: Option<SemaphorePermit<'a>>,
}

impl ThreadPermit<'_> {
    /// Runs `work` on a blocking thread. Returns `None` if it panics.
    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        tokio::task::spawn_blocking(work).await.ok()
    }
}
