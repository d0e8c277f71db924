//! The `Idempotency-Key` header, and the handling of retried writes.

use std::sync::Arc;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request};
use swarmr_api_types::route::{Route, route};
use swarmr_api_types::{IDEMPOTENCY_KEY, OPERATION_HEADER};
use swarmr_control::request::idempotency::IdempotentWrite;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::split_version;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::operation::MAX_KEY_BYTES;
use swarmr_state::{Rejected, State};

use super::replay::repeat;
use crate::context::Api;
use crate::{HandlerResult, admit};

/// Creates the idempotency context for a request that changes the cluster. Returns `None` for any
/// other request.
pub(crate) fn write_of<B>(
    request: &Request<B>,
    api: &Api,
) -> Result<Option<Arc<IdempotentWrite>>, ApiError> {
    let proposes = |method: &Method, path: &str| {
        split_version(path).is_ok_and(|(_, path)| route(method, path).proposes())
    };
    if request.method() == Method::GET || !proposes(request.method(), request.uri().path()) {
        return Ok(None);
    }
    Ok(Some(api.new_write(key(request.headers())?)))
}

/// Adds the write's idempotency key or operation ID to a response.
pub(crate) fn add_header(write: &IdempotentWrite, headers: &mut HeaderMap) {
    if let Ok(name) = HeaderValue::from_str(&write.name()) {
        headers.insert(HeaderName::from_static(OPERATION_HEADER), name);
    }
}

/// Runs `handler` at most once per key. A retry gets the result of the first attempt.
pub(crate) async fn once(
    write: &IdempotentWrite,
    api: &Api,
    req: &BufferedRequest,
    route: &Route,
    handler: impl Future<Output = HandlerResult>,
) -> HandlerResult {
    let replay = |state: &Arc<State>| match write.earlier_attempt(state) {
        Ok(Some(entry)) if !api.caller.may_look_up(&entry.record) => {
            let operation = write.id();
            Some(Err(Rejected::KeyInUse { operation }.into()))
        }
        Ok(entry) => entry.map(|entry| repeat(api, state, route, &entry.record)),
        Err(rejected) => Some(Err(rejected.into())),
    };
    if write.has_key() {
        let body = match route {
            // The audit log stores the request's digest, from which a password could be guessed
            // far faster than from its Argon2 hash.
            Route::UserCreate | Route::UserUpdate(_) => admit::without_password(&req.body).into(),
            Route::OidcSet => admit::without_client_secret(&req.body).into(),
            Route::DestinationCreate | Route::DestinationUpdate(_) => {
                admit::without_credentials(&req.body).into()
            }
            _ => req.body.clone(),
        };
        write.bind(req.method.as_str(), &req.target, &api.caller, &body);
        match api.read_unrestricted().await {
            Ok(state) => {
                if let Some(response) = replay(&state) {
                    return response;
                }
            }
            // Continue without a quorum, because the request may concern one of the engine's own
            // networks, which needs none.
            Err(_) if is_network_write(route) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let response = handler.await;
    if write.has_key() && write.lost_race() {
        replay(&api.control.local_state()).unwrap_or(response)
    } else {
        response
    }
}

const fn is_network_write(route: &Route) -> bool {
    matches!(
        route,
        Route::NetworkCreate | Route::NetworkRemove(_) | Route::NetworkPrune
    )
}

/// Reads the idempotency key. Surrounding quotes are part of the header's standard syntax.
fn key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get(IDEMPOTENCY_KEY) else {
        return Ok(None);
    };
    let key = String::from_utf8_lossy(value.as_bytes());
    let key = key.trim_matches('"');
    let fits =
        (1..=MAX_KEY_BYTES).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
    if fits {
        Ok(Some(key.to_owned()))
    } else {
        Err(ApiError::bad_request(format!(
            "invalid Idempotency-Key: got {} bytes, expected 1 to {MAX_KEY_BYTES} printable ASCII characters without spaces",
            key.len()
        )))
    }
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
        for invalid in ["", "a b", "\"\"", "ä", &long] {
            let error = read(invalid).unwrap_err().body.message;
            assert!(
                error.contains("invalid Idempotency-Key"),
                "{invalid:?}: {error}"
            );
        }
    }
}
