//! Authorizes remote clients' requests before they are forwarded to an engine. Requests of admins
//! pass unchanged.

use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderMap, UPGRADE};
use hyper::{Method, Request, Response};
use serde_json::Value;
use swarmr_access::{BodyCheck, Denied};
use swarmr_api_types::uri::{encode, segments};
use swarmr_spec::TaskId;
use swarmr_spec::remote::ClientRole;

use crate::Body;
use crate::context::Api;
use crate::engine::{Engine, EngineError};
use crate::http::error::ApiError;
use crate::http::lenient;
use crate::http::query::{ApiVersion, Query};
use crate::http::request::BufferedRequest;
use crate::http::upload::Upload;

/// Deadline for inspecting a container.
const INSPECT_DEADLINE: Duration = Duration::from_secs(10);
const LABEL_TASK: &str = "com.docker.swarm.task.id";

/// An authorized request for an engine.
pub(crate) enum AuthorizedRequest {
    /// The body is streamed unchanged.
    Streamed(Request<Upload>, String),
    /// The body was buffered, authorized and serialized again.
    Read(BufferedRequest),
}

impl AuthorizedRequest {
    /// Returns the request with its whole body in memory.
    pub(crate) async fn into_buffered(
        self,
        version: ApiVersion,
    ) -> Result<BufferedRequest, ApiError> {
        match self {
            Self::Streamed(request, path) => BufferedRequest::read(version, &path, request).await,
            Self::Read(req) => Ok(req),
        }
    }

    pub(crate) async fn send(
        self,
        engine: &Engine,
        version: ApiVersion,
    ) -> Result<Response<Body>, EngineError> {
        match self {
            Self::Streamed(request, path) => engine.forward(request, version, &path).await,
            Self::Read(req) => engine.pass(&req).await,
        }
    }
}

/// Authorizes a request that `engine` is to receive at `path`. A container in the path is replaced
/// by its full ID, so that the container that was checked is the one that is used.
pub(crate) async fn clear(
    api: &Api,
    engine: &Engine,
    request: Request<Upload>,
    version: ApiVersion,
    path: String,
    look: BodyCheck,
) -> Result<AuthorizedRequest, ApiError> {
    if api.caller.role() == ClientRole::Admin {
        return Ok(AuthorizedRequest::Streamed(request, path));
    }
    refuse_form(request.headers())?;
    refuse_upgrade(request.headers(), look)?;
    if look != BodyCheck::Nothing {
        let query = Query::parse(request.uri().query());
        api.caller.check(|| swarmr_access::query(query.names()))?;
    }
    match look {
        BodyCheck::Nothing | BodyCheck::Proposal => Ok(AuthorizedRequest::Streamed(request, path)),
        BodyCheck::NewContainer => {
            let state = api.control.local_state();
            let judge =
                |body: &mut Value| swarmr_access::new_container(body, state.operator_mounts());
            read(api, request, version, &path, judge).await
        }
        BodyCheck::NewVolume => read(api, request, version, &path, swarmr_access::new_volume).await,
        BodyCheck::Exec => {
            let parts = segments(&path);
            let exec = parts.get(1).map(String::as_str).unwrap_or_default();
            let found = inspect(engine, &format!("/exec/{}/json", encode(exec))).await?;
            let container = found["ContainerID"].as_str().unwrap_or_default();
            let_touch(api, engine, container).await?;
            Ok(AuthorizedRequest::Streamed(request, path))
        }
        BodyCheck::Container => {
            let parts = segments(&path);
            let container = parts.get(1).map(String::as_str).unwrap_or_default();
            let id = let_touch(api, engine, container).await?;
            match parts.get(2).map(String::as_str) {
                Some("exec") => {
                    let path = format!("/containers/{id}/exec");
                    read(api, request, version, &path, swarmr_access::exec).await
                }
                Some(action) => {
                    let path = format!("/containers/{id}/{}", encode(action));
                    Ok(AuthorizedRequest::Streamed(request, path))
                }
                None => Ok(AuthorizedRequest::Streamed(
                    request,
                    format!("/containers/{id}"),
                )),
            }
        }
    }
}

/// Authorizes a connection to a container of `engine`, and returns the reference to use for it.
pub(crate) async fn container(
    api: &Api,
    engine: &Engine,
    headers: &HeaderMap,
    container: &str,
) -> Result<String, ApiError> {
    if api.caller.role() == ClientRole::Admin {
        return Ok(container.to_owned());
    }
    refuse_upgrade(headers, BodyCheck::Container)?;
    let_touch(api, engine, container).await
}

/// Rejects forms. An engine treats form fields as parameters, but only the query is authorized.
fn refuse_form(headers: &HeaderMap) -> Result<(), ApiError> {
    let kind = headers.get(CONTENT_TYPE);
    let kind = kind.map(|kind| String::from_utf8_lossy(kind.as_bytes()).to_lowercase());
    match kind.is_some_and(|kind| kind.contains("form-")) {
        true => Err(ApiError::bad_request(
            "form data is not supported; send a JSON body and put parameters in the query string",
        )),
        false => Ok(()),
    }
}

/// Allows upgrades only for container streams. After an upgrade to another protocol, such as
/// HTTP/2, a client could send further requests without authorization.
fn refuse_upgrade(headers: &HeaderMap, look: BodyCheck) -> Result<(), ApiError> {
    let mut req = headers.get_all(UPGRADE).iter();
    let is_stream = matches!(look, BodyCheck::Container | BodyCheck::Exec);
    match req.all(|to| is_stream && to.as_bytes().eq_ignore_ascii_case(b"tcp")) {
        true => Ok(()),
        false => Err(ApiError::bad_request(
            "a connection can only be upgraded to tcp, to attach to a container or an exec session",
        )),
    }
}

async fn read(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
    judge: impl FnOnce(&mut Value) -> Result<(), Denied>,
) -> Result<AuthorizedRequest, ApiError> {
    let mut req = BufferedRequest::read(version, path, request).await?;
    let mut body = lenient::as_sent(&req.body)?;
    api.caller.check(|| judge(&mut body))?;
    req.body = serde_json::to_vec(&body)
        .map_err(|error| ApiError::bad_request(format!("invalid JSON: {error}")))?
        .into();
    // The body's length has changed.
    req.headers.remove(hyper::header::CONTENT_LENGTH);
    Ok(AuthorizedRequest::Read(req))
}

/// Returns a container's full ID if the caller would be allowed to create that container.
async fn let_touch(api: &Api, engine: &Engine, container: &str) -> Result<String, ApiError> {
    let found = inspect(engine, &format!("/containers/{}/json", encode(container))).await?;
    let id = found["Id"].as_str().unwrap_or_default();
    let state = api.control.local_state();
    let task = found["Config"]["Labels"][LABEL_TASK].as_str();
    let task = task.and_then(|task| task.parse::<TaskId>().ok());
    // Labels can come from an image, so confirm the container's task against the state.
    let task = task.and_then(|task| state.task(task)).filter(|task| {
        let container = task.status.container.as_ref();
        container.is_some_and(|container| container.id.to_string() == id)
    });
    let spec = task.and_then(|task| state.service(task.service)?.spec_at(task.spec_version));
    let mounts = state.operator_mounts();
    api.caller.check(|| {
        let judged = match spec {
            Some(spec) => swarmr_access::service(spec, mounts),
            None => swarmr_access::present_container(&found["HostConfig"], mounts),
        };
        judged.map_err(|denied| Denied {
            why: format!(
                "access to this container requires the admin role: {}",
                denied.why
            ),
            ..denied
        })
    })?;
    Ok(id.to_owned())
}

async fn inspect(engine: &Engine, path: &str) -> Result<Value, ApiError> {
    let req = engine.ask(Method::GET, path, HeaderMap::new(), INSPECT_DEADLINE);
    match req.await? {
        (status, found) if status.is_success() => Ok(found),
        (status, found) => Err(crate::http::error::engine_message(status, &found)),
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn only_streams_of_containers_take_a_connection_over() {
        let asking = |protocols: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for protocol in protocols {
                headers.append(UPGRADE, HeaderValue::from_static(protocol));
            }
            headers
        };
        assert_eq!(refuse_upgrade(&asking(&[]), BodyCheck::Nothing), Ok(()));
        assert_eq!(refuse_upgrade(&asking(&["tcp"]), BodyCheck::Exec), Ok(()));
        for (protocols, look) in [
            (&["tcp"][..], BodyCheck::Nothing),
            (&["h2c"], BodyCheck::Nothing),
            (&["h2c"], BodyCheck::Exec),
            (&["tcp, h2c"], BodyCheck::Container),
            (&["tcp", "h2c"], BodyCheck::Container),
        ] {
            let refused = refuse_upgrade(&asking(protocols), look);
            let error = refused.unwrap_err().body.message;
            assert!(
                error.contains("only be upgraded to tcp"),
                "{protocols:?} {look:?}: {error}"
            );
        }
    }

    #[test]
    fn forms_are_not_read() {
        let mut headers = HeaderMap::new();
        assert_eq!(refuse_form(&headers), Ok(()));
        for (kind, reads) in [
            ("application/json", true),
            ("application/x-tar", true),
            ("Application/X-WWW-Form-URLencoded; charset=utf-8", false),
            ("multipart/form-data", false),
        ] {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
            assert_eq!(refuse_form(&headers).is_ok(), reads, "{kind}");
        }
    }
}
