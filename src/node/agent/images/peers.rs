//! The client side of image requests to other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use swarmr_net::quic::Pool;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::image::{ImageRequest, ImageResponse, NeededImages};
use swarmr_protocol::{CONTROL, IMAGE};
use swarmr_spec::NodeId;
use swarmr_state::assignment::Assignment;
use swarmr_state::encoding::codec;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Maximum size of a response, which holds a chunk of a layer or an image's metadata.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of concurrent requests.
const CONCURRENT_QUERIES: usize = 64;
/// Deadline for a request that is served from memory or by one engine inspection.
const QUERY_DEADLINE: Duration = Duration::from_secs(2);
const MANAGER_DEADLINE: Duration = Duration::from_secs(5);
/// How long a node that did not respond is skipped.
const SKIP_DURATION: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Peers {
    pool: Pool,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    unresponsive: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Peers {
    pub(super) const fn new(
        pool: Pool,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
    ) -> Self {
        Self {
            pool,
            assignment,
            unresponsive: Mutex::new(BTreeMap::new()),
        }
    }

    /// Returns all other nodes, except those that recently did not respond.
    pub(super) fn others(&self) -> Vec<NodeId> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let mut unresponsive = self.unresponsive.lock();
        unresponsive.retain(|_, since| since.elapsed() < SKIP_DURATION);
        let members = assignment.members.0.iter().map(|member| member.node);
        let others =
            members.filter(|node| *node != assignment.node && !unresponsive.contains_key(node));
        others.collect()
    }

    /// Waits briefly for the first assignment, which may lag behind `init` or `join`.
    pub(super) async fn await_membership(&self) {
        let mut assignment = self.assignment.clone();
        drop(timeout(QUERY_DEADLINE, assignment.wait_for(Option::is_some)).await);
    }

    /// Returns this node's ID and the managers, once it has an assignment.
    pub(super) fn membership(&self) -> Option<(NodeId, BTreeSet<NodeId>)> {
        let assignment = self.assignment.borrow().clone()?;
        let managers = assignment.managers.iter().map(|manager| manager.node);
        Some((assignment.node, managers.collect()))
    }

    /// Returns the number of nodes that recently did not respond, and whose images are therefore
    /// unknown.
    pub(super) fn unresponsive(&self) -> usize {
        let unresponsive = self.unresponsive.lock();
        let recent = unresponsive
            .values()
            .filter(|at| at.elapsed() < SKIP_DURATION);
        recent.count()
    }

    /// Queries the managers in turn for the images that services refer to.
    pub(super) async fn needed_images(&self) -> Option<NeededImages> {
        let assignment = self.assignment.borrow().clone()?;
        let request = ControlRequest::NeededImages.encode().ok()?;
        for manager in &assignment.managers {
            let node = manager.node.to_string();
            let call = self.pool.call(
                &node,
                CONTROL,
                request.clone(),
                MANAGER_DEADLINE,
                RESPONSE_BYTES_MAX,
            );
            if let Ok(response) = call.await
                && let Ok(ControlResponse::NeededImages(needed)) =
                    ControlResponse::decode(&response)
            {
                return Some(needed);
            }
        }
        None
    }

    /// Sends one request to several nodes, and omits those that do not respond.
    pub(super) async fn query_all(
        &self,
        nodes: Vec<NodeId>,
        query: &ImageRequest,
    ) -> Vec<(NodeId, ImageResponse)> {
        let responses = stream::iter(nodes).map(|node| async move {
            let response = self.query(node, query, QUERY_DEADLINE).await;
            response.ok().map(|response| (node, response))
        });
        let responses = responses.buffer_unordered(CONCURRENT_QUERIES);
        responses.filter_map(std::future::ready).collect().await
    }

    pub(super) async fn query(
        &self,
        node: NodeId,
        query: &ImageRequest,
        deadline: Duration,
    ) -> anyhow::Result<ImageResponse> {
        let request = codec::encode(query)?;
        let result = self
            .pool
            .call(
                &node.to_string(),
                IMAGE,
                request.into(),
                deadline,
                RESPONSE_BYTES_MAX,
            )
            .await;
        match result {
            Ok(response) => {
                self.unresponsive.lock().remove(&node);
                codec::decode(&response).map_err(Into::into)
            }
            Err(error) => {
                let mut unresponsive = self.unresponsive.lock();
                unresponsive.insert(node, Instant::now());
                Err(error.into())
            }
        }
    }
}
