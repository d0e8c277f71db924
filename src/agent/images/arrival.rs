//! Detection of an image that is loaded or built on any node while a task waits to be retried.
//! It polls engines and other nodes, never a registry.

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

/// The time between two polls in a small cluster.
const POLL_PERIOD: Duration = Duration::from_millis(500);
/// In a larger one, a node sends no more than one request per image in this time.
const PER_NODE: Duration = Duration::from_millis(100);

/// The copies of an image, by node; `None` is this node.
type Copies = BTreeSet<(Option<NodeId>, Digest)>;
/// The latest poll for one image, and when it ended.
type Poll = Arc<Mutex<Option<(Instant, Copies)>>>;

/// The images that tasks of this node wait for. Tasks that wait for the same one share its polls.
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
    /// Returns when there is a new copy of one of these images that this node lacks. Copies that
    /// exist at the time of the call do not count: they did not help the previous attempt.
    pub(crate) async fn arrival(&self, references: &[&str]) {
        if references.is_empty() {
            return pending().await;
        }
        let each = references.iter().map(|it| Box::pin(self.new_copy(it)));
        let waits: Vec<_> = each.collect();
        select_all(waits).await;
    }

    async fn new_copy(&self, reference: &str) {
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

    /// `None` while this node's engine does not answer.
    async fn copies(&self, reference: &str, poll: &Poll) -> Option<Copies> {
        let mut latest = poll.lock().await;
        let others = self.peers.others();
        let period = PER_NODE.saturating_mul(u32::try_from(others.len()).unwrap_or(u32::MAX));
        if let Some((at, copies)) = &*latest
            && at.elapsed() < period.max(POLL_PERIOD)
        {
            return Some(copies.clone());
        }
        // A reference may be pinned by an image id, which engines find only by itself.
        let id = image::digest(reference).map(|id| id.to_string());
        let mut copies = Copies::new();
        for reference in id.into_iter().chain([reference.to_owned()]) {
            let here = self.engine.find(&reference).await.ok()?;
            copies.extend(here.map(|view| (None, view.id)));
            let ask = ImageRequest::Find { reference };
            for (node, answer) in self.peers.ask_all(others.clone(), &ask).await {
                if let ImageResponse::Found(found) = answer {
                    copies.insert((Some(node), found.image));
                }
            }
        }
        *latest = Some((Instant::now(), copies.clone()));
        Some(copies)
    }
}
