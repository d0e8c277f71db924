//! Attaches standalone containers to the cluster's networks.
//!
//! The engine knows a cluster network only under a different name, and does not allocate its
//! addresses. So for each request an address is reserved with the managers, and the request is
//! rewritten before it is forwarded to the engine.

mod body;

use std::time::Duration;

use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use swarmr_api_types::uri::encode;
use swarmr_engine_client::json_path::{entry, field, text};
use swarmr_engine_client::versions::Gap;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::{ApiVersion, Query};
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::attachment::{AttachError, ReservedAttachment};
use swarmr_spec::RequestId;
use swarmr_spec::network::is_nodes_own;
use swarmr_state::objects::standalone::AttachRequest;

use self::body::{CreateBody, fill_endpoint, requested_addresses};
use super::Catalog;
use super::engine::{ENGINE_DEADLINE, inspect, is_engine_network, pass_to_engine};
use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

/// From this version on, a container can be created on several networks, each with its own MAC
/// address.
const PER_NETWORK_SETTINGS: ApiVersion = ApiVersion::new(1, 44);
/// Deadline for the engine to connect or remove a container that has not started.
const CHANGE_DEADLINE: Duration = Duration::from_secs(60);
const LABEL_TASK: &str = "com.docker.swarm.task.id";
const ADDRESS: [&str; 2] = ["IPAMConfig", "IPv4Address"];

/// `POST /containers/create`.
pub(crate) async fn create_container(api: &Api, mut req: BufferedRequest) -> HandlerResult {
    // Forward an unparsable body unchanged, so that the engine reports the error.
    let Ok(mut body) = lenient::as_sent(&req.body).map(CreateBody::new) else {
        return Ok(api.engine.pass(&req).await?);
    };
    let engine_version = api.engine.newest_version().await?;
    if let Some(network) = body.secondary_network_with_mac_address() {
        let what = format!("MacAddress on the additional network {network}");
        Gap::new(req.version, engine_version).require(PER_NETWORK_SETTINGS.minor, &what)?;
    }
    let mut reserved = Vec::new();
    for name in body.networks() {
        if let Some(attachment) = reserve(api, &name, body.endpoint(&name)).await? {
            body.attach(&name, &attachment);
            reserved.push(attachment);
        }
    }
    let deferred = if engine_version < PER_NETWORK_SETTINGS {
        body.split_off_secondary_endpoints()
    } else {
        Vec::new()
    };
    if reserved.is_empty() && deferred.is_empty() {
        return Ok(api.engine.pass(&req).await?);
    }
    // The request keeps the client's API version, and older versions do not read the MAC address
    // from the endpoint settings.
    if req.version < PER_NETWORK_SETTINGS {
        body.copy_mac_address_to_container();
    }
    let overlays = reserved.iter().filter_map(|it| it.overlay.as_ref());
    if let Some((overlay, control)) = overlays
        .min_by_key(|it| it.internal)
        .zip(api.control.standalone())
    {
        let requested = body.name_servers();
        body.replace_name_servers(control.name_servers(overlay, &requested));
    }
    set_body(&mut req, &body.into_value());
    let (status, created) = api.engine.read(api.engine.pass(&req).await?).await?;
    if let Some(id) = created["Id"].as_str().filter(|_| status.is_success()) {
        connect_deferred(api, id, deferred).await?;
        if !reserved.is_empty() {
            refresh(api).await;
        }
    }
    reply::json(status, &created)
}

/// `POST /networks/{name}/connect` and `POST /networks/{name}/disconnect`.
pub(crate) async fn connect(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let path = req.target.split('?').next().unwrap_or_default();
    let is_disconnect = path.trim_end_matches('/').ends_with("/disconnect");
    let Ok(body) = lenient::as_sent(&req.body) else {
        return pass_to_engine(api, req, name).await;
    };
    let container = field(&body, "Container").and_then(Value::as_str);
    let container = container.unwrap_or_default();
    let response = if is_disconnect {
        let catalog = Catalog::cached(api);
        let network = if is_engine_network(api, name).await {
            None
        } else {
            catalog.find(name)?
        };
        let Some(network) = network else {
            return pass_to_engine(api, req, name).await;
        };
        inspect_standalone(api, container).await?;
        let request = post(req.version, &network.engine_name(), "disconnect", &body);
        let response = api.engine.pass(&request).await?;
        refresh(api).await;
        response
    } else {
        let mut endpoint = field(&body, "EndpointConfig").cloned().unwrap_or_default();
        if !text(&endpoint, &["MacAddress"]).is_empty() {
            let gap = Gap::new(req.version, api.engine.newest_version().await?);
            gap.require(PER_NETWORK_SETTINGS.minor, "EndpointConfig.MacAddress")?;
        }
        let Some(mut attachment) = reserve(api, name, Some(&endpoint)).await? else {
            return pass_to_engine(api, req, name).await;
        };
        let found = inspect_standalone(api, container).await?;
        let previous = &found["NetworkSettings"]["Networks"][&attachment.engine_name];
        let is_running = found["State"]["Running"] == true;
        if is_running && !text(previous, &["EndpointID"]).is_empty() {
            let message = format!("container {container} is already attached to network {name}");
            return Err(ApiError::new(StatusCode::CONFLICT, message));
        }
        // Keep the address, because the container's own MAC address may be derived from it.
        if text(&endpoint, &ADDRESS).is_empty() && !text(previous, &ADDRESS).is_empty() {
            *entry(&mut endpoint, &ADDRESS) = text(previous, &ADDRESS).into();
            attachment = reserve(api, name, Some(&endpoint))
                .await?
                .unwrap_or(attachment);
        }
        fill_endpoint(&mut endpoint, &attachment, true);
        let body = json!({"Container": container, "EndpointConfig": endpoint});
        let request = post(req.version, &attachment.engine_name, "connect", &body);
        let mut response = api.engine.pass(&request).await?;
        // The engine has checked the new settings of a stopped container, but kept the old ones.
        if response.status().is_success() && !is_running && previous.is_object() {
            let disconnect = post(req.version, &attachment.engine_name, "disconnect", &body);
            response = api.engine.pass(&disconnect).await?;
            if response.status().is_success() {
                response = api.engine.pass(&request).await?;
            }
        }
        refresh(api).await;
        response
    };
    Ok(response)
}

/// Waits until the DNS names of a just-started container resolve. Returns immediately if the
/// container cannot be on a cluster network.
pub(crate) async fn register_started(api: &Api) {
    let assignment = api.control.assignment();
    if assignment.is_some_and(|it| it.attachments.is_some()) {
        refresh(api).await;
    }
}

async fn refresh(api: &Api) {
    if let Some(control) = api.control.standalone() {
        control.refresh().await;
    }
}

/// Reserves an address on the cluster network `name`. Returns `None` if `name` is not a cluster
/// network.
async fn reserve(
    api: &Api,
    name: &str,
    endpoint: Option<&Value>,
) -> Result<Option<ReservedAttachment>, ApiError> {
    let is_mode = matches!(name, "" | "default") || name.starts_with("container:");
    let Some(control) = api.control.standalone() else {
        return Ok(None);
    };
    if is_mode || is_nodes_own(name) || is_engine_network(api, name).await {
        return Ok(None);
    }
    let catalog = Catalog::cached(api);
    let (address, address6) = requested_addresses(endpoint, name)?;
    let request = AttachRequest {
        id: RequestId::from_bits(api.control.fresh_id()),
        network: name.to_owned(),
        address,
        address6,
    };
    match control.reserve(request).await {
        Ok(attachment) => Ok(Some(attachment)),
        Err(AttachError::NoSuchNetwork) => Ok(None),
        Err(AttachError::Rejected(rejected)) => Err(rejected.into()),
        // The managers are unavailable, but they are not needed for a network that the engine
        // itself has, such as a Docker Swarm network.
        Err(AttachError::Unavailable(_))
            if catalog.find(name)?.is_none() && inspect(api, name).await.is_some() =>
        {
            Ok(None)
        }
        Err(AttachError::Unavailable(why)) => Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("cannot attach a container to network {name}: {why}"),
        )),
    }
}

/// Inspects a container, and rejects a task's. A task's addresses are part of the cluster state,
/// so only a service update can change them.
async fn inspect_standalone(api: &Api, container: &str) -> Result<Value, ApiError> {
    let path = format!("/containers/{}/json", encode(container));
    let request = api
        .engine
        .ask(Method::GET, &path, HeaderMap::new(), ENGINE_DEADLINE);
    let (_, found) = request.await?;
    match found["Config"]["Labels"].get(LABEL_TASK) {
        None => Ok(found),
        Some(_) => Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!(
                "container {container} belongs to a task; change its networks with \"service \
                 update --network-add\" or \"--network-rm\""
            ),
        )),
    }
}

/// Connects a new container to the networks that an old engine could not create it on. If that
/// fails, the container is removed, as if it had never been created.
async fn connect_deferred(
    api: &Api,
    container: &str,
    endpoints: Vec<(String, Value)>,
) -> Result<(), ApiError> {
    for (network, endpoint) in endpoints {
        let body = json!({"Container": container, "EndpointConfig": endpoint});
        let request = post(ApiVersion::OURS, &network, "connect", &body);
        let response = tokio::time::timeout(CHANGE_DEADLINE, api.engine.pass(&request)).await;
        let response = response.map_err(|_| api.engine.timeout_error(CHANGE_DEADLINE))??;
        let (status, message) = api.engine.read(response).await?;
        if !status.is_success() {
            let path = format!("/containers/{container}?v=true");
            let removal = api
                .engine
                .ask(Method::DELETE, &path, HeaderMap::new(), CHANGE_DEADLINE);
            removal.await?;
            return Err(swarmr_http_server::error::engine_message(status, &message));
        }
    }
    Ok(())
}

fn post(version: ApiVersion, network: &str, action: &str, body: &Value) -> BufferedRequest {
    let mut request = BufferedRequest {
        version,
        method: Method::POST,
        target: format!("/networks/{}/{action}", encode(network)),
        query: Query::parse(None),
        headers: HeaderMap::new(),
        body: bytes::Bytes::new(),
    };
    let json = HeaderValue::from_static("application/json");
    request.headers.insert(header::CONTENT_TYPE, json);
    set_body(&mut request, body);
    request
}

fn set_body(request: &mut BufferedRequest, body: &Value) {
    request.body = body.to_string().into();
    request.headers.remove(header::CONTENT_LENGTH);
}
