//! Copies the images that only a departing node has to another node.

use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::{StreamExt as _, stream};
use swarmr_manager::peers::ask;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::image::copies::{
    ImageUse, StrandedCause, StrandedImage, is_published, is_usable,
};
use swarmr_spec::{NodeId, build};
use swarmr_state::State;
use tokio::time::{Instant, timeout_at};

use super::{CONCURRENT_COPIES, Copies, image_uses};
use crate::node::Node;

/// How long a request waits for the copies, which continue afterwards. It is also how long a compromised
/// node can delay `swarmr node rm --force`.
const WAIT_MAX: Duration = Duration::from_secs(10);
const MANAGER_DEADLINE: Duration = Duration::from_secs(15);

impl Node {
    /// Returns the images that would be lost with `departing`. A worker can hand over only its own.
    pub(crate) async fn hand_over_images(
        &self,
        departing: NodeId,
    ) -> anyhow::Result<Vec<StrandedImage>> {
        if !self.agent.shares_images() {
            return Ok(Vec::new());
        }
        let state = match self.manager() {
            Some(manager) => manager.state(),
            None if departing == self.id => return self.request_handover().await,
            None => bail!("this node is not a manager"),
        };
        // The services end with the cluster.
        if state
            .nodes()
            .all(|it| it.id == departing || it.status.has_left())
        {
            return Ok(Vec::new());
        }
        let node = state.node(departing).context("the node was removed")?;
        let handover = &Handover {
            node: self,
            state: &state,
            departing,
            deadline: Instant::now() + WAIT_MAX,
            is_reachable: is_usable(node) && self.is_reachable(departing, &node.addr).await,
        };
        let results = stream::iter(image_uses(&state).await?).map(|usage| handover.run(usage));
        let results: Vec<_> = results.buffered(CONCURRENT_COPIES).collect().await;
        Ok(results.into_iter().flatten().collect())
    }

    async fn request_handover(&self) -> anyhow::Result<Vec<StrandedImage>> {
        let mut reason = "no manager responds".to_owned();
        for manager in self.known_managers() {
            if !self.is_reachable(manager.node, &manager.addr).await {
                continue;
            }
            let request = ControlRequest::HandOverImages;
            reason = match ask(
                &self.pool,
                manager.node,
                &manager.addr,
                &request,
                MANAGER_DEADLINE,
            )
            .await?
            {
                ControlResponse::StrandedImages(images) => return Ok(images),
                ControlResponse::Refused(reason) => reason,
                other => format!("unexpected response: {other:?}"),
            };
        }
        bail!(reason)
    }
}

struct Handover<'a> {
    node: &'a Node,
    state: &'a State,
    departing: NodeId,
    deadline: Instant,
    is_reachable: bool,
}

impl Handover<'_> {
    async fn run(&self, usage: ImageUse) -> Option<StrandedImage> {
        let cause = if self.is_reachable {
            let copied = timeout_at(self.deadline, self.copy_if_last(&usage)).await;
            copied.unwrap_or(Some(StrandedCause::Copying))?
        } else {
            let is_missing = timeout_at(self.deadline, self.is_missing(&usage)).await;
            is_missing
                .unwrap_or(true)
                .then_some(StrandedCause::NoHolder)?
        };
        Some(StrandedImage {
            reference: usage.reference,
            service: usage.service,
            is_required: usage.is_required,
            cause,
        })
    }

    async fn copy_if_last(&self, usage: &ImageUse) -> Option<StrandedCause> {
        // Most images are from registries, which one node can tell.
        let own = Copies::find_among(self.node, self.state, usage, vec![self.departing]).await;
        let holder = own.holders.iter().find(|it| it.node == self.departing)?;
        if is_published(&usage.reference, holder) {
            return None;
        }
        let mut copies = Copies::find(self.node, self.state, usage).await;
        copies.departing = Some(self.departing);
        copies.keepers.remove(&self.departing);
        let error = copies.ensure(1).await.err()?;
        let is_last = copies.keepers.is_empty();
        is_last.then(|| StrandedCause::CopyFailed(error.to_string()))
    }

    async fn is_missing(&self, usage: &ImageUse) -> bool {
        // Nodes routinely remove a registry's older images, so their absence means nothing.
        if !usage.is_required && !build::is_internal(&usage.reference) {
            return false;
        }
        let usable = self.state.nodes().filter(|it| is_usable(it));
        let others = usable
            .map(|it| it.id)
            .filter(|it| *it != self.departing)
            .collect();
        let copies = Copies::find_among(self.node, self.state, usage, others).await;
        copies.holders.is_empty()
    }
}
