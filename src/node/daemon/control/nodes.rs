//! Requests about one node's images, logs, volumes, networks and load. This node's agent answers them if
//! it is that node, and otherwise they are sent there.

use std::time::Duration;

use bytes::Bytes;
use swarmr_control::daemon::NodeRequestError;
use swarmr_docker_api::load_history_of;
use swarmr_io::pipe::Pipe;
use swarmr_manager::peers;
use swarmr_protocol::ARCHIVE;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::examination::DriftReport;
use swarmr_protocol::image::HeldImage;
use swarmr_protocol::import::ImportRequest;
use swarmr_protocol::load::{HistoryQuery, LoadHistory};
use swarmr_protocol::logs::{LogFilter, RetainedLog};
use swarmr_protocol::slot::{SlotRequest, SlotResponse};
use swarmr_protocol::volume::{ARCHIVE_CHUNK_BYTES, DeletionRequest, HeldVolume};
use swarmr_spec::NodeId;
use swarmr_spec::import::ComposeProject;
use swarmr_state::{Node as ClusterNode, State};

use crate::node::Node;
use crate::peers::engines;

/// Deadline for another node to check its networks for drift and repair them.
const DRIFT_CHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// Deadline for another node to list its images.
const IMAGES_TIMEOUT: Duration = Duration::from_secs(5);
const MISSING_PATHS_TIMEOUT: Duration = Duration::from_secs(2);
const LOAD_HISTORY_TIMEOUT: Duration = Duration::from_secs(5);
const REMOVE_IMAGE_TIMEOUT: Duration = Duration::from_secs(30);
const PRUNE_IMAGES_TIMEOUT: Duration = Duration::from_secs(300);
/// Longer than a node waits for a pull before it answers.
const SLOTS_TIMEOUT: Duration = Duration::from_secs(20);
const LIST_LOGS_TIMEOUT: Duration = Duration::from_secs(4);
const READ_LOG_TIMEOUT: Duration = Duration::from_secs(9);
/// Deadline for another node to list its volumes and compute their sizes.
const VOLUMES_TIMEOUT: Duration = Duration::from_secs(6);
/// Deadline for another node to remove a volume. Deleting many files is slow.
const REMOVE_VOLUME_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn examine(
    local_node: &Node,
    node: NodeId,
    addr: &str,
    mend: bool,
) -> Result<DriftReport, String> {
    if node == local_node.id {
        return Ok(local_node.agent.examine(mend).await);
    }
    match ask(
        local_node,
        node,
        addr,
        &ControlRequest::Examine { mend },
        DRIFT_CHECK_TIMEOUT,
    )
    .await?
    {
        ControlResponse::Examined(examination) => Ok(*examination),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn images(
    local_node: &Node,
    node: NodeId,
    addr: &str,
) -> Result<Vec<HeldImage>, String> {
    if node == local_node.id {
        return local_node
            .agent
            .images()
            .await
            .map_err(|error| error.to_string());
    }
    match ask(
        local_node,
        node,
        addr,
        &ControlRequest::Images,
        IMAGES_TIMEOUT,
    )
    .await?
    {
        ControlResponse::Images(images) => Ok(images),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn missing_paths(
    local_node: &Node,
    node: NodeId,
    addr: &str,
    paths: Vec<String>,
) -> Result<Vec<String>, String> {
    if node == local_node.id {
        return Ok(local_node.agent.missing_paths(paths).await);
    }
    match ask(
        local_node,
        node,
        addr,
        &ControlRequest::Missing { paths },
        MISSING_PATHS_TIMEOUT,
    )
    .await?
    {
        ControlResponse::Missing(paths) => Ok(paths),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn remove_image(
    local_node: &Node,
    node: NodeId,
    addr: &str,
    image: &str,
) -> Result<(), String> {
    if node == local_node.id {
        let removed = local_node.agent.remove_image(image).await;
        return removed.map_err(|error| error.to_string());
    }
    let control_request = ControlRequest::RemoveImage {
        image: image.to_owned(),
    };
    match ask(
        local_node,
        node,
        addr,
        &control_request,
        REMOVE_IMAGE_TIMEOUT,
    )
    .await?
    {
        ControlResponse::Done => Ok(()),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn prune_images(
    local_node: &Node,
    node: &ClusterNode,
    dry_run: bool,
) -> Result<Vec<HeldImage>, NodeRequestError> {
    if node.id == local_node.id {
        return local_node
            .agent
            .prune_images(dry_run)
            .await
            .map_err(NodeRequestError::new);
    }
    match request(
        local_node,
        node,
        &ControlRequest::PruneImages { dry_run },
        PRUNE_IMAGES_TIMEOUT,
    )
    .await?
    {
        ControlResponse::Images(images) => Ok(images),
        other => Err(NodeRequestError::new(unexpected(&other))),
    }
}

pub(super) async fn import(
    local_node: &Node,
    node: &ClusterNode,
    import_request: ImportRequest,
    time_limit: Duration,
) -> Result<ComposeProject, NodeRequestError> {
    if node.id == local_node.id {
        let step = Box::pin(local_node.agent.volume_service().import(import_request));
        return match tokio::time::timeout(time_limit, step).await {
            Ok(result) => result.map_err(|error| NodeRequestError::new(format!("{error:#}"))),
            Err(_) => Err(NodeRequestError::new(format!(
                "no response within {time_limit:?}"
            ))),
        };
    }
    let control_request = ControlRequest::Import(Box::new(import_request));
    match request(local_node, node, &control_request, time_limit).await? {
        ControlResponse::ComposeProject(project) => Ok(*project),
        other => Err(NodeRequestError::new(unexpected(&other))),
    }
}

pub(super) async fn prepare_build(local_node: &Node, node: &ClusterNode, name: &str) {
    if node.id == local_node.id {
        return local_node.agent.prepare_build(name).await;
    }
    let control_request = ControlRequest::PrepareBuild {
        name: name.to_owned(),
    };
    // A node of an older release refuses this.
    if let Err(error) = request(local_node, node, &control_request, PRUNE_IMAGES_TIMEOUT).await {
        tracing::info!(node = %node.id, %error, "cannot make room for a build");
    }
}

pub(super) async fn slots(
    local_node: &Node,
    node: &ClusterNode,
    slot_request: SlotRequest,
) -> Result<SlotResponse, NodeRequestError> {
    if node.id == local_node.id {
        let response = local_node.agent.serve_slots(slot_request).await;
        return response.map_err(NodeRequestError::new);
    }
    let control_request = ControlRequest::Slots(Box::new(slot_request));
    match request(local_node, node, &control_request, SLOTS_TIMEOUT).await? {
        ControlResponse::Slots(response) => Ok(response),
        other => Err(NodeRequestError::new(unexpected(&other))),
    }
}

pub(super) async fn retained_logs(
    local_node: &Node,
    node: &ClusterNode,
    filter: LogFilter,
) -> Result<Vec<RetainedLog>, NodeRequestError> {
    if node.id == local_node.id {
        return local_node
            .agent
            .retained_logs(filter)
            .await
            .map_err(NodeRequestError::new);
    }
    match request(
        local_node,
        node,
        &ControlRequest::RetainedLogs(filter),
        LIST_LOGS_TIMEOUT,
    )
    .await?
    {
        ControlResponse::RetainedLogs(logs) => Ok(logs),
        other => Err(NodeRequestError::new(unexpected(&other))),
    }
}

pub(super) async fn retained_log_part(
    local_node: &Node,
    node: &ClusterNode,
    container: String,
    number: u32,
) -> Result<Bytes, NodeRequestError> {
    if node.id == local_node.id {
        let part = local_node.agent.retained_log_part(container, number).await;
        return part.map_err(NodeRequestError::new);
    }
    let control_request = ControlRequest::RetainedLogPart { container, number };
    match request(local_node, node, &control_request, READ_LOG_TIMEOUT).await? {
        ControlResponse::RetainedLogPart(frames) => Ok(frames),
        other => Err(NodeRequestError::new(unexpected(&other))),
    }
}

pub(super) async fn request(
    local_node: &Node,
    node: &ClusterNode,
    control_request: &ControlRequest,
    time_limit: Duration,
) -> Result<ControlResponse, NodeRequestError> {
    if !node.responds() {
        return Err(NodeRequestError::new("it is unreachable"));
    }
    let response = ask(local_node, node.id, &node.addr, control_request, time_limit).await;
    response.map_err(NodeRequestError::new)
}

pub(super) async fn volumes_of(
    local_node: &Node,
    state: &State,
    node: NodeId,
) -> Result<Vec<HeldVolume>, String> {
    if node == local_node.id {
        return match tokio::time::timeout(VOLUMES_TIMEOUT, local_node.agent.volumes()).await {
            Ok(listed) => listed.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no response within {VOLUMES_TIMEOUT:?}")),
        };
    }
    let addr = address_of(state, node)?;
    match ask(
        local_node,
        node,
        &addr,
        &ControlRequest::Volumes,
        VOLUMES_TIMEOUT,
    )
    .await?
    {
        ControlResponse::Volumes(volumes) => Ok(volumes),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn remove_volume(
    local_node: &Node,
    state: &State,
    node: NodeId,
    name: &str,
) -> Result<(), String> {
    if node == local_node.id {
        let removed = local_node.agent.remove_volume(name).await;
        return removed.map_err(|error| error.to_string());
    }
    let addr = address_of(state, node)?;
    let name = name.to_owned();
    let request = ControlRequest::RemoveVolume { name };
    match ask(local_node, node, &addr, &request, REMOVE_VOLUME_TIMEOUT).await? {
        ControlResponse::Done => Ok(()),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn volume_deletion(
    local_node: &Node,
    state: &State,
    node: NodeId,
    request: DeletionRequest,
) -> Result<(), String> {
    if node == local_node.id {
        let handled = local_node
            .agent
            .volume_service()
            .handle_deletion(request)
            .await;
        return handled.map_err(|error| error.to_string());
    }
    let addr = address_of(state, node)?;
    let request = ControlRequest::VolumeDeletion(request);
    match ask(local_node, node, &addr, &request, REMOVE_VOLUME_TIMEOUT).await? {
        ControlResponse::Done => Ok(()),
        other => Err(unexpected(&other)),
    }
}

pub(super) async fn reach_volumes(
    local_node: &Node,
    state: &State,
    node: NodeId,
) -> Result<Pipe, String> {
    if node == local_node.id {
        let (ours, theirs) = tokio::io::duplex(4 * ARCHIVE_CHUNK_BYTES);
        let volumes = local_node.agent.volume_service().clone();
        tokio::spawn(volumes.serve_archive(Box::new(theirs)));
        return Ok(Box::new(ours));
    }
    let addr = address_of(state, node)?;
    engines::open_protocol(&local_node.pool, node, &addr, ARCHIVE).await
}

pub(super) async fn load_history(
    local_node: &Node,
    node: NodeId,
    addr: &str,
    query: HistoryQuery,
) -> Result<LoadHistory, String> {
    if node == local_node.id {
        return Ok(local_node.agent.load_history(query));
    }
    let fetch = async {
        let endpoint = engines::open(&local_node.pool, node, addr).await?;
        load_history_of(endpoint, query).await
    };
    let response = tokio::time::timeout(LOAD_HISTORY_TIMEOUT, fetch).await;
    response.unwrap_or_else(|_| Err(format!("no response within {LOAD_HISTORY_TIMEOUT:?}")))
}

fn address_of(state: &State, node: NodeId) -> Result<String, String> {
    let found = state.node(node).map(|node| node.addr.clone());
    found.ok_or_else(|| format!("node {node} is not in the cluster"))
}

/// Sends a control request to another node. A refusal is returned as an error.
async fn ask(
    local_node: &Node,
    node: NodeId,
    addr: &str,
    control_request: &ControlRequest,
    time_limit: Duration,
) -> Result<ControlResponse, String> {
    match peers::ask(&local_node.pool, node, addr, control_request, time_limit).await {
        Ok(ControlResponse::Refused(reason)) => Err(reason),
        Ok(response) => Ok(response),
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn unexpected(response: &ControlResponse) -> String {
    format!("unexpected response: {response:?}")
}
