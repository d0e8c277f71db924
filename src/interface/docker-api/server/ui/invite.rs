//! `POST /swarmr/v1/page`: creates a single-use sign-in link for the web UI.

use hyper::StatusCode;
use swarmr_api_types::page::{PageLinks, PageOpen};
use swarmr_control::request::caller::{Caller, Invitation};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::status::Unavailable;
use swarmr_spec::Nanos;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_state::State;
use tokio::sync::oneshot;

use super::PATH;
use crate::HandlerResult;
use crate::handlers::clients;
use crate::http::lenient;
use crate::server::Server;

const MAX_LIFETIME: Nanos = Nanos::from_secs(30 * 24 * 3600);

pub(crate) async fn invite(api: &Server, req: &BufferedRequest) -> HandlerResult {
    let open: PageOpen = lenient::read(&req.body)?;
    let caller_roles = (api.caller.role(), api.caller.namespaces());
    let (role, namespaces) = swarmr_access::delegate(caller_roles, (open.role, open.namespaces))
        .map_err(|denied| api.caller.refuse(&denied))?;
    check_grants(&namespaces, &api.control.local_state())?;
    let lifetime = open.lifetime.unwrap_or(PageOpen::LIFETIME);
    if lifetime <= Nanos::ZERO || lifetime > MAX_LIFETIME {
        return Err(ApiError::bad_request(format!(
            "invalid Lifetime: got {lifetime}, expected more than 0 and at most 30 days"
        )));
    }
    // No quorum is required, because the web UI must show problems during an outage too.
    if !api.control.standing().is_manager() {
        let why = match api.here() {
            Some(_) => Unavailable::NotManager,
            None => Unavailable::NotInCluster,
        };
        return Err(why.into());
    }
    let base_urls = base_urls(api).await?;
    let code = api.front.invite(
        Invitation {
            by: api.caller.name(),
            client: api.caller.client(),
            role,
            namespaces: namespaces.clone(),
            lifetime,
        },
        api.control.now(),
    );
    let links = base_urls
        .iter()
        .map(|base| format!("{base}{PATH}/login?code={code}"));
    reply::json(
        StatusCode::CREATED,
        &PageLinks {
            links: links.collect(),
            role,
            namespaces,
            lifetime,
        },
    )
}

fn check_grants(namespaces: &NamespaceRoles, state: &State) -> Result<(), ApiError> {
    for (name, role) in &namespaces.0 {
        if state.namespace(name).is_none() {
            let why = format!("namespace {name} not found");
            return Err(ApiError::new(StatusCode::NOT_FOUND, why));
        }
        if *role == ClientRole::Admin {
            return Err(ApiError::bad_request(format!(
                "an admin cannot be limited to namespace {name}: use viewer or operator"
            )));
        }
    }
    Ok(())
}

/// Returns this manager's base URLs for browsers. A caller on the socket gets the loopback one
/// first.
async fn base_urls(api: &Server) -> Result<Vec<String>, ApiError> {
    let mut base_urls = Vec::new();
    if matches!(api.caller, Caller::Socket { .. }) {
        let (reply_sender, response) = oneshot::channel();
        let failed = |why: String| {
            let why = format!("cannot open a local port for the web UI: {why}");
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why)
        };
        let sent = api.listener_requests.send(reply_sender).await;
        sent.map_err(|_| failed("the daemon is shutting down".to_owned()))?;
        let address = response.await.map_err(|error| failed(error.to_string()))?;
        let address = address.map_err(|error| failed(error.to_string()))?;
        base_urls.push(format!("http://{address}"));
    }
    let state = api.control.local_state();
    let remote_address = state.cluster().and_then(|cluster| {
        let is_certified = |host: &&str| {
            state
                .route_certificate(host)
                .is_some_and(|stored| stored.issued.is_some())
        };
        match state.ui_host().filter(is_certified) {
            Some(host) => Some(format!("{host}:{}", cluster.spec.remote_api()?.port)),
            None => clients::address(api, cluster),
        }
    });
    base_urls.extend(remote_address.map(|address| format!("https://{address}")));
    Ok(base_urls)
}
