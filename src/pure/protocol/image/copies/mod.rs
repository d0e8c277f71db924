//! Decides which nodes get copies of the images that no registry has.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::build::{self, BuilderScope};
use swarmr_spec::service::Platform;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec, Timestamp, image};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{Node, State};

use super::{ImageHolder, ImageOrigin, NeededImages, select_holder, without_superseded};

/// The number of nodes that should have each build.
pub const BUILD_COPIES: usize = 2;

/// An image that services need, and that only a departing node has, if any does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrandedImage {
    pub reference: String,
    /// One of the services that refer to it.
    pub service: String,
    /// False if only older revisions and releases refer to it.
    pub is_required: bool,
    pub cause: StrandedCause,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StrandedCause {
    Copying,
    CopyFailed(String),
    /// The node cannot be asked, and no other has the image. A registry still may.
    NoHolder,
}

impl std::fmt::Display for StrandedImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let purpose = if self.is_required {
            "to run or to roll back"
        } else {
            "for an older revision"
        };
        write!(
            f,
            "service {} needs image {} {purpose}, and no other reachable node has it",
            self.service, self.reference
        )?;
        match &self.cause {
            StrandedCause::Copying => write!(f, " yet: it is still being copied"),
            StrandedCause::CopyFailed(reason) => write!(f, ": {reason}"),
            StrandedCause::NoHolder => write!(f, ": build or load it again"),
        }
    }
}

/// What the cluster needs an image for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageUse {
    pub reference: String,
    /// One of the services that refer to it.
    pub service: String,
    /// As in [`NeededImages::required`].
    pub is_required: bool,
    /// The nodes with tasks of those services.
    pub task_nodes: BTreeSet<NodeId>,
    /// The nodes that their volumes would fail over to.
    pub replica_nodes: BTreeSet<NodeId>,
    /// Whether a task may be waiting for the image's backup. The leader looks for an image whenever
    /// its use changes.
    is_awaited: bool,
    /// A task that is not restarted, such as a migration's, can come and go between two of those looks.
    last_rejection: Option<Timestamp>,
    namespaces: BTreeSet<String>,
}

impl ImageUse {
    /// Returns the images of all revisions and releases, with the required ones first.
    pub fn all(state: &State) -> Vec<Self> {
        let required = NeededImages::of(state).required;
        let revisions = state.services().flat_map(|service| {
            let earlier = service.revisions.iter().map(|it| &it.spec);
            let previous = service.previous.iter().map(|it| &it.spec);
            let specs = earlier.chain(previous).chain([&service.spec]);
            specs.map(|spec| (service.id, spec))
        });
        let releases = state.stack_histories().flat_map(|it| &it.releases);
        let released = releases.flat_map(|it| &it.services);
        let mut uses: BTreeMap<&str, Self> = BTreeMap::new();
        for (service, spec) in revisions.chain(released.map(|it| (it.id, &it.spec))) {
            for reference in spec.images().filter(|it| !it.is_empty()) {
                let usage = uses.entry(reference).or_insert_with(|| Self {
                    reference: reference.to_owned(),
                    service: spec.name.clone(),
                    is_required: required.contains(reference),
                    ..Self::default()
                });
                usage.add_service(state, service, spec);
            }
        }
        let mut uses: Vec<Self> = uses.into_values().collect();
        uses.sort_by_key(|it| !it.is_required);
        uses
    }

    /// Predicts the use of a new build from the services that run its repository now.
    pub fn of_build(state: &State, reference: &str, namespace: &str) -> Self {
        let mut usage = Self {
            reference: reference.to_owned(),
            is_required: true,
            namespaces: [namespace.to_owned()].into(),
            ..Self::default()
        };
        let repository = image::repository(reference);
        for service in state.services() {
            let mut images = service.spec.images();
            if state.namespace_of(service.name()) == namespace
                && images.any(|it| image::repository(it) == repository)
            {
                usage.add_service(state, service.id, &service.spec);
            }
        }
        usage
    }

    fn add_service(&mut self, state: &State, service: ServiceId, spec: &ServiceSpec) {
        let namespace = state.namespace_of(&spec.name);
        self.namespaces.insert(namespace.to_owned());
        if !self.is_required {
            return;
        }
        let tasks = state.tasks_of(service).filter(|it| it.is_wanted());
        self.task_nodes.extend(tasks.filter_map(|it| it.node));
        if state.image_backups(&self.reference).next().is_some() {
            let mut tasks = state.tasks_of(service);
            self.is_awaited |=
                tasks.any(|it| it.is_wanted() && it.status.state < TaskState::Running);
            self.last_rejection = state
                .tasks_of(service)
                .filter(|task| task.status.state == TaskState::Rejected)
                .map(|task| task.meta.created_at)
                .chain(self.last_rejection)
                .max();
        }
        for volume in state.slot_volumes(service, spec).iter().flatten() {
            if let Some(protection) = state.protection(&volume.name) {
                self.replica_nodes.extend(protection.replicas.keys());
            }
        }
    }

    /// Returns whether the image's services run on a node, or would after a failover.
    pub fn is_expected_on(&self, node: NodeId) -> bool {
        self.task_nodes.contains(&node) || self.replica_nodes.contains(&node)
    }

    /// Returns the nodes that can take a copy from `source`, the best first.
    pub fn targets(&self, state: &State, source: &ImageHolder) -> Vec<Arc<Node>> {
        let can_take = |node: &&Arc<Node>| {
            is_usable(node)
                && runs_image(node, source)
                && (self.is_expected_on(node.id) || !self.is_foreign_builder(node))
        };
        let mut targets: Vec<Arc<Node>> = state.nodes().filter(can_take).cloned().collect();
        let repository = image::repository(&self.reference);
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        targets.sort_by_cached_key(|node| {
            Reverse((
                !node.is_drained(),
                self.is_expected_on(node.id),
                node.description.condition.low_disks.is_empty(),
                node.takes_tasks(),
                // The builds of a repository share layers, so they should meet on one node.
                hasher.hash_one((&repository, node.id)),
            ))
        });
        targets
    }

    /// Returns whether only other namespaces build on a node. Their Dockerfiles could read the image.
    fn is_foreign_builder(&self, node: &Node) -> bool {
        let scope = BuilderScope::of(&node.spec.labels);
        scope.is_some_and(|scope| !self.namespaces.iter().any(|it| scope.includes(it)))
    }
}

/// Returns whether a node can send and receive images.
pub fn is_usable(node: &Node) -> bool {
    node.status.state == NodeState::Ready && !node.is_engine_down()
}

fn runs_image(node: &Node, source: &ImageHolder) -> bool {
    let runs = |built: &super::ImagePlatform| {
        let mut platform = Platform {
            architecture: built.architecture.clone(),
            os: built.os.clone(),
        };
        // Nodes report 32-bit ARM under many names.
        if built.architecture == "arm" && node.description.architecture.starts_with("armv") {
            platform.architecture.clear();
        }
        platform.runs_on(&node.description.architecture, &node.description.os)
    };
    source.platforms().is_empty() || source.platforms().iter().any(runs)
}

/// Returns whether `target` should get an image, so that `count` nodes have it, and one of them is not
/// drained.
pub fn needs_copy(state: &State, holders: &BTreeSet<NodeId>, count: usize, target: &Node) -> bool {
    let mut nodes = holders.iter().filter_map(|it| state.node(*it));
    !holders.contains(&target.id)
        && (holders.len() < count || (!target.is_drained() && nodes.all(|it| it.is_drained())))
}

/// Returns whether a holder has its image from the registry of `reference`, which keeps it.
pub fn is_published(reference: &str, holder: &ImageHolder) -> bool {
    holder.origin(&image::repository(reference)) == ImageOrigin::Registry
}

/// Selects the holder to copy from. No registry is asked first, so a worker's word about a name or an
/// alias is not enough, unless the name cannot be in a registry.
pub fn select_source<'a>(reference: &str, holders: &'a [ImageHolder]) -> Option<&'a ImageHolder> {
    let is_believed = |holder: &&ImageHolder| holder.is_trusted || build::is_internal(reference);
    if let Some(digest) = image::digest(reference) {
        let verifiable = holders.iter().find(|it| it.image == digest);
        return verifiable.or_else(|| holders.iter().find(is_believed));
    }
    let mut current = without_superseded(holders);
    current.retain(is_believed);
    select_holder(&current, None).ok().flatten()
}
