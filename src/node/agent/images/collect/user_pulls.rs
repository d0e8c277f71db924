//! Exempts an image from collection when a user pulls it too. Pulling an image that is up to date
//! changes nothing in the engine, so only its events show that.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use swarmr_runtime::RuntimeError;
use swarmr_spec::image;
use tokio::time::sleep;

use super::ImageCollector;

const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// The references that the agent is obtaining. An event does not name the client that caused it.
#[derive(Debug, Default)]
pub(super) struct OwnPulls(Mutex<Vec<Weak<str>>>);

impl OwnPulls {
    /// Lists `reference` until the result is dropped.
    pub(super) fn begin(&self, reference: &str) -> Arc<str> {
        let guard: Arc<str> = key(reference).into();
        let mut pulls = self.0.lock();
        pulls.retain(|pull| pull.strong_count() > 0);
        pulls.push(Arc::downgrade(&guard));
        guard
    }

    fn contains(&self, reference: &str) -> bool {
        let key = key(reference);
        let pulls = self.0.lock();
        pulls
            .iter()
            .filter_map(Weak::upgrade)
            .any(|pull| *pull == *key)
    }
}

/// Returns what all spellings of a reference have in common.
fn key(reference: &str) -> String {
    match image::digest(reference) {
        Some(digest) => digest.to_string(),
        None => image::familiar(reference),
    }
}

impl ImageCollector {
    pub(super) async fn spare_user_pulls(&self) {
        loop {
            if let Err(error) = self.follow_pulls().await {
                tracing::debug!(%error, "cannot follow the engine's pulls");
            }
            sleep(RECONNECT_DELAY).await;
        }
    }

    async fn follow_pulls(&self) -> Result<(), RuntimeError> {
        let mut pulls = self.logs.runtime().watch_pulls().await?;
        while let Some(pull) = pulls.next().await {
            if !self.own_pulls.contains(&pull.reference)
                && let Some(id) = self.local_id(&pull.reference).await?
            {
                // The event of the agent's own pull may arrive after it has recorded the use.
                self.images
                    .records
                    .untrack_unless_used_since(id, pull.at)
                    .await;
            }
        }
        Ok(())
    }
}
