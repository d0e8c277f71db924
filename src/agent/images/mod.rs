//! Images without a registry: what one node's engine has, every node can run.
//!
//! A task whose image is missing here is given to [`Images::obtain`]: other nodes are asked who has
//! it, `choose` (pure) says from whom it comes, `fetch` gets its layers piece by piece and has the
//! engine load them. `serve` answers the same questions of others: `export` takes apart what the engine
//! hands out, by `archive` and `tar` (pure), and the `shelf` keeps the layers for a while, so that those
//! who have got one serve the next.
//!
//! Any node of the cluster may ask for any image: a worker cannot know what others are to run.

mod archive;
mod arrival;
mod choose;
mod draft;
pub(super) mod engine;
mod export;
mod fetch;
pub(super) mod fuzzing;
mod lease;
mod obtain;
mod one_by_one;
mod peers;
mod serve;
mod shelf;
mod tar;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarmr_net::quic::Pool;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::engine::{Bounded, ImageEngine};
use self::one_by_one::OneByOne;
use self::peers::Peers;
use self::shelf::Shelf;
use super::runtime::RuntimeError;
use crate::message::image::{HeldImage, ImageContents};
use crate::spec::Digest;
use crate::state::assignment::Assignment;

pub(super) use obtain::ImageWant;

/// How often the shelf is looked through.
const TIDY_EVERY: Duration = Duration::from_secs(60);
/// Images whose contents are remembered; a few kilobytes each.
const KNOWN_MAX: usize = 64;

/// What images are handed on with.
#[derive(Debug, Clone)]
pub struct ImageSharing {
    pub engine: Arc<dyn ImageEngine>,
    pub pool: Pool,
}

/// The images of this node and the way to those of others.
#[derive(Debug)]
pub(crate) struct Images {
    hostname: String,
    engine: Arc<dyn ImageEngine>,
    peers: Peers,
    shelf: Shelf,
    known: Mutex<BTreeMap<Digest, Arc<ImageContents>>>,
    works: OneByOne,
    polls: arrival::Polls,
}

impl Images {
    pub(super) fn new(
        hostname: String,
        folder: PathBuf,
        sharing: ImageSharing,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
    ) -> Self {
        Self {
            hostname,
            engine: Arc::new(Bounded(sharing.engine)),
            peers: Peers::new(sharing.pool, assignment),
            shelf: Shelf::new(folder),
            known: Mutex::default(),
            works: OneByOne::default(),
            polls: arrival::Polls::default(),
        }
    }

    /// Takes away what nobody wants any more, until cancelled.
    pub(super) async fn tidy(self: Arc<Self>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(TIDY_EVERY) => self.shelf.tidy(Instant::now()),
            }
        }
    }

    /// The images of this node's engine.
    pub(super) async fn list(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        self.engine.images().await
    }

    pub(super) async fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        self.engine.remove(reference).await
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Digest, Arc<ImageContents>>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remember(&self, image: Digest, contents: Arc<ImageContents>) {
        let mut known = self.known();
        if known.len() >= KNOWN_MAX {
            known.pop_first();
        }
        known.insert(image, contents);
    }
}
