//! The requests of remote clients: authentication and audit logging.

use std::net::SocketAddr;
use std::sync::Arc;

use hyper::{Method, Request, StatusCode};
use swarmr_api_types::ErrorCode;
use swarmr_control::request::caller::Caller;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::upload::Upload;
use swarmr_spec::ClientId;
use swarmr_state::Client;

use crate::HandlerResult;
use crate::server::ui::{self, RequestOrigin};
use crate::server::{self, Server};
use swarmr_http_server::tls::recognise;

/// A connection's address and the client certificate that it presented, if any.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub(super) id: Option<ClientId>,
    pub(super) from: SocketAddr,
}

/// Handles one request, with the client's current role.
pub(crate) async fn answer(api: &Server, peer: Peer, request: Request<Upload>) -> HandlerResult {
    let request_line = format!("{} {}", request.method(), request.uri().path());
    let from = peer.from.ip();
    let client = match peer.id {
        Some(id) => recognise(api, id).await,
        None => None,
    };
    if client.is_some() {
        ui::check_sender(api, request.method(), request.headers())?;
    }
    if ui::is_for_page(request.uri().path()) {
        let origin = RequestOrigin::remote(from, client);
        return ui::answer(api, origin, request).await;
    }
    let Some(id) = peer.id else {
        return Err(without_certificate());
    };
    let Some(client) = client else {
        tracing::warn!(target: AUDIT, from = %peer.from, "rejected a client: its certificate is revoked or is not a client certificate");
        let by = format!("client:{id}");
        api.record_denial(
            (by, from),
            &request_line,
            "this certificate is no longer valid",
        );
        let remedy = match api.control.local_state().oidc_provider() {
            Some(_) => "sign in again (swarmr login), or ask an admin for a new one",
            None => "ask an admin for a new one",
        };
        let why = format!("this certificate is no longer valid: {remedy} (swarmr client create)");
        let mut error = ApiError::new(StatusCode::FORBIDDEN, why);
        error.body.code = Some(ErrorCode::Denied);
        return Err(error);
    };
    let mut record = AuditLogGuard {
        is_write: !matches!(*request.method(), Method::GET | Method::HEAD),
        client: client.clone(),
        from: peer.from,
        status: None,
    };
    let by = client.name.clone();
    let caller = Caller::Remote { client, from };
    let answer = server::dispatch(&api.for_caller(caller), request).await;
    record.status = Some(match &answer {
        Ok(response) => response.status(),
        Err(error) => error.status,
    });
    if let Err(error) = &answer
        && error.body.code == Some(ErrorCode::Denied)
    {
        api.record_denial((by, from), &request_line, &error.body.message);
    }
    answer
}

/// Returns the error for a browser without a certificate that requests a path outside the web UI.
fn without_certificate() -> ApiError {
    let why = "a client certificate is required, except for the web UI at /page";
    let mut error = ApiError::new(StatusCode::FORBIDDEN, why);
    error.body.code = Some(ErrorCode::Denied);
    error
}

/// Log target of audit lines, for filtering.
const AUDIT: &str = "swarmr::audit";

/// Logs a request when it is dropped, whatever the outcome. The method, path and ID are in the
/// span.
struct AuditLogGuard {
    client: Arc<Client>,
    from: SocketAddr,
    is_write: bool,
    status: Option<StatusCode>,
}

impl Drop for AuditLogGuard {
    fn drop(&mut self) {
        let client = &self.client.name;
        let role = self.client.role;
        let from = self.from;
        match self.status {
            Some(StatusCode::FORBIDDEN) => {
                tracing::warn!(target: AUDIT, client, %role, %from, "refused");
            }
            Some(status) if self.is_write => {
                tracing::info!(target: AUDIT, client, %role, %from, %status, "write request");
            }
            None if self.is_write => {
                tracing::info!(target: AUDIT, client, %role, %from, "write request; the client disconnected before the response");
            }
            _ => {}
        }
    }
}
