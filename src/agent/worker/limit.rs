//! Limits the number of concurrent calls of one kind: creating and starting containers, or probes.
//!
//! If more than a few run at once, they slow each other down. A very slow call releases its permit,
//! so that hung containers never block the others.

use std::future::Future;
use std::time::Duration;

use tokio::sync::Semaphore;

/// A call releases its permit after this long.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Limit {
    places: Semaphore,
    patience: Duration,
}

impl Limit {
    pub(crate) fn new(places: usize) -> Self {
        Self {
            places: Semaphore::new(places),
            patience: PERMIT_TIMEOUT,
        }
    }

    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        // The semaphore is never closed. If it were, the work would run without a limit.
        let place = self.places.acquire().await;
        tokio::pin!(work);
        if let Ok(done) = tokio::time::timeout(self.patience, &mut work).await {
            return done;
        }
        drop(place);
        work.await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn work_that_hangs_gives_its_place_away() {
        let limit = Arc::new(Limit {
            places: Semaphore::new(1),
            patience: Duration::from_millis(1),
        });
        let hanging = tokio::spawn({
            let limit = limit.clone();
            async move { limit.run(std::future::pending::<()>()).await }
        });
        assert_eq!(limit.run(async { 7 }).await, 7);
        hanging.abort();
    }
}
