//! Waiting with a limit, so that a test fails instead of hanging.

use std::panic::Location;
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(3);

/// How long a test waits. Each method panics when the limit is exceeded.
#[derive(Debug, Clone, Copy)]
pub struct WaitLimit(pub Duration);

impl WaitLimit {
    /// Waits for a future.
    pub async fn within<T>(self, what: &str, future: impl Future<Output = T>) -> T {
        let result = tokio::time::timeout(self.0, future).await;
        result.unwrap_or_else(|_| panic!("not within {:?}: {what}", self.0))
    }

    /// Polls until `poll` returns a value. The limit is in real time, even if Tokio's is paused.
    pub async fn eventually<T>(self, what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
        let start = Instant::now();
        loop {
            if let Some(found) = poll().await {
                return found;
            }
            self.check(start, what);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Polls until a condition holds.
    pub async fn until(self, what: &str, mut holds: impl FnMut() -> bool) {
        let start = Instant::now();
        while !holds() {
            self.check(start, what);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Polls until `poll` returns a value. A failure names the caller.
    #[track_caller]
    pub fn poll<T>(self, mut poll: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        let what = format!("the condition at {}", Location::caller());
        async move {
            let mut found = None;
            let is_found = || {
                found = poll();
                found.is_some()
            };
            self.until(&what, is_found).await;
            found.expect("the wait has ended")
        }
    }

    /// Like [`Self::until`], without a runtime.
    pub fn block_until(self, what: &str, mut holds: impl FnMut() -> bool) {
        let start = Instant::now();
        while !holds() {
            self.check(start, what);
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn check(self, start: Instant, what: &str) {
        assert!(start.elapsed() < self.0, "not within {:?}: {what}", self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn polling_returns_the_first_value() {
        let mut values = [None, None, Some(3), Some(4)].into_iter();
        assert_eq!(WaitLimit(Duration::MAX).poll(|| values.next()?).await, 3);
    }

    #[tokio::test]
    #[should_panic(expected = "not within 0ns: it rains")]
    async fn exceeded_limit_names_the_condition() {
        WaitLimit(Duration::ZERO).until("it rains", || false).await;
    }
}
