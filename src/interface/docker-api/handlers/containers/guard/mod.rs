//! Authorizes remote clients' requests before they are forwarded to an engine. Requests of admins
//! pass unchanged.

mod containers;
mod images;
mod volumes;

use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderMap, UPGRADE};
use hyper::{Method, Request, Response};
use serde_json::Value;
use swarmr_api_types::route::endpoint::BodyCheck;
use swarmr_api_types::uri::{encode, segments};
use swarmr_engine_client::{Engine, EngineError};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::{ApiVersion, Query};
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::upload::Upload;
use swarmr_spec::remote::ClientRole;

use crate::Body;
use crate::context::Api;
use crate::http::lenient;

/// Deadline for inspecting an object on an engine.
const INSPECT_DEADLINE: Duration = Duration::from_secs(10);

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
pub(crate) async fn authorize_request(
    api: &Api,
    engine: &Engine,
    request: Request<Upload>,
    version: ApiVersion,
    path: String,
    body_check: BodyCheck,
) -> Result<AuthorizedRequest, ApiError> {
    if api.caller.role() == ClientRole::Admin {
        return Ok(AuthorizedRequest::Streamed(request, path));
    }
    reject_form(request.headers())?;
    reject_upgrade(request.headers(), body_check)?;
    let query = parse_query(request.uri().query())?;
    let parts = segments(&path);
    let target = parts.get(1).map(String::as_str).unwrap_or_default();
    let check_query = || api.caller.check(|| swarmr_access::query(query.names()));
    match body_check {
        BodyCheck::Nothing => {}
        BodyCheck::Proposal => check_query()?,
        // `ps` runs on the host, where its arguments can reveal other containers' processes.
        BodyCheck::Processes
            if api.caller.role() >= ClientRole::Operator && api.caller.namespaces().is_none() => {}
        BodyCheck::Processes => api
            .caller
            .check(|| swarmr_access::process_list(query.all("ps_args")))?,
        BodyCheck::Image => {
            let is_removal = request.method() == Method::DELETE;
            images::change(api, is_removal, &parts, &query).await?;
        }
        BodyCheck::Volume if request.method() == Method::DELETE => {
            volumes::change(api, target).await?;
        }
        BodyCheck::Volume => volumes::prune(api, version, &query).await?,
        BodyCheck::NewContainer => {
            check_query()?;
            let (req, mut body) = read(request, version, &path).await?;
            containers::create(api, &mut body).await?;
            return Ok(with_body(req, &body));
        }
        BodyCheck::NewVolume => {
            check_query()?;
            let (req, mut body) = read(request, version, &path).await?;
            api.caller.check(|| swarmr_access::new_volume(&mut body))?;
            if let Some(name) = body["Name"].as_str().filter(|name| !name.is_empty()) {
                volumes::change(api, name).await?;
            }
            return Ok(with_body(req, &body));
        }
        BodyCheck::Exec => {
            check_query()?;
            let found = inspect(engine, &format!("/exec/{}/json", encode(target))).await?;
            let container = found["ContainerID"].as_str().unwrap_or_default();
            containers::existing(api, engine, container).await?;
        }
        BodyCheck::Container => {
            check_query()?;
            let id = containers::existing(api, engine, target).await?;
            let action = parts.get(2).map(String::as_str);
            let path = match action {
                Some(action) => format!("/containers/{id}/{}", encode(action)),
                None => format!("/containers/{id}"),
            };
            if action != Some("exec") {
                return Ok(AuthorizedRequest::Streamed(request, path));
            }
            let (req, mut body) = read(request, version, &path).await?;
            api.caller.check(|| swarmr_access::exec(&mut body))?;
            return Ok(with_body(req, &body));
        }
    }
    Ok(AuthorizedRequest::Streamed(request, path))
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
    reject_upgrade(headers, BodyCheck::Container)?;
    containers::existing(api, engine, container).await
}

/// Rejects raw semicolons. Older engines treat them as separators, and would see parameters that were
/// not authorized.
fn parse_query(text: Option<&str>) -> Result<Query, ApiError> {
    if text.is_some_and(|text| text.contains(';')) {
        Err(ApiError::bad_request(
            "the query string contains a semicolon; encode it as %3B",
        ))
    } else {
        Ok(Query::parse(text))
    }
}

/// Rejects forms. An engine treats form fields as parameters, but only the query is authorized.
fn reject_form(headers: &HeaderMap) -> Result<(), ApiError> {
    let kind = headers.get(CONTENT_TYPE);
    let kind = kind.map(|kind| String::from_utf8_lossy(kind.as_bytes()).to_lowercase());
    if kind.is_some_and(|kind| kind.contains("form-")) {
        Err(ApiError::bad_request(
            "form data is not supported; send a JSON body and put parameters in the query string",
        ))
    } else {
        Ok(())
    }
}

/// Allows upgrades only for container streams. After an upgrade to another protocol, such as
/// HTTP/2, a client could send further requests without authorization.
fn reject_upgrade(headers: &HeaderMap, body_check: BodyCheck) -> Result<(), ApiError> {
    let mut req = headers.get_all(UPGRADE).iter();
    let is_stream = matches!(body_check, BodyCheck::Container | BodyCheck::Exec);
    if req.all(|to| is_stream && to.as_bytes().eq_ignore_ascii_case(b"tcp")) {
        Ok(())
    } else {
        Err(ApiError::bad_request(
            "a connection can only be upgraded to tcp, to attach to a container or an exec session",
        ))
    }
}

/// Reads a request with a JSON body. Authorization may then remove keys from the body.
async fn read(
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
) -> Result<(BufferedRequest, Value), ApiError> {
    let req = BufferedRequest::read(version, path, request).await?;
    let body = lenient::as_sent(&req.body)?;
    Ok((req, body))
}

/// Returns the request with the body as it was authorized.
fn with_body(mut req: BufferedRequest, body: &Value) -> AuthorizedRequest {
    req.body = body.to_string().into();
    req.headers.remove(hyper::header::CONTENT_LENGTH);
    AuthorizedRequest::Read(req)
}

pub(super) async fn inspect(engine: &Engine, path: &str) -> Result<Value, ApiError> {
    let req = engine.ask(Method::GET, path, HeaderMap::new(), INSPECT_DEADLINE);
    match req.await? {
        (status, found) if status.is_success() => Ok(found),
        (status, found) => Err(swarmr_http_server::error::engine_message(status, &found)),
    }
}
