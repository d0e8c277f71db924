//! A browser's request, and the identity of its user. The web UI answers it as a [`UiHandler`], and
//! calls the API through an [`InProcessClient`].

mod oidc;
mod sender;
mod session;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use hyper::header::{COOKIE, HeaderMap};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response};
use swarmr_control::request::RequestContext;
use swarmr_control::request::caller::{Caller, Invitation};
use swarmr_spec::{ClientId, Timestamp};
use swarmr_state::Client;

pub use self::sender::{ForeignRequest, check_sender, is_of_another_page};
use self::session::SessionWatch;
pub use self::session::{SignInError, has_users};
use crate::hop::wants_upgrade;
use crate::identity::identity_state;
use crate::in_process::{Backend, InProcessClient};
use crate::query::Query;
use crate::upload::Upload;
use crate::{Body, HandlerResult, request};

/// Path prefix of the web UI on every listener.
pub const PATH: &str = swarmr_api_types::UI_PATH;
/// Maximum size of a form from an unauthenticated browser. It only needs to hold the sign-in form.
const MAX_UNAUTHENTICATED_BYTES: usize = 16 << 10;

/// Handles the web UI's requests.
#[async_trait]
pub trait UiHandler: fmt::Debug + Send + Sync + 'static {
    /// Returns a short-lived, single-use sign-in code for the invitation.
    fn invite(&self, invitation: Invitation, now: Timestamp) -> String;

    /// Returns whether any session or unused sign-in link exists. Their users have no certificate.
    fn has_guests(&self, now: Timestamp) -> bool;

    /// Returns whether the request is authenticated.
    fn knows(&self, ui_request: &UiRequest) -> bool;

    async fn answer(&self, ui_request: UiRequest) -> Response<Body>;
}

/// A browser's buffered request.
#[derive(Debug)]
pub struct UiRequest {
    pub method: Method,
    /// Path and query, as the browser encoded them.
    pub target: String,
    /// The target without its query.
    pub path: String,
    pub query: Query,
    /// The fields of the submitted form.
    pub form: Query,
    pub headers: HeaderMap,
    pub came: RequestOrigin,
    /// The pending upgrade, if the browser requested one.
    pub upgrade: Option<OnUpgrade>,
    api: RequestContext,
    backend: Arc<dyn Backend>,
    session: SessionWatch,
}

/// The origin of a browser's connection.
#[derive(Debug, Clone)]
pub struct RequestOrigin {
    pub from: IpAddr,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
    /// The client whose certificate was presented, if any.
    pub client: Option<Arc<Client>>,
}

impl RequestOrigin {
    /// A connection over TLS, with or without a client certificate.
    pub const fn remote(from: IpAddr, client: Option<Arc<Client>>) -> Self {
        Self {
            from,
            is_secure: true,
            client,
        }
    }

    /// A loopback connection, which has no certificate.
    pub const fn locally(from: IpAddr) -> Self {
        Self {
            from,
            is_secure: false,
            client: None,
        }
    }
}

impl UiRequest {
    /// Returns API access for the client whose certificate was presented, unless it is revoked or
    /// expired.
    pub fn as_client(&self) -> Option<InProcessClient> {
        let client = self.came.client.clone()?;
        let from = self.came.from;
        let is_valid = self.is_client_valid(client.id);
        is_valid.then(|| self.client_for(Caller::Remote { client, from }))
    }

    /// Returns API access for the user of a sign-in link, unless the link's issuer is revoked or
    /// expired.
    pub fn as_guest(&self, invitation: Arc<Invitation>) -> Option<InProcessClient> {
        let from = self.came.from;
        let is_valid = invitation.client.is_none_or(|id| self.is_client_valid(id));
        is_valid.then(|| self.client_for(Caller::Guest { invitation, from }))
    }

    /// Returns whether a client's certificate is still valid. This is checked again because a
    /// streaming request may have been authenticated long ago.
    fn is_client_valid(&self, id: ClientId) -> bool {
        let state = self.api.control.local_state();
        let client = state.client(id);
        client.is_some_and(|client| client.expires_at > self.now())
    }

    /// Returns the value of the first cookie with this name.
    pub fn cookie(&self, name: &str) -> Option<&str> {
        let headers = self.headers.get_all(COOKIE).iter();
        let mut cookies = headers
            .filter_map(|header| header.to_str().ok())
            .flat_map(|header| header.split(';'))
            .filter_map(|cookie| cookie.trim().split_once('='));
        cookies.find_map(|(other, value)| (other == name).then_some(value))
    }

    pub fn now(&self) -> Timestamp {
        self.api.control.now()
    }

    /// Returns this node's ID, which distinguishes managers that a browser reaches at the same
    /// address.
    pub fn here(&self) -> String {
        let here = self.api.here();
        here.map(|node| node.to_string()).unwrap_or_default()
    }

    fn client_for(&self, caller: Caller) -> InProcessClient {
        InProcessClient::new(self.api.clone(), self.backend.clone()).for_caller(caller)
    }
}

/// Returns whether a path belongs to the web UI.
pub fn is_for_page(path: &str) -> bool {
    let rest = path.strip_prefix(PATH);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Buffers a request, and has `handler` answer it.
pub async fn answer(
    client: InProcessClient,
    handler: &dyn UiHandler,
    came: RequestOrigin,
    mut request: Request<Upload>,
) -> HandlerResult {
    let api = &client.context;
    let upgrades = wants_upgrade(request.headers());
    let upgrade = upgrades.then(|| hyper::upgrade::on(&mut request));
    let (parts, body) = request.into_parts();
    let target = parts.uri.path_and_query();
    let mut ui_request = UiRequest {
        target: target.map(ToString::to_string).unwrap_or_default(),
        path: parts.uri.path().to_owned(),
        query: Query::parse(parts.uri.query()),
        form: Query::default(),
        method: parts.method,
        headers: parts.headers,
        came,
        upgrade,
        api: api.clone(),
        backend: client.backend.clone(),
        session: SessionWatch::new(api),
    };
    if ui_request.cookie(&ui_request.user_cookie_name()).is_some() {
        // Catch up, because the session may just have been started or ended on another manager.
        identity_state(api).await;
    }
    let is_authenticated = handler.knows(&ui_request);
    let max_bytes = if is_authenticated {
        request::MAX_BYTES
    } else {
        MAX_UNAUTHENTICATED_BYTES
    };
    let form = match request::read_within(request::DEADLINE, body, max_bytes).await {
        Err(error) if is_authenticated => return Err(error),
        // Ignore an unauthenticated browser's unreadable form. The handler then reports that the
        // user is not signed in.
        form => form.unwrap_or_default(),
    };
    // Forms use the same encoding as queries.
    ui_request.form = Query::parse(Some(&String::from_utf8_lossy(&form)));
    let session = ui_request.session.clone();
    Ok(session.guard(handler.answer(ui_request).await))
}
