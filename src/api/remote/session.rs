//! One connection from elsewhere: whose it is, for as long as that holds, and what it did.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, Request, StatusCode};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Desk;
use super::stream::Revocable;
use crate::api::Answer;
use crate::api::caller::Caller;
use crate::api::error::ApiError;
use crate::api::front::{self, Came};
use crate::api::refusals;
use crate::api::server::{self, Api, Entrance};
use crate::api::upload::Upload;
use crate::api::wire::ErrorCode;
use crate::spec::{ClientId, Nanos};
use crate::state::Client;

/// For the managers to say whether a client is still one of the cluster's. Without a quorum, what this
/// manager knows holds.
const RECOGNISE_DEADLINE: Duration = Duration::from_secs(2);
/// Whoever is not known hears so, and may not stay.
const STRANGER_DEADLINE: Duration = Duration::from_secs(5);
/// For the answer to whoever stopped the listener.
const LAST_ANSWER_DEADLINE: Duration = Duration::from_secs(2);
/// Longer than that, no timer waits.
const LONGEST_WAIT: Nanos = Nanos::from_secs(24 * 3600);

/// Whose certificate was shown, if any, and from where.
#[derive(Debug, Clone, Copy)]
pub(in crate::api) struct Guest {
    id: Option<ClientId>,
    from: SocketAddr,
}

impl Desk {
    /// Answers until either side ends it, or the client is locked out.
    pub(super) async fn serve(&self, greeted: swarmr_net::tls::Guest, from: SocketAddr) {
        let id = greeted.fingerprint.as_ref();
        let id = id.map(ClientId::of_certificate);
        let places = match id {
            Some(_) => &self.clients,
            None => &self.browsers,
        };
        let Ok(place) = places.clone().try_acquire_owned() else {
            tracing::warn!(%from, "a client was turned away: there are too many");
            return;
        };
        if id.is_none() && !self.api.front.has_guests(self.api.control.now()) {
            tracing::info!(%from, "a client was refused: it has no certificate, and nobody is let in to the page");
            return;
        }
        let (revoked, over) = (CancellationToken::new(), CancellationToken::new());
        let known = match id {
            Some(id) => recognise(&self.api, id).await.map(|_| id),
            None => None,
        };
        let idle = match known {
            Some(_) => server::IDLE_DEADLINE,
            None => STRANGER_DEADLINE,
        };
        let (desk, ended, cut) = (self.clone(), over.clone(), revoked.clone());
        self.tasks.spawn(async move {
            let stopped = async {
                desk.stop.cancelled().await;
                sleep(LAST_ANSWER_DEADLINE).await;
            };
            tokio::select! {
                () = ended.cancelled() => {}
                () = locked_out(&desk.api, known) => cut.cancel(),
                () = stopped => cut.cancel(),
            }
        });
        let stream = Revocable::new(greeted.stream, revoked, over.drop_guard(), place);
        let entrance = Entrance::Elsewhere(Guest { id, from });
        server::connection(self.api.clone(), stream, entrance, idle).await;
    }
}

/// The client whose certificate that is, if it may come in. A client that was removed on any manager is
/// not found from then on.
async fn recognise(api: &Api, id: ClientId) -> Option<Arc<Client>> {
    let state = match timeout(RECOGNISE_DEADLINE, api.control.read()).await {
        Ok(Ok(state)) => state,
        _ => api.control.local_state(),
    };
    let client = state.client(id)?;
    (client.expires_at > api.control.now()).then(|| client.clone())
}

/// Returns when a client may not stay any more. Who is none is looked at with each request.
async fn locked_out(api: &Api, id: Option<ClientId>) {
    let Some(id) = id else {
        return std::future::pending().await;
    };
    let mut states = api.control.watch_state();
    loop {
        states.mark_unchanged();
        let expires_at = match api.control.local_state().client(id) {
            Some(client) => client.expires_at,
            None => return,
        };
        let left = expires_at - api.control.now();
        if left <= Nanos::ZERO {
            return;
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = sleep(left.min(LONGEST_WAIT).to_std()) => {}
        }
    }
}

/// Answers one request of a guest, by its role at this moment.
pub(in crate::api) async fn answer(api: &Api, guest: Guest, request: Request<Upload>) -> Answer {
    let asked = format!("{} {}", request.method(), request.uri().path());
    let from = guest.from.ip();
    let client = match guest.id {
        Some(id) => recognise(api, id).await,
        None => None,
    };
    if client.is_some() {
        front::check_sender(api, request.method(), request.headers())?;
    }
    if front::is_for_page(request.uri().path()) {
        let came = Came::from_elsewhere(from, client);
        return front::answer(api, came, request).await;
    }
    let Some(id) = guest.id else {
        return Err(without_certificate());
    };
    let Some(client) = client else {
        tracing::warn!(target: AUDIT, from = %guest.from, "refused: the certificate was revoked or is no client's");
        let by = format!("client:{id}");
        refusals::note(
            api,
            (by, from),
            &asked,
            "this certificate is not valid any more",
        );
        let mut error = ApiError::new(
            StatusCode::FORBIDDEN,
            "this certificate is not valid any more: ask an admin for another (swarmr client create)",
        );
        error.body.code = Some(ErrorCode::Denied);
        return Err(error);
    };
    let mut record = Record {
        changes: !matches!(*request.method(), Method::GET | Method::HEAD),
        client: client.clone(),
        from: guest.from,
        status: None,
    };
    let by = client.name.clone();
    let caller = Caller::Elsewhere { client, from };
    let answer = server::dispatch(&api.for_caller(caller), request).await;
    record.status = Some(match &answer {
        Ok(response) => response.status(),
        Err(error) => error.status,
    });
    if let Err(error) = &answer
        && error.body.code == Some(ErrorCode::Denied)
    {
        refusals::note(api, (by, from), &asked, &error.body.message);
    }
    answer
}

/// To a browser that came for the page and asks for something else.
fn without_certificate() -> ApiError {
    let why = "without a client's certificate there is only the page here, under /page";
    let mut error = ApiError::new(StatusCode::FORBIDDEN, why);
    error.body.code = Some(ErrorCode::Denied);
    error
}

/// What audit lines are filtered by.
const AUDIT: &str = "swarmr::audit";

/// Written when a request is over, however it ended. Method, path and id are in the line's span.
struct Record {
    client: Arc<Client>,
    from: SocketAddr,
    changes: bool,
    status: Option<StatusCode>,
}

impl Drop for Record {
    fn drop(&mut self) {
        let (client, role, from) = (&self.client.name, self.client.role, self.from);
        match self.status {
            Some(StatusCode::FORBIDDEN) => {
                tracing::warn!(target: AUDIT, client, %role, %from, "refused");
            }
            Some(status) if self.changes => {
                tracing::info!(target: AUDIT, client, %role, %from, %status, "asked for a change");
            }
            None if self.changes => {
                tracing::info!(target: AUDIT, client, %role, %from, "asked for a change and left before the answer");
            }
            _ => {}
        }
    }
}
