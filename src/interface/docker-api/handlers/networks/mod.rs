//! Handlers for networks, both the cluster's and the local engine's.

mod attach;
mod catalog;
mod engine;
mod prune;
mod translate;

use std::time::Duration;

use hyper::StatusCode;
use swarmr_api_types::format::escape_controls;
use swarmr_api_types::route::filters;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use tokio::time::timeout;

pub(crate) use self::attach::{connect, create_container, register_started};
pub(crate) use self::catalog::Catalog;
use self::engine::{
    engine_networks, instance, is_engine_network_name, pass_to_engine, require_admin,
};
pub(crate) use self::prune::{prune, replay_prune};
pub(crate) use self::translate::Translation;
use swarmr_api_types as wire;
use swarmr_api_types::{ErrorCode, NetworkCreate, NetworkCreated};
use swarmr_control::compute;
use swarmr_control::request::WriteError;
use swarmr_spec::NetworkId;
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::validate::network_warnings;
use swarmr_state::{AnyNetwork, Op, Rejected, State};

use crate::context::Api;
use crate::http::lenient;
use crate::{HandlerResult, admit};

/// How long the removal of a network waits for the tasks on it to stop: twice the default grace
/// period.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// Deadline for a node to report that a standalone container has stopped.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::NETWORKS)?;
    filters.check_allowed_values("type", &["custom", "builtin"])?;
    let dangling = filters.flag("dangling")?;
    let catalog = Catalog::read(api).await;
    let mut networks: Vec<_> = compute::in_place(|| {
        let dangling = dangling.map(|is_dangling| (is_dangling, catalog.in_use()));
        let is_selected = |id| {
            dangling
                .as_ref()
                .is_none_or(|(is_dangling, used)| *is_dangling != used.contains(&id))
        };
        catalog
            .networks()
            .filter(|network| is_selected(network.id()))
            .map(wire::network::render_any)
            .filter(|network| matches_filters(network, &filters))
            .filter_map(|network| serde_json::to_value(network).ok())
            .collect()
    });
    if filters.fits("scope", |scope| scope == "local") {
        networks.extend(engine_networks(api, req.query.get("filters")).await);
    }
    chunked::list(networks, Some).await
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let create: NetworkCreate = lenient::read(&req.body)?;
    let name = create.name.clone();
    let is_overlay = create.driver == "overlay";
    if !is_overlay && (create.scope != "swarm" || create.config_only) {
        require_admin(api)?;
        let catalog = Catalog::cached(api);
        if catalog.networks().any(|network| network.name() == name) {
            return Err(name_taken(&name, "in the cluster"));
        }
        return Ok(api.engine.pass(req).await?);
    }
    let id = NetworkId::from_bits(api.control.fresh_id());
    let (op, warnings) = creation(id, create)?;
    if is_engine_network_name(api, &name).await {
        return Err(name_taken(&name, "on this node's engine"));
    }
    api.propose(op).await.map_err(|error| {
        if matches!(error, WriteError::Rejected(Rejected::NameTaken { .. })) {
            return name_taken(&name, "in the cluster");
        }
        let mut error = ApiError::from(error);
        // Docker returns 403 for these errors, but only on this endpoint.
        if matches!(
            error.body.code,
            Some(ErrorCode::NotManager | ErrorCode::NotInCluster)
        ) {
            error.status = StatusCode::FORBIDDEN;
        }
        error
    })?;
    let created = NetworkCreated {
        id: id.to_string(),
        warning: warnings
            .iter()
            .map(|it| escape_controls(it))
            .collect::<Vec<_>>()
            .join("\n"),
    };
    reply::json(StatusCode::CREATED, &created)
}

/// Starts with Docker's words, which scripts look for.
fn name_taken(name: &str, place: &str) -> ApiError {
    ApiError::new(
        StatusCode::CONFLICT,
        format!("network with name {name} already exists {place}; remove it or use another name"),
    )
}

/// Returns the operation that creates a network of the cluster, with its warnings.
pub(crate) fn creation(
    id: NetworkId,
    create: NetworkCreate,
) -> Result<(Op, Vec<String>), ApiError> {
    let mut warnings = Vec::new();
    let op = if create.driver == "overlay" || create.driver.is_empty() {
        let options = create.ipam.as_ref().and_then(|it| it.options.as_ref());
        if options.is_some_and(|it| !it.is_empty()) {
            warnings.push("IPAM.Options: the default address driver has no options".to_owned());
        }
        let spec = Box::new(admit::network(create)?);
        warnings.extend(network_warnings(&spec).iter().map(ToString::to_string));
        Op::CreateNetwork { id, spec }
    } else {
        Op::CreateLocalNetwork {
            id,
            spec: Box::new(admit::local_network(create)?),
        }
    };
    Ok((op, warnings))
}

pub(crate) async fn inspect(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let scope = req.query.get("scope").unwrap_or_default();
    // Docker's client looks up the networks of a service in this scope and then uses their ids.
    if scope == "swarm" && is_nodes_own(name) {
        return reply::ok(&wire::network::render_predefined(name));
    }
    if !matches!(scope, "" | "swarm") {
        return pass_to_engine(api, req, name).await;
    }
    let catalog = Catalog::read(api).await;
    let Some(network) = catalog.find(name)? else {
        return pass_to_engine(api, req, name).await;
    };
    let verbose = req.query.loose_flag("verbose");
    let mut rendered = compute::in_place(|| catalog.describe(network, api.here(), verbose));
    // Workers, and clients of some namespaces, do not know all addresses.
    if let AnyNetwork::Overlay(overlay) = network
        && req.version >= ApiVersion::new(1, 52)
        && catalog.state().is_some()
        && api.caller.namespaces().is_none()
    {
        rendered.status = Some(wire::network::NetworkUsage::of(overlay));
    }
    if let Some(instance) = instance(api, network).await {
        let containers = rendered.containers.get_or_insert_default();
        containers.extend(instance.containers.unwrap_or_default());
        // A network with a node-local driver has different addresses and options on each node, so
        // show this node's.
        if matches!(network, AnyNetwork::Local(_)) {
            rendered.ipam = instance.ipam;
            rendered.options = instance.options;
            rendered.enable_ipv6 = instance.enable_ipv6;
        }
    }
    reply::ok(&rendered)
}

pub(crate) async fn remove(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let catalog = Catalog::read(api).await;
    let Some(network) = catalog.find(name)? else {
        return pass_to_engine(api, req, name).await;
    };
    let id = network.id();
    // Wait before proposing. A rejection is stored under the request's idempotency key, so the
    // proposal cannot be retried.
    if let Some(limit) = catalog.state().and_then(|state| release_limit(state, id)) {
        let mut states = api.control.watch_state();
        let unused = states.wait_for(|state| state.network_user(id).is_none());
        // If the network is still in use after the timeout, the proposal is rejected with an error
        // that names what uses it.
        let _ = timeout(limit, unused).await;
    }
    api.propose(Op::RemoveNetwork { id }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

/// How long to wait for a network to become unused; `None` if waiting cannot help.
///
/// Clients remove a service or a container and then its network at once, before the managers
/// know that the containers have stopped.
fn release_limit(state: &State, id: NetworkId) -> Option<Duration> {
    let mut services = state.services();
    let is_named = services.any(|service| state.all_networks_of(&service.spec).contains(&id));
    let mut selectors = state.selector_services();
    let has_selector = selectors.any(|it| it.spec.network == id.to_string());
    let tasks = state.tasks_on_network(id);
    if is_named || has_selector || tasks.iter().any(|task| task.is_wanted()) {
        return None;
    }
    Some(if tasks.is_empty() {
        REPORT_TIMEOUT
    } else {
        TASK_STOP_TIMEOUT
    })
}

fn matches_filters(network: &wire::Network, filters: &Filters) -> bool {
    let labels = network.labels.clone().unwrap_or_default();
    // Unlike other objects, networks match on any part of their id and name.
    filters.matches_substring("id", &network.id)
        && filters.matches_substring("name", &network.name)
        && filters.matches_labels("label", &labels)
        && filters.fits("driver", |driver| driver == network.driver)
        && filters.fits("scope", |scope| scope == "swarm")
        && filters.fits("type", |kind| kind == "custom")
}
