//! Idempotent writes. Each write has an operation ID, which is derived from the client's key or
//! generated, and is applied at most once.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request};
use sha2::{Digest as _, Sha256};

use super::caller::Caller;
use super::control::{Control, ProposeError};
use super::error::ApiError;
use super::query::split_version;
use super::repeat::repeat;
use super::route::{Route, route};
use super::server::{self, Api, Asked};
use super::wire::IDEMPOTENCY_KEY;
use super::{Answer, wire};
use crate::spec::operation::MAX_KEY_BYTES;
use crate::spec::{NodeId, OperationId, Timestamp};
use crate::state::{Origin, Rejected, State};

/// Response header with the write's idempotency key or operation ID.
const OPERATION: HeaderName = HeaderName::from_static(wire::OPERATION_HEADER);

#[derive(Debug)]
pub(super) struct Intent {
    id: OperationId,
    /// The client's idempotency key.
    key: Option<String>,
    /// Digest of the request, if it has a key.
    digest: OnceLock<u64>,
    /// Number of operations proposed so far. Few requests need more than one.
    steps: AtomicU64,
    /// Set if a concurrent request with the same key was applied first.
    came_late: AtomicBool,
    /// When the first operation was proposed, and when its reply arrived.
    proposed: OnceLock<(Timestamp, Timestamp)>,
}

impl Intent {
    pub(super) const fn new(id: OperationId, key: Option<String>) -> Self {
        Self {
            id,
            key,
            digest: OnceLock::new(),
            steps: AtomicU64::new(0),
            came_late: AtomicBool::new(false),
            proposed: OnceLock::new(),
        }
    }

    /// Returns the intent of a request that changes the cluster, and `None` for any other request.
    pub(super) fn of<B>(
        request: &Request<B>,
        control: &dyn Control,
    ) -> Result<Option<Self>, ApiError> {
        let proposes = |method: &Method, path: &str| {
            split_version(path).is_ok_and(|(_, path)| route(method, path).proposes())
        };
        if request.method() == Method::GET || !proposes(request.method(), request.uri().path()) {
            return Ok(None);
        }
        let key = key(request.headers())?;
        let id = key.as_deref().map_or_else(
            || OperationId::fresh(control.now(), control.fresh_id()),
            OperationId::of_key,
        );
        Ok(Some(Self::new(id, key)))
    }

    /// Returns the operation ID, which also identifies a request to run a job.
    pub(super) const fn id(&self) -> OperationId {
        self.id
    }

    pub(super) fn note_proposal(&self, begin: Timestamp, end: Timestamp) {
        // Only the first is recorded. Later proposals count as part of the request.
        let _ = self.proposed.set((begin, end));
    }

    pub(super) fn proposed(&self) -> Option<(Timestamp, Timestamp)> {
        self.proposed.get().copied()
    }

    /// Returns the name under which `swarmr op` finds the write.
    fn name(&self) -> String {
        self.key.clone().unwrap_or_else(|| self.id.to_string())
    }

    pub(super) fn add_header(&self, headers: &mut HeaderMap) {
        if let Ok(name) = HeaderValue::from_str(&self.name()) {
            headers.insert(OPERATION, name);
        }
    }

    /// Returns the origin to record for the next operation.
    pub(super) fn origin(&self, caller: &Caller, manager: NodeId) -> Origin {
        let step = self.steps.fetch_add(1, Ordering::Relaxed);
        Origin {
            operation: self.id.step(step),
            digest: self.digest.get().copied().unwrap_or_default(),
            by: caller.name(),
            from: caller.address(),
            manager,
        }
    }

    pub(super) fn refused(&self, rejected: Rejected) -> ApiError {
        if matches!(rejected, Rejected::DoneBefore { .. }) {
            self.came_late.store(true, Ordering::Relaxed);
        }
        rejected.into()
    }

    pub(super) fn failed(&self, error: ProposeError) -> ApiError {
        let is_unknown = matches!(error, ProposeError::Unknown(_));
        let mut error = ApiError::from(error);
        if is_unknown {
            let (name, message) = (self.name(), &error.body.message);
            error.body.message = format!("{message}. \"swarmr op {name}\" tells what became of it");
            error.body.operation = Some(name);
        }
        error
    }

    /// Handles a write at most once. A retry with the same key gets the result of the first
    /// attempt.
    pub(super) async fn answer(&self, api: &Api, asked: &Asked, route: Route) -> Answer {
        if self.key.is_none() {
            return server::handle(api, asked, route).await;
        }
        let digest = digest(asked, &api.caller);
        let digest = *self.digest.get_or_init(|| digest);
        // Detect a retry before the handler runs, because the first attempt may have removed the
        // object.
        match api.read().await {
            Ok(state) => {
                if let Some(answer) = self.again(api, &state, &route, digest) {
                    return answer;
                }
            }
            // The request may concern a network of the engine, which needs no quorum.
            Err(_) if is_about_networks(&route) => {}
            Err(error) => return Err(error.into()),
        }
        let answer = server::handle(api, asked, route.clone()).await;
        if self.came_late.load(Ordering::Relaxed) {
            let state = api.control.local_state();
            return self.again(api, &state, &route, digest).unwrap_or(answer);
        }
        answer
    }

    /// Returns the result of the first request with this key, if there was one.
    fn again(&self, api: &Api, state: &State, route: &Route, digest: u64) -> Option<Answer> {
        let entry = state.trail().find(self.id)?;
        let operation = self.id;
        Some(match entry.is_of(digest) {
            true => repeat(api, state, route, &entry.record),
            false => Err(Rejected::KeyInUse { operation }.into()),
        })
    }
}

const fn is_about_networks(route: &Route) -> bool {
    matches!(
        route,
        Route::NetworkCreate | Route::NetworkRemove(_) | Route::NetworkPrune
    )
}

/// Reads the idempotency key. Surrounding quotes are part of the header's standard syntax.
fn key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(said) = headers.get(IDEMPOTENCY_KEY) else {
        return Ok(None);
    };
    let key = String::from_utf8_lossy(said.as_bytes());
    let key = key.trim_matches('"');
    let fits =
        (1..=MAX_KEY_BYTES).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
    match fits {
        true => Ok(Some(key.to_owned())),
        false => Err(ApiError::bad_request(format!(
            "invalid Idempotency-Key: got {} bytes, want 1 to {MAX_KEY_BYTES} of printable ASCII without spaces",
            key.len()
        ))),
    }
}

/// Hashes everything that distinguishes one request from another.
fn digest(asked: &Asked, caller: &Caller) -> u64 {
    let (method, name) = (asked.method.as_str(), caller.name());
    let mut all = Sha256::new();
    for part in [method, &asked.target, &name] {
        // No part contains a newline.
        all.update(part);
        all.update("\n");
    }
    all.update(&asked.body);
    let bytes = all.finalize();
    let first = bytes.iter().take(8);
    first.fold(0, |bits, byte| bits << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_short_and_plain() {
        let read = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(
                IDEMPOTENCY_KEY,
                HeaderValue::from_bytes(text.as_bytes()).unwrap(),
            );
            key(&headers)
        };
        assert_eq!(key(&HeaderMap::new()), Ok(None));
        assert_eq!(read("a-1"), Ok(Some("a-1".to_owned())));
        assert_eq!(read("\"a-1\""), Ok(Some("a-1".to_owned())));
        let long = "x".repeat(129);
        for wrong in ["", "a b", "\"\"", "ä", &long] {
            assert!(read(wrong).is_err(), "{wrong:?}");
        }
    }
}
