//! Detects when an image that a task is waiting for is loaded or built on any node, so that the
//! task can be retried early. Polls the local engine and other nodes, never a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select_all;
use swarmr_protocol::image::{ImageRequest, ImageResponse};
use swarmr_spec::{Digest, NodeId, image};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::Images;

/// Minimum interval between polls for one image.
const POLL_PERIOD: Duration = Duration::from_millis(500);
/// Poll interval per other node. In large clusters it replaces `POLL_PERIOD`, which limits the
/// average request rate for each image.
const POLL_PERIOD_PER_NODE: Duration = Duration::from_millis(100);

/// The known copies of an image, each as its node and its image ID. `None` is the local node.
type Copies = BTreeSet<(Option<NodeId>, Digest)>;
/// The time at which the latest poll for one image finished, and its result.
type Poll = Arc<Mutex<Option<(Instant, Copies)>>>;

/// The polls by image reference. Local tasks that wait for the same image share its poll.
#[derive(Debug, Default)]
pub(super) struct Polls(Mutex<BTreeMap<String, Poll>>);

impl Polls {
    async fn of(&self, reference: &str) -> Poll {
        let mut polls = self.0.lock().await;
        polls.retain(|_, poll| Arc::strong_count(poll) > 1);
        polls.entry(reference.to_owned()).or_default().clone()
    }
}

impl Images {
    /// Waits until a new copy of one of these images appears on any node. Images that the local
    /// node already has are ignored. Copies that exist at the time of the call do not count,
    /// because the previous attempt failed despite them.
    pub(crate) async fn arrival(&self, references: &[&str]) {
        if references.is_empty() {
            return pending().await;
        }
        let each = references
            .iter()
            .map(|it| Box::pin(self.wait_for_new_copy(it)));
        let waits: Vec<_> = each.collect();
        select_all(waits).await;
    }

    async fn wait_for_new_copy(&self, reference: &str) {
        let poll = self.polls.of(reference).await;
        let mut known: Option<Copies> = None;
        loop {
            if let Some(copies) = self.copies(reference, &poll).await {
                match &known {
                    None if copies.iter().any(|(node, _)| node.is_none()) => {
                        return pending().await;
                    }
                    None => known = Some(copies),
                    Some(known) if !copies.is_subset(known) => return,
                    Some(_) => {}
                }
            }
            sleep(POLL_PERIOD).await;
        }
    }

    /// Returns the copies of `reference` on all nodes, reusing the latest poll if it is recent.
    /// Returns `None` if the local engine does not respond.
    async fn copies(&self, reference: &str, poll: &Poll) -> Option<Copies> {
        let mut latest = poll.lock().await;
        let others = self.peers.others();
        let period =
            POLL_PERIOD_PER_NODE.saturating_mul(u32::try_from(others.len()).unwrap_or(u32::MAX));
        if let Some((at, copies)) = &*latest
            && at.elapsed() < period.max(POLL_PERIOD)
        {
            return Some(copies.clone());
        }
        // The reference may be pinned to an image ID. Engines find an image ID only without the
        // name, so look it up separately.
        let id = image::digest(reference).map(|id| id.to_string());
        let mut copies = Copies::new();
        for reference in id.into_iter().chain([reference.to_owned()]) {
            let local_view = self.engine.find(&reference).await.ok()?;
            copies.extend(local_view.map(|view| (None, view.id)));
            let request = ImageRequest::Find { reference };
            for (node, response) in self.peers.query_all(others.clone(), &request).await {
                if let ImageResponse::Found(found) = response {
                    copies.insert((Some(node), found.image));
                }
            }
        }
        *latest = Some((Instant::now(), copies.clone()));
        Some(copies)
    }
}
