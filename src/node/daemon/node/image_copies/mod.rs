//! A manager's part in keeping the images that no registry has on more than one node.
//!
//! It copies a build when that ends. `leader` replaces lost copies, and `handover` saves those of a
//! departing node. `restore` loads a lost one from a backup. [`swarmr_protocol::image::copies`] chooses the nodes.

mod handover;
mod leader;
mod restore;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use swarmr_control::status::name;
use swarmr_manager::peers::ask;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::image::copies::{
    BUILD_COPIES, ImageUse, is_usable, needs_copy, select_source,
};
use swarmr_protocol::image::{ImageHolder, ImageProgress};
use swarmr_spec::NodeId;
use swarmr_state::{Feature, Node as ClusterNode, State};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

pub(super) use self::leader::follow;
use super::Node;

const COPY_DEADLINE: Duration = Duration::from_secs(10 * 60);
const PING_DEADLINE: Duration = Duration::from_secs(2);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_COPIES: usize = 8;
/// Number of nodes that may fail to take an image in one attempt.
const FAILURES_MAX: usize = 3;
/// A builder's engine can be too busy to answer a lookup in time.
const BUILD_LOOKUPS: usize = 4;
const LOOKUP_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error("no node that has it responds")]
    NoHolder,
    #[error(
        "only a worker vouches for that name: load the image on a manager, or pin it to its ID"
    )]
    Unverified,
    #[error("no other node is ready to take it")]
    NoTarget,
    #[error("{}", .0.join("; "))]
    Failed(Vec<String>),
}

/// The copies of one image.
#[derive(Clone)]
struct Copies<'a> {
    node: &'a Node,
    state: &'a State,
    usage: &'a ImageUse,
    holders: Vec<ImageHolder>,
    /// The nodes whose copies count, including new ones.
    keepers: BTreeSet<NodeId>,
    /// Neither counts as a keeper nor gets a copy.
    departing: Option<NodeId>,
    /// Set if a build waits for the copy. A frozen target must then not use up `COPY_DEADLINE`.
    progress: Option<watch::Sender<String>>,
}

impl<'a> Copies<'a> {
    async fn find(node: &'a Node, state: &'a State, usage: &'a ImageUse) -> Self {
        let usable = state.nodes().filter(|it| is_usable(it));
        Self::find_among(node, state, usage, usable.map(|it| it.id).collect()).await
    }

    async fn find_among(
        node: &'a Node,
        state: &'a State,
        usage: &'a ImageUse,
        mut others: Vec<NodeId>,
    ) -> Self {
        others.retain(|it| *it != node.id);
        let reference = &usage.reference;
        let holders = node.agent.image_holders_among(reference, others).await;
        // Nodes can have different images under one tag.
        let source = select_source(reference, &holders).filter(|_| !reference.contains('@'));
        let is_current = |it: &&ImageHolder| source.is_none_or(|source| it.has_same_image(source));
        Self {
            node,
            state,
            usage,
            keepers: holders
                .iter()
                .filter(is_current)
                .map(|it| it.node)
                .collect(),
            holders,
            departing: None,
            progress: None,
        }
    }

    /// Returns the nodes that lack the image and can take it, the best first.
    fn targets(&self) -> Result<Vec<Arc<ClusterNode>>, CopyError> {
        if self.holders.is_empty() {
            return Err(CopyError::NoHolder);
        }
        let source = select_source(&self.usage.reference, &self.holders);
        let source = source.ok_or(CopyError::Unverified)?;
        let mut targets = self.usage.targets(self.state, source);
        targets.retain(|it| !self.keepers.contains(&it.id) && Some(it.id) != self.departing);
        Ok(targets)
    }

    /// Copies the image until `count` nodes have it, including one that is not drained, if possible.
    async fn ensure(&mut self, count: usize) -> Result<(), CopyError> {
        let mut failures = Vec::new();
        for target in self.targets()? {
            if failures.len() < FAILURES_MAX
                && needs_copy(self.state, &self.keepers, count, &target)
            {
                match self.copy_to(&target).await {
                    Ok(()) => {
                        self.keepers.insert(target.id);
                    }
                    Err(error) => failures.push(error.to_string()),
                }
            }
        }
        if self.keepers.len() >= count {
            Ok(())
        } else if failures.is_empty() {
            Err(CopyError::NoTarget)
        } else {
            Err(CopyError::Failed(failures))
        }
    }

    /// Copies the image to each of `nodes` that lacks it.
    async fn prefetch(&self, nodes: &BTreeSet<NodeId>) -> Result<(), CopyError> {
        let mut targets = self.targets()?;
        targets.retain(|it| nodes.contains(&it.id));
        let copies = stream::iter(targets).map(|it| async move { self.copy_to(&it).await });
        let results: Vec<_> = copies.buffer_unordered(CONCURRENT_COPIES).collect().await;
        results.into_iter().collect()
    }

    /// Copies a new build to a second node and to those that are expected to run it, all at once. The
    /// first message to `outcome` reports whether it has a second copy.
    async fn distribute(
        &self,
        outcome: &mpsc::Sender<Result<(), CopyError>>,
        progress: watch::Sender<String>,
    ) {
        let mut required = self.clone();
        required.progress = Some(progress);
        let ensuring = async { drop(outcome.try_send(required.ensure(BUILD_COPIES).await)) };
        let mut others = self.targets().unwrap_or_default();
        if let Some(best) = others.first()
            && needs_copy(self.state, &self.keepers, BUILD_COPIES, best)
        {
            // `ensure` begins with this one.
            others.remove(0);
        }
        others.retain(|target| self.usage.is_expected_on(target.id));
        let prefetch = |target: Arc<ClusterNode>| async move {
            // A task fetches its image anyway, and the leader retries for the holders of replicas.
            if self.copy_to(&target).await.is_ok() && !target.is_drained() {
                drop(outcome.try_send(Ok(())));
            }
        };
        let prefetching = stream::iter(others)
            .for_each_concurrent(CONCURRENT_COPIES, prefetch)
            .boxed();
        tokio::join!(ensuring, prefetching);
    }

    async fn copy_to(&self, target: &ClusterNode) -> Result<(), CopyError> {
        let image = &self.usage.reference;
        let node = name(target);
        let copied = tokio::select! {
            copied = self.request_copy(target) => copied,
            never = self.report_progress(target) => match never {},
        };
        match copied {
            Ok(()) => {
                tracing::info!(image, node, "copied an image");
                Ok(())
            }
            Err(error) => {
                tracing::info!(image, node, %error, "cannot copy an image");
                let failure = format!("cannot copy it to node {node}: {error}");
                Err(CopyError::Failed(vec![failure]))
            }
        }
    }

    async fn report_progress(&self, target: &ClusterNode) -> ! {
        let Some(sender) = &self.progress else {
            std::future::pending::<!>().await
        };
        loop {
            sleep(PROGRESS_INTERVAL).await;
            if let Some(progress) = self.progress_on(target).await {
                sender.send_replace(format!(
                    "copying the image to node {}: {progress}",
                    name(target)
                ));
            }
        }
    }

    async fn progress_on(&self, target: &ClusterNode) -> Option<ImageProgress> {
        let image = select_source(&self.usage.reference, &self.holders)?.image;
        if target.id == self.node.id {
            return self.node.agent.image_progress(image);
        }
        if !target.description.supports(Feature::ImageProgress) {
            return None;
        }
        let request = ControlRequest::ImageProgress { image };
        match ask(
            &self.node.pool,
            target.id,
            &target.addr,
            &request,
            PING_DEADLINE,
        )
        .await
        {
            Ok(ControlResponse::ImageProgress(progress)) => progress,
            _ => None,
        }
    }

    async fn request_copy(&self, target: &ClusterNode) -> anyhow::Result<()> {
        let reference = self.usage.reference.clone();
        let is_required = self.usage.is_required;
        let from = self.holders.iter().map(|it| it.node).collect();
        if target.id == self.node.id {
            let copying = self.node.agent.copy_image(&reference, from, is_required);
            return Ok(timeout(COPY_DEADLINE, copying).await??);
        }
        if self.progress.is_some() && !self.node.is_reachable(target.id, &target.addr).await {
            anyhow::bail!("it does not respond");
        }
        let request = ControlRequest::CopyImage {
            reference,
            from,
            is_required,
        };
        let pool = &self.node.pool;
        match ask(pool, target.id, &target.addr, &request, COPY_DEADLINE).await? {
            ControlResponse::Done => Ok(()),
            ControlResponse::Refused(reason) => anyhow::bail!(reason),
            other => anyhow::bail!("unexpected response: {other:?}"),
        }
    }
}

impl Node {
    /// Returns once a second node has a new build. Other copies continue in the background.
    pub(crate) async fn copy_build(
        self: Arc<Self>,
        reference: &str,
        namespace: &str,
        progress: watch::Sender<String>,
    ) -> Result<(), CopyError> {
        let state = self.states.borrow().clone();
        if !self.can_copy_images(&state) {
            return Ok(());
        }
        let usage = ImageUse::of_build(&state, reference, namespace);
        let (sender, mut outcome) = mpsc::channel(1);
        let node = self.clone();
        let copying = async move {
            for _ in 0..BUILD_LOOKUPS {
                let copies = Copies::find(&node, &state, &usage).await;
                if !copies.holders.is_empty() {
                    return copies.distribute(&sender, progress).await;
                }
                sleep(LOOKUP_DELAY).await;
            }
        };
        let stopping = self.stopping.clone();
        self.tracker
            .spawn(stopping.run_until_cancelled_owned(copying));
        outcome.recv().await.unwrap_or(Err(CopyError::NoHolder))
    }

    fn can_copy_images(&self, state: &State) -> bool {
        let mut members = state.nodes().filter(|it| !it.status.has_left());
        self.agent.shares_images() && members.nth(1).is_some()
    }

    pub(crate) async fn is_reachable(&self, node: NodeId, addr: &str) -> bool {
        let ping = ControlRequest::Ping;
        node == self.id
            || ask(&self.pool, node, addr, &ping, PING_DEADLINE)
                .await
                .is_ok()
    }
}

/// Visits every task, which is too much work for the threads that carry heartbeats.
async fn image_uses(state: &Arc<State>) -> anyhow::Result<Vec<ImageUse>> {
    let state = state.clone();
    Ok(spawn_blocking(move || ImageUse::all(&state)).await?)
}
