//! `/swarmr/v1/images`, which lists the images of all nodes, and tag resolution.

mod force;
mod registry;
mod resolve;

use std::collections::BTreeMap;

use futures::StreamExt as _;
use hyper::StatusCode;
use hyper::header::HeaderName;

pub(crate) use self::force::resolve_forced_update;
pub(crate) use self::resolve::distribution;

use swarmr_api_types::image::{Image, ImageList, ImageRemoved, NodeError};
use swarmr_control::status::name;
use swarmr_protocol::image::HeldImage;
use swarmr_spec::{NodeId, image};

use crate::HandlerResult;
use crate::context::Api;
use crate::http::error::ApiError;
use crate::http::reply;

/// Number of nodes that are queried concurrently.
const AT_ONCE: usize = 32;
pub(crate) const REGISTRY_AUTH: HeaderName = HeaderName::from_static("x-registry-auth");

/// The images of one node.
struct NodeImages {
    node: NodeId,
    addr: String,
    hostname: String,
    images: Result<Vec<HeldImage>, String>,
}

pub(crate) async fn list(api: &Api) -> HandlerResult {
    let mut list = ImageList::default();
    let mut rows: BTreeMap<(String, String), Image> = BTreeMap::new();
    for stock in stocks(api).await? {
        let hostname = stock.hostname;
        let images = match stock.images {
            Ok(images) => images,
            Err(error) => {
                list.errors.push(NodeError { hostname, error });
                continue;
            }
        };
        for held in images {
            let mut names = held.names;
            if names.is_empty() {
                names.push(String::new());
            }
            for name in names {
                let row = rows.entry((name.clone(), held.id.clone()));
                let row = row.or_insert_with(|| Image {
                    id: held.id.clone(),
                    name,
                    bytes: held.bytes,
                    created_at: held.created_at,
                    nodes: Vec::new(),
                });
                row.nodes.push(hostname.clone());
            }
        }
    }
    list.images = rows.into_values().collect();
    reply::ok(&list)
}

/// Removes an image, or one of its tags, from every node that has it.
pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    api.check_policy(|policy| policy.change_image(name)).await?;
    let mut removed = ImageRemoved::default();
    for stock in stocks(api).await? {
        let Ok(images) = &stock.images else { continue };
        if !images.iter().any(|held| is_meant(held, name)) {
            continue;
        }
        let hostname = stock.hostname;
        match api
            .control
            .remove_image(stock.node, &stock.addr, name)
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

fn is_meant(held: &HeldImage, name: &str) -> bool {
    let familiar = image::familiar(name);
    let hex = held.id.strip_prefix("sha256:").unwrap_or(&held.id);
    held.names.contains(&familiar) || held.id == name || (name.len() >= 12 && hex.starts_with(name))
}

async fn stocks(api: &Api) -> Result<Vec<NodeImages>, ApiError> {
    let state = api.read().await?;
    let stocks = futures::stream::iter(state.nodes().cloned()).map(|node| async move {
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
    Ok(stocks.buffered(AT_ONCE).collect().await)
}
