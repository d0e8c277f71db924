//! Lets an application drain its accept queue before it receives the stop signal.
//!
//! After a task is removed from the last load balancer, its accept queue may still hold connections
//! that the kernel has established and a busy application has not accepted. A graceful server
//! closes its listening socket on the stop signal, which would reset them.

use std::time::Duration;

use swarmr_runtime::Runtime;
use tokio::time::{Instant, sleep};

/// Maximum time to wait for the accept queue to empty before the container is stopped anyway.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Poll interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Consecutive polls that must find the queue empty, so that connections in flight can arrive.
const EMPTY_POLLS_REQUIRED: u32 = 5;

/// Waits until the accept queues of process `pid` are empty or cannot be read, or the time is up.
pub(crate) async fn drain_accept_queue(runtime: &dyn Runtime, pid: i64) {
    let queue = || async move { Some(runtime.listened_ports(pid, &[]).await?.unaccepted) };
    wait_until_empty(queue, DRAIN_TIMEOUT).await;
}

/// Returns `true` once the queue stays empty, and `false` if it cannot be read or on timeout.
async fn wait_until_empty<QueueLength: Future<Output = Option<usize>>>(
    mut queue: impl FnMut() -> QueueLength,
    timeout: Duration,
) -> bool {
    let until = Instant::now() + timeout;
    let mut empty = 0;
    while Instant::now() < until {
        empty = match queue().await {
            None => return false,
            Some(0) => empty + 1,
            Some(_) => 0,
        };
        if empty == EMPTY_POLLS_REQUIRED {
            return true;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn polls(queue: &[Option<usize>], timeout: Duration) -> (bool, usize) {
        let mut polls = 0;
        let poll = || {
            let seen = queue.get(polls).or(queue.last()).copied().flatten();
            polls += 1;
            std::future::ready(seen)
        };
        (wait_until_empty(poll, timeout).await, polls)
    }

    #[tokio::test]
    async fn empty_queue_is_checked_again() {
        let long = Duration::from_secs(60);
        assert_eq!(polls(&[Some(0)], long).await, (true, 5));
        let empties = [Some(0), Some(3), Some(1), Some(0)];
        assert_eq!(polls(&empties, long).await, (true, 8));
    }

    #[tokio::test]
    async fn idle_or_invisible_listeners_are_not_waited_for() {
        assert!(!polls(&[Some(1)], POLL_INTERVAL).await.0);
        assert_eq!(polls(&[None], DRAIN_TIMEOUT).await, (false, 1));
    }
}
