//! Publishes values to a watch channel, and limits how often its receivers are woken.
//!
//! A dozen loops on three threads follow the replicated state. Waking them all for every write
//! costs about as much as the write itself. A receiver that looks always sees the latest value.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};

/// Interval between notifications while values keep coming.
const INTERVAL: Duration = Duration::from_millis(20);
/// Number of notifications that may be sent ahead of that rate, so that a chain of writes that
/// react to each other, such as the start of a task, is not delayed.
const BURST: u32 = 32;

#[derive(Debug)]
pub(crate) struct Publisher<T> {
    values: watch::Sender<T>,
    limit: Option<RateLimit>,
}

#[derive(Debug)]
struct RateLimit {
    /// When a full burst is available again.
    refilled_at: Instant,
    /// Set while a deferred notification has not been sent.
    is_pending: Arc<AtomicBool>,
    deferred: mpsc::Sender<()>,
}

impl<T> Publisher<T> {
    /// Creates a publisher that notifies its receivers of every value.
    pub(crate) fn new(initial: T) -> (Self, watch::Receiver<T>) {
        let (values, receiver) = watch::channel(initial);
        let limit = None;
        (Self { values, limit }, receiver)
    }

    /// Limits the rate of notifications. The returned future sends the deferred ones, and completes
    /// when the publisher is dropped.
    pub(crate) fn limit_rate(&mut self, now: Instant) -> impl Future<Output = ()> + use<T> {
        let (deferred, mut requests) = mpsc::channel(1);
        let is_pending = Arc::new(AtomicBool::new(false));
        self.limit = Some(RateLimit {
            refilled_at: now,
            is_pending: is_pending.clone(),
            deferred,
        });
        let values = self.values.clone();
        async move {
            while requests.recv().await.is_some() {
                tokio::time::sleep(INTERVAL).await;
                // In this order, a value that finds the flag set precedes the notification.
                is_pending.store(false, Ordering::SeqCst);
                values.send_modify(|_| {});
            }
        }
    }

    pub(crate) fn publish(&mut self, mut value: T, now: Instant) {
        // The previous value is dropped outside of the channel's lock.
        self.values.send_if_modified(|current| {
            std::mem::swap(current, &mut value);
            false
        });
        if !self.limit.as_mut().is_some_and(|limit| limit.defer(now)) {
            self.values.send_modify(|_| {});
        }
    }
}

impl RateLimit {
    /// Returns whether the notification will be sent later.
    fn defer(&mut self, now: Instant) -> bool {
        if self.is_pending.load(Ordering::SeqCst) {
            return true;
        }
        self.refilled_at = self.refilled_at.max(now) + INTERVAL;
        if self.refilled_at <= now + INTERVAL * BURST {
            return false;
        }
        self.is_pending.store(true, Ordering::SeqCst);
        self.deferred.try_send(()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Publishes a value, and returns whether the receiver was notified at once.
    fn notifies(
        publisher: &mut Publisher<u32>,
        receiver: &mut watch::Receiver<u32>,
        value: u32,
        now: Instant,
    ) -> bool {
        publisher.publish(value, now);
        let was_notified = receiver.has_changed().unwrap();
        assert_eq!(*receiver.borrow_and_update(), value);
        was_notified
    }

    #[tokio::test(start_paused = true)]
    async fn values_beyond_a_burst_are_visible_at_once_and_share_one_notification() {
        let (mut publisher, mut receiver) = Publisher::new(0);
        let start = Instant::now();
        let notifier = tokio::spawn(publisher.limit_rate(start));
        // The second round shows that a pause restores the whole burst.
        for now in [start, start + INTERVAL * (BURST + 1)] {
            for value in 0..100 {
                let was_notified = notifies(&mut publisher, &mut receiver, value, now);
                assert_eq!(was_notified, value < BURST, "{value}");
            }
            receiver.changed().await.unwrap();
            let another = tokio::time::timeout(INTERVAL * 10, receiver.changed());
            assert!(another.await.is_err());
        }
        drop(publisher);
        notifier.await.unwrap();
        assert!(receiver.changed().await.is_err());
    }

    #[test]
    fn values_within_the_rate_are_never_deferred() {
        let (mut publisher, mut receiver) = Publisher::new(0);
        let start = Instant::now();
        let _notifier = publisher.limit_rate(start);
        for value in 0..1_000 {
            let now = start + INTERVAL * value;
            assert!(notifies(&mut publisher, &mut receiver, value, now));
        }
    }
}
