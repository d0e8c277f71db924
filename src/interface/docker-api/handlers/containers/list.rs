//! Lists the containers of all nodes.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use serde_json::Value;
use swarmr_api_types::uri::encode;
use swarmr_control::status::name;
use swarmr_engine_client::Engine;
use swarmr_http_server::error::{ApiError, engine_message};
use swarmr_http_server::filters::Filters;
use swarmr_http_server::query::{ApiVersion, Query};
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_protocol::status::Unavailable;
use swarmr_spec::container::LABEL_SANDBOX;
use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::{Node, State};

use super::{ENGINE_DEADLINE, Target, location, target};
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::networks::{Catalog, Translation};

/// Deadline for another node to list its containers.
const LIST_DEADLINE: Duration = Duration::from_secs(3);
/// Replaces `LIST_DEADLINE` if the client requests container sizes, which the engine has to
/// compute.
const SIZES_DEADLINE: Duration = Duration::from_secs(30);
/// Number of nodes that are queried concurrently.
const CONCURRENCY: usize = 64;
/// Response header that names the nodes whose containers are missing from the list.
const MISSING: HeaderName = HeaderName::from_static("x-swarmr-missing-nodes");
const LABEL_TASK: &str = "com.docker.swarm.task.id";
const IS_TASK: &str = "is-task";

/// Lists this node's containers, followed by the task containers of other nodes.
pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let state = api.local_state();
    let translation = Translation::new(&Catalog::cached(api));
    let is_restricted = api.caller.namespaces().is_some();
    let here = match api.local_node_if_cluster_wide() {
        Some(here) if is_restricted || state.nodes().len() > 1 => here,
        None if is_restricted => return Err(Unavailable::NotInCluster.into()),
        _ => return list_local(api, req, &translation).await,
    };
    let mut list_query = ListQuery::read(api, here, &state, req).await?;
    translation.extend_filter(&mut list_query.filters);
    let others = state.nodes().filter(|node| {
        node.id != here && list_query.includes(node.id) && state.tasks_on(node.id).next().is_some()
    });
    let others: Vec<Arc<Node>> = others.cloned().collect();
    let local = async {
        if list_query.includes(here) {
            list_query.list(&api.engine, here, ENGINE_DEADLINE).await
        } else {
            Ok((StatusCode::OK, Value::Array(Vec::new())))
        }
    };
    let remote = futures::stream::iter(others)
        .map(|node| list_query.list_of(api, node))
        .buffered(CONCURRENCY)
        .collect::<Vec<_>>();
    let (local, remote) = tokio::join!(local, remote);
    let (status, local) = local?;
    let Value::Array(mut all) = local else {
        // The local engine rejected the request, so the others would too.
        return reply::json(status, &local);
    };
    let mut missing = Vec::new();
    let mut found = Vec::new();
    for listed in remote {
        match listed {
            Ok(containers) => found.extend(containers),
            Err(hostname) => missing.push(hostname),
        }
    }
    found.sort_by_key(|container| std::cmp::Reverse(created(container)));
    all.extend(found);
    if let Some(limit) = list_query.limit {
        all.sort_by_key(|container| std::cmp::Reverse(created(container)));
        all.truncate(limit);
    }
    for container in &mut all {
        super::viewer::redact(api, container);
    }
    let render = move |mut container: Value| {
        translation.apply(&mut container);
        super::redact::secret_command(&mut container);
        Some(container)
    };
    let mut response = chunked::list(all, render).await?;
    if let Ok(missing) = HeaderValue::from_str(&missing.join(","))
        && !missing.is_empty()
    {
        response.headers_mut().insert(MISSING, missing);
    }
    Ok(response)
}

/// Lists containers without querying other nodes.
async fn list_local(api: &Api, req: &BufferedRequest, translation: &Translation) -> HandlerResult {
    let mut request = req.clone();
    let mut is_task = None;
    // Forward unparsable filters unchanged, so that the engine reports the error.
    if let Ok(mut filters) = Filters::read(req.query.get("filters"))
        && (filters.has("network") || filters.has(IS_TASK))
    {
        is_task = take_is_task(&mut filters)?;
        translation.extend_filter(&mut filters);
        let query = req.query.with("filters", &filters.to_json());
        request.target = format!("/containers/json?{query}");
    }
    let mut limit = limit_of(&req.query);
    let (status, mut containers) = loop {
        let response = api.engine.pass(&request).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        let (status, mut containers) = api.engine.read(response).await?;
        let is_short = keep_listed(&mut containers, limit_of(&req.query), |container| {
            !is_sandbox(container) && matches_is_task(container, is_task)
        });
        if !is_short || limit.take().is_none() {
            break (status, containers);
        }
        let query = request.target.split_once('?').map(|(_, query)| query);
        request.target = format!("/containers/json?{}", unlimited(&Query::parse(query)));
    };
    for container in containers.as_array_mut().into_iter().flatten() {
        translation.apply(container);
        super::redact::secret_command(container);
        super::viewer::redact(api, container);
    }
    reply::json(status, &containers)
}

/// Takes a filter that the engine cannot apply, because it recognizes only Docker Swarm's tasks.
fn take_is_task(filters: &mut Filters) -> Result<Option<bool>, ApiError> {
    let is_task = filters.flag(IS_TASK)?;
    filters.take(IS_TASK);
    Ok(is_task)
}

fn matches_is_task(container: &Value, is_task: Option<bool>) -> bool {
    is_task.is_none_or(|wanted| wanted == container["Labels"].get(LABEL_TASK).is_some())
}

fn is_sandbox(container: &Value) -> bool {
    container["Labels"].get(LABEL_SANDBOX).is_some()
}

fn limit_of(query: &Query) -> Option<usize> {
    query.get("limit")?.parse().ok().filter(|limit| *limit > 0)
}

/// Returns the query for all containers of which `query` selects the newest.
fn unlimited(query: &Query) -> String {
    Query::parse(Some(&query.with("limit", "0"))).with("all", "1")
}

/// Removes the hidden containers from an engine's list. Returns whether the engine counted them
/// towards `limit`, and so may have left out others.
fn keep_listed(list: &mut Value, limit: Option<usize>, is_listed: impl Fn(&Value) -> bool) -> bool {
    let Value::Array(containers) = list else {
        return false;
    };
    let sent = containers.len();
    containers.retain(is_listed);
    if let Some(limit) = limit {
        containers.sort_by_key(|container| std::cmp::Reverse(created(container)));
        containers.truncate(limit);
    }
    limit == Some(sent) && containers.len() < sent
}

/// Returns the creation time as a Unix timestamp.
fn created(container: &Value) -> i64 {
    container["Created"].as_i64().unwrap_or_default()
}

/// The selection of containers to list.
struct ListQuery {
    version: ApiVersion,
    query: Query,
    filters: Filters,
    /// If not empty, only these nodes' containers are listed.
    nodes: Vec<NodeId>,
    bounds: Vec<Bound>,
    is_task: Option<bool>,
    /// Maximum number of containers, newest first.
    limit: Option<usize>,
    deadline: Duration,
    /// If set, only the containers of the tasks in this state are listed.
    restricted_state: Option<Arc<State>>,
}

/// A `before=` or `since=` filter, which selects containers created before or after a reference
/// container.
struct Bound {
    key: &'static str,
    container: String,
    /// The reference container's node, whose engine can compare with nanosecond precision.
    node: NodeId,
    /// The reference container's creation time, as a Unix timestamp.
    created: i64,
}

impl Bound {
    async fn find(
        api: &Api,
        here: NodeId,
        key: &'static str,
        reference: &str,
    ) -> Result<Self, ApiError> {
        let path = format!("/containers/{}/json", encode(reference));
        let remote = target(api, &path).await?;
        let send_request = async |engine: &Engine, path: &str| {
            let req = engine.ask(Method::GET, path, HeaderMap::new(), LIST_DEADLINE);
            req.await.map_err(ApiError::from)
        };
        let (node, (status, found)) = match remote {
            Target::Remote(remote) => {
                let engine = api.engine.of_node(&remote.node, api.control.clone());
                (remote.node.id, send_request(&engine, &remote.path).await?)
            }
            Target::Local(path) => (here, send_request(&api.engine, &path).await?),
        };
        if !status.is_success() {
            return Err(engine_message(status, &found));
        }
        let created = found["Created"].as_str();
        let created = created.and_then(|at| at.parse::<Timestamp>().ok());
        let created = created.ok_or_else(|| {
            ApiError::engine_unreachable(format!("cannot determine when {reference} was created"))
        })?;
        Ok(Self {
            key,
            container: found["Id"].as_str().unwrap_or(reference).to_owned(),
            node,
            created: created.0.div_euclid(1_000_000_000),
        })
    }

    /// Returns whether another node's container is within the bound. Lists have a resolution of one second, so a
    /// container from the same second is included.
    fn includes(&self, container: &Value) -> bool {
        match self.key {
            "before" => created(container) <= self.created,
            _ => created(container) >= self.created,
        }
    }
}

impl ListQuery {
    async fn read(
        api: &Api,
        here: NodeId,
        state: &Arc<State>,
        req: &BufferedRequest,
    ) -> Result<Self, ApiError> {
        let mut filters = Filters::read(req.query.get("filters"))?;
        let nodes = filters.take("node");
        let nodes = nodes
            .iter()
            .map(|name| state.find_node(name).map(|node| node.id))
            .collect::<Result<_, _>>()?;
        let mut bounds = Vec::new();
        for key in ["before", "since"] {
            for reference in filters.take(key) {
                bounds.push(Bound::find(api, here, key, &reference).await?);
            }
        }
        Ok(Self {
            version: req.version,
            query: req.query.clone(),
            is_task: take_is_task(&mut filters)?,
            filters,
            nodes,
            bounds,
            limit: limit_of(&req.query),
            restricted_state: api.caller.namespaces().map(|_| state.clone()),
            deadline: if req.query.loose_flag("size") {
                SIZES_DEADLINE
            } else {
                LIST_DEADLINE
            },
        })
    }

    fn includes(&self, node: NodeId) -> bool {
        self.nodes.is_empty() || self.nodes.contains(&node)
    }

    fn is_visible(&self, node: NodeId, container: &Value) -> bool {
        let Some(state) = &self.restricted_state else {
            return !is_sandbox(container);
        };
        let task = container["Labels"][LABEL_TASK].as_str();
        let task = task.and_then(|id| state.task(id.parse::<TaskId>().ok()?));
        let id = container["Id"].as_str().unwrap_or_default();
        task.is_some_and(|task| task.node == Some(node) && location::has_container(task, id))
    }

    /// Queries a node's engine, and applies the filters that it cannot apply itself.
    async fn list(
        &self,
        engine: &Engine,
        node: NodeId,
        deadline: Duration,
    ) -> Result<(StatusCode, Value), ApiError> {
        let mut filters = self.filters.clone();
        let (local_bounds, others): (Vec<&Bound>, Vec<&Bound>) =
            self.bounds.iter().partition(|bound| bound.node == node);
        for bound in local_bounds {
            filters.add(bound.key, &bound.container);
        }
        let query = self.query.with("filters", &filters.to_json());
        let send_request = async |query: &str| {
            let target = format!("/containers/json?{query}");
            let headers = HeaderMap::new();
            let req =
                engine.request_in_version(self.version, Method::GET, &target, headers, deadline);
            req.await
        };
        let is_listed = |container: &Value| {
            self.is_visible(node, container)
                && matches_is_task(container, self.is_task)
                && others.iter().all(|bound| bound.includes(container))
        };
        let (mut status, mut response) = send_request(&query).await?;
        if keep_listed(&mut response, self.limit, is_listed) {
            (status, response) = send_request(&unlimited(&Query::parse(Some(&query)))).await?;
            keep_listed(&mut response, self.limit, is_listed);
        }
        Ok((status, response))
    }

    /// Lists another node's task containers. On failure, returns the node's name.
    async fn list_of(&self, api: &Api, node: Arc<Node>) -> Result<Vec<Value>, String> {
        let hostname = name(&node).to_owned();
        if !node.responds() {
            return Err(hostname);
        }
        let engine = api.engine.of_node(&node, api.control.clone());
        let why = match self.list(&engine, node.id, self.deadline).await {
            Ok((_, Value::Array(containers))) => return Ok(containers),
            Ok((status, response)) => format!("{status}: {}", response["message"]),
            Err(error) => error.body.message,
        };
        tracing::warn!(node = %hostname, why, "omitting a node's containers from the list");
        Err(hostname)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn hidden_containers_do_not_use_up_the_limit() {
        let sandbox = json!({"Id": "s", "Labels": {LABEL_SANDBOX: ""}});
        let new = json!({"Id": "n", "Labels": null});
        let old = json!({"Id": "o"});
        let kept = |mut list: Value, limit| {
            let is_short = keep_listed(&mut list, limit, |it| !is_sandbox(it));
            (list, is_short)
        };
        assert_eq!(kept(json!([new, sandbox]), None), (json!([new]), false));
        assert_eq!(kept(json!([new, sandbox]), Some(3)), (json!([new]), false));
        assert_eq!(kept(json!([new, sandbox]), Some(2)), (json!([new]), true));
        assert_eq!(
            kept(json!([sandbox, new, old]), Some(1)),
            (json!([new]), false)
        );
    }
}
