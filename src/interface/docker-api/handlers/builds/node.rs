//! The choice of the node that runs a build.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use hyper::StatusCode;
use sha2::{Digest as _, Sha256};
use swarmr_api_types::build::BuildRequest;
use swarmr_control::status::name;
use swarmr_http_server::error::ApiError;
use swarmr_protocol::image::ImageHolder;
use swarmr_spec::build::{BUILDER_LABEL, BuilderScope};
use swarmr_spec::constraint::canonical_architecture;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::service::Platform;
use swarmr_spec::{NodeId, Timestamp, image};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{Node, State};

use crate::context::Api;

/// Number of nodes that an error lists.
const MAX_LISTED: usize = 5;
/// Number of silent nodes that a build waits for in turn.
const MAX_PROBED: usize = 5;

/// A node's fitness for a build. Earlier fields count more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Suitability {
    runs_platform: bool,
    has_disk_space: bool,
    /// It is a builder by its label, or is open to all tasks.
    is_available: bool,
    /// The builder decides what the image contains and sees the build's secrets, so a worker is
    /// used only if an admin has chosen it or no manager is available.
    is_trusted: bool,
}

pub(super) async fn choose(
    api: &Api,
    state: &State,
    request: &BuildRequest,
) -> Result<Arc<Node>, ApiError> {
    let is_admin = api.caller.role() == ClientRole::Admin;
    let mut permitted = permitted(state, &request.namespace, is_admin);
    if !request.node_id.is_empty() {
        permitted.retain(|node| node.id.to_string() == request.node_id);
        if permitted.is_empty() {
            return Err(ApiError::new(
                StatusCode::CONFLICT,
                "the node that has the base images is not a builder for the namespace: run the \
                 command again, to build them on one",
            ));
        }
    }
    let mut candidates = permitted.clone();
    candidates.retain(|node| obstacle(node).is_none());
    let platform = request.parsed_platform();
    let platform = platform.unwrap_or_else(|| most_common_platform(state));
    let best = candidates.iter().map(|it| suitability(it, &platform)).max();
    candidates.retain(|node| Some(suitability(node, &platform)) == best);

    let holders = if candidates.len() > 1 {
        api.control.image_holders(&request.name).await
    } else {
        Vec::new()
    };
    let repository = image::repository(&request.name);
    candidates.sort_by_cached_key(|node| {
        Reverse((built_at(&holders, node.id), weight(&repository, node.id)))
    });
    for &node in candidates.iter().take(MAX_PROBED) {
        if candidates.len() == 1 || api.control.built_images().is_reachable(node).await {
            return Ok(Arc::clone(node));
        }
    }
    // They may only be busy.
    candidates
        .first()
        .map(|&node| Arc::clone(node))
        .ok_or_else(|| none_ready(&permitted, request))
}

/// Returns the builders of a namespace. If it has none, an admin builds on the other nodes, but
/// avoids the builders of other namespaces, whose users can write to their caches.
fn permitted<'a>(state: &'a State, namespace: &str, is_admin: bool) -> Vec<&'a Arc<Node>> {
    let nodes = || state.nodes().filter(|node| !node.status.has_left());
    let builders: Vec<_> = nodes()
        .filter(|node| BuilderScope::of(&node.spec.labels).is_some_and(|it| it.includes(namespace)))
        .collect();
    if !is_admin || builders.iter().any(|node| confines_admins(node)) {
        return builders;
    }
    let mut allowed = builders;
    allowed.extend(nodes().filter(|node| !is_builder(node)));
    if allowed.is_empty() {
        nodes().collect()
    } else {
        allowed
    }
}

/// `client create --stack` labels a node for a namespace, and its failure must not stop an admin's
/// deployments. The value `true` is always an admin's own choice to keep builds off other nodes.
fn confines_admins(builder: &Node) -> bool {
    let label = builder.spec.labels.get(BUILDER_LABEL);
    label.is_some_and(|value| value == "true")
        || (builder.status.state == NodeState::Ready && !builder.is_engine_down())
}

fn is_builder(node: &Node) -> bool {
    BuilderScope::of(&node.spec.labels).is_some()
}

/// Returns why a node cannot build now.
fn obstacle(node: &Node) -> Option<&'static str> {
    if node.status.state != NodeState::Ready {
        Some("is not ready")
    } else if node.goes_down() {
        Some("is shutting down")
    } else if node.is_engine_down() {
        Some("has no working engine")
    } else {
        None
    }
}

fn none_ready(permitted: &[&Arc<Node>], request: &BuildRequest) -> ApiError {
    let listed = permitted.iter().take(MAX_LISTED);
    let reasons: Vec<String> = listed
        .filter_map(|node| Some(format!("{} {}", name(node), obstacle(node)?)))
        .collect();
    let advice = if permitted.iter().any(|node| is_builder(node)) {
        let scope = if request.namespace.is_empty() {
            "default"
        } else {
            request.namespace.as_str()
        };
        format!(
            ", and an admin can add a builder with \"swarmr node update --label-add {BUILDER_LABEL}={scope} NODE\""
        )
    } else {
        String::new()
    };
    ApiError::new(
        StatusCode::SERVICE_UNAVAILABLE,
        format!(
            "no node can build now: {}; \"swarmr node ls\" shows their state{advice}",
            reasons.join(", ")
        ),
    )
}

fn suitability(node: &Node, platform: &Platform) -> Suitability {
    let is_open = node.takes_tasks() && node.spec.taints().next().is_none();
    Suitability {
        runs_platform: runs(node, platform),
        has_disk_space: node.description.condition.low_disks.is_empty(),
        is_available: is_open || (is_builder(node) && !node.is_drained()),
        is_trusted: is_builder(node) || node.is_manager(),
    }
}

/// Returns whether a node runs images of `platform` without emulation.
pub(super) fn runs(node: &Node, platform: &Platform) -> bool {
    platform.runs_on(architecture(node), &node.description.os)
}

/// Returns a node's architecture as images name it.
fn architecture(node: &Node) -> &str {
    match canonical_architecture(&node.description.architecture) {
        name if name.starts_with("armv") => "arm",
        name => name,
    }
}

/// Returns the platform of most nodes that accept tasks. A tie is decided by the name, so that
/// successive builds agree.
fn most_common_platform(state: &State) -> Platform {
    let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for node in state.nodes().filter(|node| !node.status.has_left()) {
        let platform = (architecture(node), node.description.os.as_str());
        *counts.entry(platform).or_default() += usize::from(!node.is_drained());
    }
    let most = counts.into_iter().rev().max_by_key(|(_, count)| *count);
    let ((architecture, os), _) = most.unwrap_or_default();
    Platform {
        architecture: architecture.to_owned(),
        os: os.to_owned(),
    }
}

/// Returns the time of the node's own build of the name, whose cache it probably still has.
fn built_at(holders: &[ImageHolder], node: NodeId) -> Option<Timestamp> {
    let holder = holders.iter().find(|holder| holder.node == node)?;
    let details = holder.details.as_ref()?;
    let is_own_build = !details.build_names.is_empty() && holder.copied_from().is_none();
    is_own_build.then_some(details.created_at)
}

/// Rendezvous hashing: all tags of a repository go to one node, and stay there when others come and go.
fn weight(repository: &str, node: NodeId) -> [u8; 32] {
    Sha256::digest(format!("{repository} {node}")).into()
}

/// Returns the reasons why the chosen node may fail at the build.
pub(super) fn warnings(node: &Node, request: &BuildRequest) -> Vec<String> {
    let hostname = name(node);
    let mut warnings = Vec::new();
    if request.parsed_platform().is_some_and(|it| !runs(node, &it)) {
        warnings.push(format!(
            "no builder has the platform {}, so RUN works only if node {hostname} emulates it",
            request.platform
        ));
    }
    if !node.description.condition.low_disks.is_empty() {
        warnings.push(format!(
            "node {hostname} is low on disk space; \"swarmr image prune\" frees some"
        ));
    }
    warnings
}
