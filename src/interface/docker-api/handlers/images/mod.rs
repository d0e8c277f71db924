//! `/swarmr/v1/images`, which lists and removes the images of all nodes, and tag resolution.

mod force;
mod handover;
mod lookup;
mod registry;
mod resolve;
mod stack;

use std::collections::BTreeMap;

use futures::StreamExt as _;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;

pub(crate) use self::force::resolve_forced_update;
pub(crate) use self::handover::hand_over;
pub(crate) use self::resolve::distribution;

use swarmr_api_types::image::{Image, ImageList, ImageRemoved, ImagesPruned, NodeError};
use swarmr_control::status::name;
use swarmr_protocol::image::HeldImage;
use swarmr_spec::{NodeId, image};

use crate::HandlerResult;
use crate::context::Api;

/// Number of nodes that are queried concurrently.
const CONCURRENCY: usize = 32;
pub(crate) const REGISTRY_AUTH: HeaderName = HeaderName::from_static("x-registry-auth");

/// The images of one node.
struct NodeImages {
    node: NodeId,
    addr: String,
    hostname: String,
    images: Result<Vec<HeldImage>, String>,
}

/// The images of several nodes, with one row for each name of an image.
#[derive(Default)]
struct ImageRows(BTreeMap<(String, String), Image>);

impl ImageRows {
    fn add(&mut self, hostname: &str, images: Vec<HeldImage>) {
        for held_image in images {
            let mut names = held_image.names;
            if names.is_empty() {
                names.push(String::new());
            }
            for name in names {
                let row = self.0.entry((name.clone(), held_image.id.clone()));
                let row = row.or_insert_with(|| Image {
                    id: held_image.id.clone(),
                    name,
                    bytes: held_image.bytes,
                    created_at: held_image.created_at,
                    nodes: Vec::new(),
                });
                row.nodes.push(hostname.to_owned());
            }
        }
    }
}

pub(crate) async fn list(api: &Api) -> HandlerResult {
    let mut rows = ImageRows::default();
    let mut errors = Vec::new();
    for NodeImages {
        hostname, images, ..
    } in images_by_node(api).await?
    {
        match images {
            Ok(images) => rows.add(&hostname, images),
            Err(error) => errors.push(NodeError { hostname, error }),
        }
    }
    let images = rows.0.into_values().collect();
    reply::ok(&ImageList { images, errors })
}

/// Checks that a node has an image, or that its registry does.
pub(crate) async fn check_obtainable(api: &Api, reference: &str) -> Result<(), ApiError> {
    if !api.control.image_holders(reference).await.is_empty() {
        return Ok(());
    }
    let repository = registry::Repository::new(api, &HeaderMap::new(), reference);
    let description = repository.inspect(reference, registry::DEADLINE).await;
    description.map(drop)
}

/// Has each node remove the images that the cluster has brought there and no longer needs.
pub(crate) async fn prune(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let dry_run = req.query.strict_flag("dry-run")?;
    let state = api.read().await?;
    let mut results = futures::stream::iter(state.nodes().cloned())
        .map(|node| async move { (api.control.prune_images(&node, dry_run).await, node) })
        .buffered(CONCURRENCY);
    let mut rows = ImageRows::default();
    let mut errors = Vec::new();
    while let Some((result, node)) = results.next().await {
        match result {
            Ok(images) => rows.add(name(&node), images),
            Err(error) => errors.push(NodeError {
                hostname: name(&node).to_owned(),
                error: error.to_string(),
            }),
        }
    }
    let images = rows.0.into_values().collect();
    reply::ok(&ImagesPruned { images, errors })
}

/// Removes an image, or one of its tags, from every node that has it.
pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    api.check_policy(|policy| policy.change_image(name)).await?;
    let mut removed = ImageRemoved::default();
    for node_images in images_by_node(api).await? {
        let Ok(images) = &node_images.images else {
            continue;
        };
        if !images
            .iter()
            .any(|held_image| matches_reference(held_image, name))
        {
            continue;
        }
        let hostname = node_images.hostname;
        match api
            .control
            .remove_image(node_images.node, &node_images.addr, name)
            .await
        {
            Ok(()) => removed.nodes.push(hostname),
            Err(error) => removed.errors.push(NodeError { hostname, error }),
        }
    }
    if removed == ImageRemoved::default() {
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            format!("no node has an image {name}: \"swarmr image ls\" lists them"),
        ));
    }
    reply::ok(&removed)
}

fn matches_reference(held_image: &HeldImage, name: &str) -> bool {
    let familiar = image::familiar(name);
    let hex = held_image
        .id
        .strip_prefix("sha256:")
        .unwrap_or(&held_image.id);
    held_image.names.contains(&familiar)
        || held_image.id == name
        || (name.len() >= 12 && hex.starts_with(name))
}

async fn images_by_node(api: &Api) -> Result<Vec<NodeImages>, ApiError> {
    let state = api.read().await?;
    let images_by_node = futures::stream::iter(state.nodes().cloned()).map(|node| async move {
        let images = if node.responds() {
            api.control.images(node.id, &node.addr).await
        } else if node.is_down() {
            Err("the node is down".to_owned())
        } else {
            Err("the node's daemon does not respond".to_owned())
        };
        NodeImages {
            node: node.id,
            addr: node.addr.clone(),
            hostname: name(&node).to_owned(),
            images,
        }
    });
    Ok(images_by_node.buffered(CONCURRENCY).collect().await)
}
