//! The volumes of all nodes: `/swarmr/v1/volumes`. Docker's `/volumes` remains the local engine's.

pub(crate) mod archive;
pub(crate) mod backups;
pub(crate) mod coverage;
pub(crate) mod deletion;
pub(crate) mod protection;
mod prune;

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use hyper::StatusCode;
use swarmr_api_types::image::NodeError;
use swarmr_api_types::route::filters;
use swarmr_api_types::route::volume_action::Verb;
use swarmr_api_types::volume::{Volume, VolumeList, render, render_all};
use swarmr_control::volumes::moves::check_binding;
use swarmr_control::volumes::requested_node;
use swarmr_control::{compute, operations};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::NodeId;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{Op, Rejected, State};

use crate::HandlerResult;
use crate::context::Api;

pub(crate) use prune::{ANONYMOUS_ONLY_SINCE, prune};

/// Nodes that are queried concurrently.
const CONCURRENCY: usize = 32;

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::VOLUMES)?;
    let state = api.read().await?;
    let render = || {
        let names = state.volume_names().into_iter();
        render_all(
            names.filter(|name| filters.matches_substring("name", name)),
            &state,
        )
    };
    let mut volumes = compute::run(render).await;
    let nodes = filters.values("node").iter();
    let nodes: Vec<NodeId> = nodes
        .filter_map(|node| Some(state.find_node(node).ok()?.id))
        .collect();
    volumes.retain_mut(|volume| {
        volume.copies.retain(|copy| {
            filters.fits("driver", |driver| copy.driver == driver)
                && (nodes.contains(&copy.node_id) || filters.fits("node", |node| copy.node == node))
        });
        !volume.copies.is_empty()
            && filters.fits("service", |service| {
                volume.services.iter().any(|it| it == service)
            })
    });
    let errors = if req.query.strict_flag("size")? {
        add_sizes(api, &state, &mut volumes).await
    } else {
        Vec::new()
    };
    compute::in_place(|| reply::ok(&VolumeList { volumes, errors }))
}

pub(crate) async fn inspect(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let mut volumes = [render(name, &state)];
    if volumes[0].copies.is_empty() {
        let name = name.to_owned();
        return Err(Rejected::NotFound {
            kind: Kind::Volume,
            name,
        }
        .into());
    }
    if req.query.strict_flag("size")? {
        add_sizes(api, &state, &mut volumes).await;
    }
    reply::ok(&volumes[0])
}

/// Adds the details that only the nodes have. Returns the nodes that did not respond.
async fn add_sizes(api: &Api, state: &State, volumes: &mut [Volume]) -> Vec<NodeError> {
    let copies = volumes.iter().flat_map(|volume| &volume.copies);
    let ids: BTreeSet<NodeId> = copies.map(|copy| copy.node_id).collect();
    let nodes: Vec<_> = ids
        .into_iter()
        .filter_map(|id| state.node(id).cloned())
        .collect();
    let queries = futures::stream::iter(nodes).map(|node| async move {
        let reported = if !node.responds() {
            Err("the node does not respond".to_owned())
        } else {
            api.control.volumes_of(node.id).await
        };
        (node, reported)
    });
    let by_name = volumes.iter_mut().map(|it| (it.name.clone(), it));
    let mut by_name: BTreeMap<String, &mut Volume> = by_name.collect();
    let mut errors = Vec::new();
    for (node, reported) in queries.buffered(CONCURRENCY).collect::<Vec<_>>().await {
        let reported = reported.unwrap_or_else(|error| {
            let hostname = node.description.hostname.clone();
            errors.push(NodeError { hostname, error });
            Vec::new()
        });
        for reported in reported {
            let volume = by_name.get_mut(&reported.name);
            let copy =
                volume.and_then(|it| it.copies.iter_mut().find(|copy| copy.node_id == node.id));
            if let Some(copy) = copy {
                copy.size = reported.size;
                copy.mountpoint = reported.mountpoint;
                copy.labels = reported.labels;
            }
        }
    }
    errors
}

pub(crate) async fn change(
    api: &Api,
    req: &BufferedRequest,
    name: &str,
    verb: Verb,
) -> HandlerResult {
    let state = api.read().await?;
    let action = match (verb, requested_node(&state, req.query.get("node"))?) {
        (Verb::Bind, Some(node)) => {
            check_binding(&state, name, node, req.query.strict_flag("force")?)?;
            VolumeAction::Bind { node }
        }
        (Verb::Bind, None) => return Err(ApiError::bad_request("the parameter node is required")),
        (Verb::Move, _) => {
            let force = req.query.strict_flag("force")?;
            operations::begin_move(api, name, req.query.get("node"), force).await?;
            return reply::empty(StatusCode::OK);
        }
        (Verb::Release, None) => VolumeAction::Release,
        (Verb::CancelMove, None) => VolumeAction::CancelMove,
        (Verb::Release | Verb::CancelMove, Some(_)) => {
            return Err(ApiError::bad_request(
                "this request takes no parameter node",
            ));
        }
    };
    let name = name.to_owned();
    api.propose(Op::ChangeVolume { name, action }).await?;
    reply::empty(StatusCode::OK)
}
