//! A bounded queue whose receiver is woken once per burst of items instead of for the first one.
//!
//! Consensus has a higher priority than the threads that propose. If each proposal woke
//! it, it would preempt them and start a batch of one, while more requests wait in their sockets.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use tokio::sync::{mpsc, watch};

#[derive(Debug)]
pub(crate) struct Sender<T> {
    items: mpsc::Sender<T>,
    end_of_burst: Waker,
}

#[derive(Debug)]
pub(crate) struct Receiver<T> {
    items: mpsc::Receiver<T>,
    bursts: watch::Receiver<()>,
    /// Whether the last call left items in the queue because of its limit.
    has_more: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SendError {
    Closed,
    Full,
}

/// Wakes the receiver.
struct EndOfBurst(watch::Sender<()>);

impl Wake for EndOfBurst {
    fn wake(self: Arc<Self>) {
        self.0.send_replace(());
    }
}

/// Wakes `waker` when a task that yielded now would be woken: after the other ready tasks of this
/// thread have run. Unlike yielding, this does not poll the calling task again, which is costly for
/// an HTTP request's deeply nested future.
pub fn wake_after_burst(waker: &Waker) {
    let yielding = pin!(tokio::task::yield_now());
    if yielding.poll(&mut Context::from_waker(waker)).is_ready() {
        waker.wake_by_ref();
    }
}

pub(crate) fn channel<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let (items, queued) = mpsc::channel(capacity);
    let (bursts, ended) = watch::channel(());
    let receiver = Receiver {
        items: queued,
        bursts: ended,
        has_more: false,
    };
    let sender = Sender {
        items,
        end_of_burst: Arc::new(EndOfBurst(bursts)).into(),
    };
    (sender, receiver)
}

impl<T> Sender<T> {
    /// Queues `item`, and wakes the receiver once the other ready tasks of this thread have run. If
    /// the queue is full, waits for at most `timeout()`.
    pub(crate) async fn send(
        &self,
        item: T,
        timeout: impl FnOnce() -> Duration,
    ) -> Result<(), SendError> {
        match self.items.try_send(item) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Closed(_)) => return Err(SendError::Closed),
            Err(mpsc::error::TrySendError::Full(item)) => {
                let sent = tokio::time::timeout(timeout(), self.items.send(item)).await;
                sent.map_err(|_| SendError::Full)?
                    .map_err(|_| SendError::Closed)?;
            }
        }
        wake_after_burst(&self.end_of_burst);
        Ok(())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self {
            items: self.items.clone(),
            end_of_burst: self.end_of_burst.clone(),
        }
    }
}

impl<T> Receiver<T> {
    /// Waits for the end of a burst and returns up to `limit` items, at least one. Returns `None`
    /// once all senders are dropped.
    pub(crate) async fn receive(&mut self, limit: usize) -> Option<Vec<T>> {
        loop {
            if !self.has_more {
                self.bursts.changed().await.ok()?;
            }
            let queued = std::iter::from_fn(|| self.items.try_recv().ok());
            let items: Vec<T> = queued.take(limit).collect();
            self.has_more = items.len() == limit;
            if !items.is_empty() {
                return Some(items);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    fn no_wait() -> Duration {
        Duration::ZERO
    }

    #[tokio::test]
    async fn burst_is_delivered_at_once_when_it_ends() {
        let (sender, mut receiver) = channel(8);
        let mut received = pin!(receiver.receive(8));
        for item in 1..=3 {
            sender.send(item, no_wait).await.unwrap();
            assert!(poll!(&mut received).is_pending());
        }
        assert_eq!(received.await, Some(vec![1, 2, 3]));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_item_of_a_task_that_has_ended_is_delivered() {
        let (sender, mut receiver) = channel(8);
        let other = sender.clone();
        tokio::spawn(async move { other.send(1, no_wait).await });
        assert_eq!(receiver.receive(8).await, Some(vec![1]));
        // This thread is not one of the runtime's workers.
        sender.send(2, no_wait).await.unwrap();
        assert_eq!(receiver.receive(8).await, Some(vec![2]));
    }

    #[tokio::test]
    async fn items_beyond_the_limit_need_no_further_burst() {
        let (sender, mut receiver) = channel(8);
        for item in 1..=3 {
            sender.send(item, no_wait).await.unwrap();
        }
        assert_eq!(receiver.receive(2).await, Some(vec![1, 2]));
        assert_eq!(receiver.receive(2).await, Some(vec![3]));
        drop(sender);
        assert_eq!(receiver.receive(2).await, None);
    }

    #[tokio::test]
    async fn a_full_or_closed_queue_refuses_items() {
        let (sender, receiver) = channel(1);
        sender.send(1, no_wait).await.unwrap();
        assert_eq!(sender.send(2, no_wait).await, Err(SendError::Full));
        drop(receiver);
        assert_eq!(sender.send(3, no_wait).await, Err(SendError::Closed));
    }
}
