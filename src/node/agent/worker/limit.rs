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
pub(crate) struct ConcurrencyLimit {
    permits: Semaphore,
    permit_timeout: Duration,
}

impl ConcurrencyLimit {
    pub(crate) fn new(permits: usize) -> Self {
        Self {
            permits: Semaphore::new(permits),
            permit_timeout: PERMIT_TIMEOUT,
        }
    }

    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        // The semaphore is never closed. If it were, the work would run without a limit.
        let permit = self.permits.acquire().await;
        tokio::pin!(work);
        if let Ok(done) = tokio::time::timeout(self.permit_timeout, &mut work).await {
            return done;
        }
        drop(permit);
        work.await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn hung_call_releases_its_permit() {
        let limit = Arc::new(ConcurrencyLimit {
            permits: Semaphore::new(1),
            permit_timeout: Duration::from_millis(1),
        });
        let hanging = tokio::spawn({
            let limit = limit.clone();
            async move { limit.run(std::future::pending::<()>()).await }
        });
        assert_eq!(limit.run(async { 7 }).await, 7);
        hanging.abort();
    }
}
