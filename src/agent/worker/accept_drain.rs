//! Lets an application drain its accept queue before it receives the stop signal.
//!
//! After a task is removed from the last load balancer, its accept queue may still hold connections
//! that the kernel has established and a busy application has not accepted. A graceful server
//! closes its listening socket on the stop signal, which would reset them.

use std::time::Duration;

use swarmr_runtime::Runtime;
use tokio::time::{Instant, sleep};

/// Maximum time to wait for the accept queue to empty before the container is stopped anyway.
const WITHIN: Duration = Duration::from_secs(2);
/// Poll interval.
const PAUSE: Duration = Duration::from_millis(20);
/// Consecutive polls that must find the queue empty, so that connections in flight can arrive.
const ENOUGH: u32 = 5;

/// Waits until the accept queues of process `pid` are empty or cannot be read, or the time is up.
pub(crate) async fn let_accept(runtime: &dyn Runtime, pid: i64) {
    let queue = || async move { Some(runtime.listened_ports(pid, &[]).await?.unaccepted) };
    emptied(queue, WITHIN).await;
}

/// Returns `true` once the queue stays empty, and `false` if it cannot be read or on timeout.
async fn emptied<Look: Future<Output = Option<usize>>>(
    mut queue: impl FnMut() -> Look,
    within: Duration,
) -> bool {
    let until = Instant::now() + within;
    let mut empty = 0;
    while Instant::now() < until {
        empty = match queue().await {
            None => return false,
            Some(0) => empty + 1,
            Some(_) => 0,
        };
        if empty == ENOUGH {
            return true;
        }
        sleep(PAUSE).await;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn looks(queue: &[Option<usize>], within: Duration) -> (bool, usize) {
        let mut looks = 0;
        let look = || {
            let seen = queue.get(looks).or(queue.last()).copied().flatten();
            looks += 1;
            std::future::ready(seen)
        };
        (emptied(look, within).await, looks)
    }

    #[tokio::test]
    async fn empty_queue_is_checked_again() {
        let long = Duration::from_secs(60);
        assert_eq!(looks(&[Some(0)], long).await, (true, 5));
        let empties = [Some(0), Some(3), Some(1), Some(0)];
        assert_eq!(looks(&empties, long).await, (true, 8));
    }

    #[tokio::test]
    async fn idle_or_invisible_listeners_are_not_waited_for() {
        assert!(!looks(&[Some(1)], PAUSE).await.0);
        assert_eq!(looks(&[None], WITHIN).await, (false, 1));
    }
}
