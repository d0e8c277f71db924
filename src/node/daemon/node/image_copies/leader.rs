//! The leader's loop that copies images again after nodes have joined, failed or been drained.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use swarmr_net::tick;
use swarmr_protocol::image::ImageHolder;
use swarmr_protocol::image::copies::{BUILD_COPIES, ImageUse, is_published, is_usable};
use swarmr_spec::NodeId;
use swarmr_state::State;
use tokio::time::Instant;

use super::{CONCURRENT_COPIES, Copies, CopyError, image_uses};
use crate::node::Node;

const ACTIVITY: &str = "copying images";
const PASS_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Engines change without swarmr's knowledge.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Limits the number of images in a pass, because every node is asked for each.
const LOOKUPS_PER_PASS: usize = 512;

pub(crate) async fn follow(node: Weak<Node>) {
    let mut checks = Checks::default();
    loop {
        tick::sleep(PASS_INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        let leader = node.manager().filter(|it| it.store().status().is_leader());
        let state = leader.map(|it| it.state());
        let can_restore = |state: &State| {
            node.agent.shares_images() && state.destinations().any(|it| !it.images.is_empty())
        };
        match state.filter(|it| node.can_copy_images(it) || can_restore(it)) {
            Some(state) => Box::pin(checks.run_due(&node, &state)).await,
            None => checks = Checks::default(),
        }
        let error = checks.by_image.values().find_map(|it| it.error.as_deref());
        node.agent.record_attempt(ACTIVITY, error);
    }
}

#[derive(Default)]
struct Checks {
    /// The state that the other fields reflect.
    state: Arc<State>,
    nodes: Vec<UsableNode>,
    by_image: BTreeMap<String, Check>,
}

#[derive(PartialEq)]
struct UsableNode {
    id: NodeId,
    start: u64,
    is_drained: bool,
}

struct Check {
    usage: ImageUse,
    /// `None` for an image that a registry has.
    due_at: Option<Instant>,
    retry_delay: Duration,
    error: Option<String>,
}

impl Checks {
    async fn run_due(&mut self, node: &Node, state: &Arc<State>) {
        if state.has_same_workloads(&self.state) {
            self.state = state.clone();
        } else if let Ok(uses) = image_uses(state).await {
            self.update(state, uses);
            self.state = state.clone();
        }
        let now = Instant::now();
        let mut due: Vec<&mut Check> = self.by_image.values_mut().collect();
        due.retain(|it| it.due_at.is_some_and(|at| at <= now));
        due.sort_by_key(|it| (!it.usage.is_required, it.due_at));
        due.truncate(LOOKUPS_PER_PASS.div_ceil(self.nodes.len().max(1)));
        let runs: Vec<_> = due.into_iter().map(|it| it.run(node, state)).collect();
        stream::iter(runs)
            .buffer_unordered(CONCURRENT_COPIES)
            .count()
            .await;
    }

    /// Makes the checks due whose result may have changed.
    fn update(&mut self, state: &State, uses: Vec<ImageUse>) {
        let usable = state.nodes().filter(|it| is_usable(it));
        let nodes = Vec::from_iter(usable.map(|node| UsableNode {
            id: node.id,
            start: node.description.start,
            is_drained: node.is_drained(),
        }));
        let have_nodes_changed = nodes != self.nodes;
        self.nodes = nodes;
        let now = Instant::now();
        let mut previous = std::mem::take(&mut self.by_image);
        for usage in uses {
            let mut check = previous.remove(&usage.reference).unwrap_or_else(|| Check {
                usage: usage.clone(),
                due_at: Some(now),
                retry_delay: RETRY_DELAY,
                error: None,
            });
            if have_nodes_changed || check.usage != usage {
                check.usage = usage;
                check.due_at = check.due_at.map(|at| at.min(now));
                check.retry_delay = RETRY_DELAY;
            }
            self.by_image.insert(check.usage.reference.clone(), check);
        }
    }
}

impl Check {
    async fn run(&mut self, node: &Node, state: &State) {
        let reference = &self.usage.reference;
        let mut copies = Copies::find(node, state, &self.usage).await;
        self.error = None;
        if copies.holders.is_empty() && self.usage.is_required {
            match Box::pin(node.restore_image(state, reference)).await {
                Ok(true) => copies = Copies::find(node, state, &self.usage).await,
                Ok(false) => {}
                Err(error) => {
                    let service = &self.usage.service;
                    self.error = Some(format!("an image of service {service}: {error}"));
                }
            }
        }
        let is_build = copies.holders.iter().any(ImageHolder::is_built_by_swarmr);
        if !is_build && copies.holders.iter().any(|it| is_published(reference, it)) {
            self.due_at = None;
            return;
        }
        let result = if is_build {
            let ensured = copies.ensure(BUILD_COPIES).await;
            copies
                .prefetch(&self.usage.replica_nodes)
                .await
                .and(ensured)
        } else {
            copies.ensure(1).await
        };
        let delay = match &result {
            Ok(()) | Err(CopyError::NoTarget | CopyError::Unverified) => RECHECK_INTERVAL,
            Err(CopyError::NoHolder | CopyError::Failed(_)) => {
                let doubled = RECHECK_INTERVAL.min(self.retry_delay * 2);
                std::mem::replace(&mut self.retry_delay, doubled)
            }
        };
        self.due_at = Some(Instant::now() + delay);
        // A first failure is common while a node starts or stops.
        if let Err(error @ CopyError::Failed(_)) = result
            && delay > RETRY_DELAY
            && self.usage.is_required
        {
            self.error = Some(format!(
                "an image of service {}: {error}",
                self.usage.service
            ));
        }
    }
}
