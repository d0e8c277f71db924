//! Remote clients: issues and revokes their certificates.

use hyper::StatusCode;
use swarmr_api_types::client::{ClientCreate, ClientCreated, render};
use swarmr_api_types::route::filters;
use swarmr_api_types::{host_of, join_host_port};
use swarmr_control::clients::{all_addresses, system_time};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_net::identity::Ca;
use swarmr_protocol::status::{LocalNodeState, Unavailable};
use swarmr_spec::remote::validate_client_name;
use swarmr_spec::{ClientId, Nanos};
use swarmr_state::{Cluster, Op};

use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

/// Maximum lifetime of a client certificate, the same as that of the cluster's root.
const MAX_LIFETIME: Nanos = Nanos::from_secs(20 * 365 * 24 * 3600);

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::CLIENTS)?;
    filters.check_allowed_values("role", &["viewer", "operator", "admin"])?;
    let state = api.read().await?;
    let clients = state.clients().filter(|client| {
        filters.matches_substring("name", &client.name)
            && filters.fits("role", |role| client.role.to_string() == role)
    });
    let clients: Vec<_> = clients.map(|client| render(client)).collect();
    reply::ok(&clients)
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let create: ClientCreate = lenient::read(&req.body)?;
    if let Some(problem) = validate_client_name(&create.name) {
        return Err(ApiError::invalid("client", vec![problem]));
    }
    if create.lifetime <= Nanos::ZERO || create.lifetime > MAX_LIFETIME {
        return Err(ApiError::bad_request(format!(
            "invalid Lifetime: got {}, expected more than 0 and at most 20 years",
            create.lifetime
        )));
    }
    let state = api.read().await?;
    let cluster = state.cluster().ok_or(Unavailable::NotInCluster)?;
    let now = api.control.now();
    let expires_at = now + create.lifetime;
    let failed = |error: String| {
        ApiError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("cannot issue a certificate: {error}"),
        )
    };
    let issued = Ca::from_pem(&cluster.authority.root_pem, &cluster.authority.key_pem)
        .map_err(|error| failed(error.to_string()))?
        .issue_client(
            &create.name,
            &cluster.id.to_string(),
            system_time(now),
            system_time(expires_at),
        )
        .map_err(|error| failed(error.to_string()))?;
    let id = ClientId::of_certificate(&issued.fingerprint);
    api.propose(Op::CreateClient {
        id,
        name: create.name,
        role: create.role,
        namespaces: create.namespaces,
        expires_at,
    })
    .await?;
    let state = api.control.local_state();
    let client = state.client(id).ok_or_else(|| {
        ApiError::new(
            StatusCode::CONFLICT,
            "the client was removed while it was being created",
        )
    })?;
    let created = ClientCreated {
        client: render(client),
        address: address(api, cluster),
        addresses: all_addresses(&state, cluster),
        ca: cluster.authority.root_pem.clone(),
        certificate: issued.certificate_pem,
        key: issued.key_pem,
    };
    reply::json(StatusCode::CREATED, &created)
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let id = api.read().await?.find_client(name)?.id;
    api.propose(Op::RemoveClient { id }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

/// Returns the address that a client should dial: the first configured name, or else this manager's
/// address.
pub(crate) fn address(api: &Api, cluster: &Cluster) -> Option<String> {
    let remote = cluster.spec.remote_api()?;
    let local_host = match api.control.standing() {
        LocalNodeState::Member { addr, .. } => host_of(&addr).to_owned(),
        LocalNodeState::Inactive
        | LocalNodeState::Pending
        | LocalNodeState::Locked
        | LocalNodeState::Twin { .. } => {
            return None;
        }
    };
    let host = remote.names.first().cloned().unwrap_or(local_host);
    Some(join_host_port(&host, remote.port))
}
