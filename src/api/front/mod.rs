//! Browsers: where they come in, and for whom they ask. What they see lies above the API, in `src/page`: it is
//! handed to [`super::serve`] as a [`Front`], and asks through an [`Insider`].

mod insider;
mod invite;
mod listen;
mod sender;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use hyper::header::HeaderMap;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response};

pub(super) use self::insider::answer_insider;
pub(crate) use self::insider::{Insider, Refusal};
pub(super) use self::invite::invite;
pub(super) use self::listen::{Doorbell, listen};
pub(super) use self::sender::check_sender;
pub(crate) use self::sender::is_of_another_page;
use super::caller::Caller;
use super::engine::wants_upgrade;
use super::query::Query;
use super::server::Api;
use super::upload::Upload;
use super::{Answer, Body, asked};
use crate::spec::remote::ClientRole;
use crate::spec::{ClientId, Nanos, Timestamp};
use crate::state::Client;

/// Where the page is, by whatever way one comes.
pub(crate) const PATH: &str = "/page";
/// Of a form that a stranger sends: it has a code in it.
const MAX_STRANGERS_BYTES: usize = 16 << 10;

/// Answers browsers.
#[async_trait]
pub trait Front: fmt::Debug + Send + Sync + 'static {
    /// Lets somebody in who knows the secret that this returns: once, and soon.
    fn invite(&self, invitation: Invitation, now: Timestamp) -> String;

    /// Whether anybody is in, or may come, who has no certificate.
    fn has_guests(&self, now: Timestamp) -> bool;

    /// Whether whoever sends this may be here.
    fn knows(&self, visit: &Visit) -> bool;

    async fn answer(&self, visit: Visit) -> Response<Body>;
}

/// What somebody may do who is let in by a link, and on whose word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    /// Who asked for the link, as the audit trail calls him.
    pub by: String,
    /// The client that he is: once it is locked out, so is whoever came by the link.
    pub client: Option<ClientId>,
    pub role: ClientRole,
    /// For how long whoever comes may stay.
    pub lifetime: Nanos,
}

/// A browser's request, read whole.
#[derive(Debug)]
pub struct Visit {
    pub(crate) method: Method,
    /// As the browser encoded it.
    pub(crate) target: String,
    /// The same without its query.
    pub(crate) path: String,
    pub(crate) query: Query,
    /// What a form says.
    pub(crate) form: Query,
    pub(crate) headers: HeaderMap,
    pub(crate) came: Came,
    /// What the connection becomes, if the browser wants something else of it.
    pub(crate) upgrade: Option<OnUpgrade>,
    api: Api,
}

/// How a browser came.
#[derive(Debug, Clone)]
pub(crate) struct Came {
    pub(crate) from: IpAddr,
    /// Over TLS.
    pub(crate) is_secure: bool,
    /// Whose certificate was shown, if any.
    pub(super) client: Option<Arc<Client>>,
}

impl Came {
    /// Over TLS, perhaps with a client's certificate.
    pub(super) const fn from_elsewhere(from: IpAddr, client: Option<Arc<Client>>) -> Self {
        Self {
            from,
            is_secure: true,
            client,
        }
    }

    /// From this machine, where nobody shows a certificate.
    pub(super) const fn locally(from: IpAddr) -> Self {
        Self {
            from,
            is_secure: false,
            client: None,
        }
    }
}

impl Visit {
    /// The API, for the client whose certificate was shown, until that is locked out.
    pub(crate) fn as_client(&self) -> Option<Insider> {
        let client = self.came.client.clone()?;
        let from = self.came.from;
        let is_good = self.lets_in(client.id);
        is_good.then(|| self.insider(Caller::Elsewhere { client, from }))
    }

    /// The API, for somebody who came by a link, until whoever asked for that is locked out.
    pub(crate) fn as_guest(&self, invitation: Arc<Invitation>) -> Option<Insider> {
        let from = self.came.from;
        let is_good = invitation.client.is_none_or(|id| self.lets_in(id));
        is_good.then(|| self.insider(Caller::Guest { invitation, from }))
    }

    /// Whether a certificate is good at this moment: what is told may have begun long ago.
    fn lets_in(&self, id: ClientId) -> bool {
        let state = self.api.control.local_state();
        let client = state.client(id);
        client.is_some_and(|client| client.expires_at > self.now())
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.api.control.now()
    }

    /// This node's id, by which browsers tell several managers apart that they reach at one address.
    pub(crate) fn here(&self) -> String {
        let here = self.api.here();
        here.map(|node| node.to_string()).unwrap_or_default()
    }

    fn insider(&self, caller: Caller) -> Insider {
        Insider::new(self.api.for_caller(caller))
    }
}

/// Whether a path is the page's.
pub(super) fn is_for_page(path: &str) -> bool {
    let rest = path.strip_prefix(PATH);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub(super) async fn answer(api: &Api, came: Came, mut request: Request<Upload>) -> Answer {
    let upgrades = wants_upgrade(request.headers());
    let upgrade = upgrades.then(|| hyper::upgrade::on(&mut request));
    let (parts, body) = request.into_parts();
    let target = parts.uri.path_and_query();
    let mut visit = Visit {
        target: target.map(ToString::to_string).unwrap_or_default(),
        path: parts.uri.path().to_owned(),
        query: Query::parse(parts.uri.query()),
        form: Query::default(),
        method: parts.method,
        headers: parts.headers,
        came,
        upgrade,
        api: api.clone(),
    };
    let is_known = api.front.knows(&visit);
    let most = match is_known {
        true => asked::MAX_BYTES,
        false => MAX_STRANGERS_BYTES,
    };
    let form = match asked::read_within(asked::DEADLINE, body, most).await {
        Err(error) if is_known => return Err(error),
        // He hears that he is not logged in.
        form => form.unwrap_or_default(),
    };
    // A form is written as a query is.
    visit.form = Query::parse(Some(&String::from_utf8_lossy(&form)));
    Ok(api.front.answer(visit).await)
}
