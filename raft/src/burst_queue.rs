//! A bounded queue whose receiver is woken once per burst of items instead of for the first one.
//!
//! Consensus has a higher priority than the threads that propose. If each proposal woke
//! it, it would preempt them and start a batch of one, while more requests wait in their sockets.

use std::time::Duration;

use tokio::sync::{mpsc, watch};

#[derive(Debug)]
pub(crate) struct Sender<T> {
    items: mpsc::Sender<T>,
    bursts: watch::Sender<()>,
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

/// Wakes the receiver when it is dropped, so that a cancelled sender does not strand its item.
struct EndOfBurst<'a, T>(&'a Sender<T>);

pub(crate) fn channel<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let (items, queued) = mpsc::channel(capacity);
    let (bursts, ended) = watch::channel(());
    let receiver = Receiver {
        items: queued,
        bursts: ended,
        has_more: false,
    };
    (Sender { items, bursts }, receiver)
}

impl<T> Sender<T> {
    /// Queues `item`, and wakes the receiver once the other ready tasks of this thread have run. If
    /// the queue is full, waits for at most `timeout()`.
    pub(crate) async fn send(
        &self,
        item: T,
        timeout: impl FnOnce() -> Duration,
    ) -> Result<(), SendError> {
        let _end = EndOfBurst(self);
        match self.items.try_send(item) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Closed(_)) => return Err(SendError::Closed),
            Err(mpsc::error::TrySendError::Full(item)) => {
                let sent = tokio::time::timeout(timeout(), self.items.send(item)).await;
                sent.map_err(|_| SendError::Full)?
                    .map_err(|_| SendError::Closed)?;
            }
        }
        tokio::task::yield_now().await;
        Ok(())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self {
            items: self.items.clone(),
            bursts: self.bursts.clone(),
        }
    }
}

impl<T> Drop for EndOfBurst<'_, T> {
    fn drop(&mut self) {
        let Sender { items, bursts } = self.0;
        // An empty queue means that the receiver has the item already.
        if items.capacity() < items.max_capacity() {
            bursts.send_replace(());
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
    use std::pin::pin;

    use futures::poll;

    use super::*;

    fn no_wait() -> Duration {
        Duration::ZERO
    }

    #[tokio::test]
    async fn burst_is_delivered_at_once_when_it_ends() {
        let (sender, mut receiver) = channel(8);
        let mut received = pin!(receiver.receive(8));
        let mut sends = [1, 2, 3].map(|item| Box::pin(sender.send(item, no_wait)));
        for send in &mut sends {
            assert!(poll!(send).is_pending());
            assert!(poll!(&mut received).is_pending());
        }
        sends[0].as_mut().await.unwrap();
        assert_eq!(received.await, Some(vec![1, 2, 3]));
    }

    #[tokio::test]
    async fn the_item_of_a_cancelled_sender_is_delivered() {
        let (sender, mut receiver) = channel(8);
        let mut send = Box::pin(sender.send(1, no_wait));
        assert!(poll!(&mut send).is_pending());
        drop(send);
        assert_eq!(receiver.receive(8).await, Some(vec![1]));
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
