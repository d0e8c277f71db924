//! A BuildKit session: a connection to the engine on which the roles are reversed, so that the
//! engine can ask for a build's secrets and registry credentials with gRPC.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue, UPGRADE};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioExecutor;
use serde::Deserialize;
use swarmr_api_types::build::BuildSecret;
use swarmr_api_types::uri::encode;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::ApiVersion;
use swarmr_io::credential;
use swarmr_io::protobuf::{Message, bytes_field, grpc_body, integer_field};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::BuildJob;
use crate::Body;
use crate::engine::{Engine, empty};

const OPEN_DEADLINE: Duration = Duration::from_secs(30);
/// Maximum size of a request, which has one name.
const MAX_REQUEST_BYTES: usize = 64 << 10;

pub(super) const GET_SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
pub(super) const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";
/// The engine ends a session that fails this check.
pub(super) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
const SERVING: u64 = 1;
/// The host under which BuildKit asks for the credentials of `docker.io`.
const DOCKER_HUB: &str = "registry-1.docker.io";

/// An open session. Dropping it closes the connection.
pub(super) struct Session {
    id: String,
    _server: AbortOnDropHandle<()>,
}

#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("malformed request")]
    Malformed,
    /// BuildKit also asks for optional secrets, and continues after this error.
    #[error("secret {0} was not given to the build")]
    NoSecret(String),
    /// After this error for the calls about tokens, the engine fetches tokens itself.
    #[error("not implemented")]
    Unimplemented,
    #[error("{}", .0.body.message)]
    Credentials(ApiError),
}

impl CallError {
    const fn grpc_status(&self) -> u16 {
        match self {
            Self::Malformed => 3,
            Self::NoSecret(_) => 5,
            Self::Unimplemented => 12,
            Self::Credentials(_) => 13,
        }
    }
}

/// The parts of Docker's `AuthConfig` that BuildKit takes.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Login {
    #[serde(alias = "Username")]
    username: String,
    #[serde(alias = "Password")]
    password: String,
    #[serde(alias = "IdentityToken")]
    identitytoken: String,
}

impl Session {
    /// Returns `None` if the engine has no BuildKit.
    pub(super) async fn open(
        engine: &Engine,
        job: Arc<BuildJob>,
    ) -> Result<Option<Self>, ApiError> {
        let id = format!("{:032x}", rand::random::<u128>());
        let mut headers = HeaderMap::new();
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("h2c"));
        let id_header = HeaderValue::from_str(&id).map_err(|error| engine.broken(error))?;
        headers.insert("x-docker-expose-session-uuid", id_header);
        for method in [GET_SECRET, CREDENTIALS, HEALTH_CHECK] {
            let method = HeaderValue::from_static(method);
            headers.append("x-docker-expose-session-grpc-method", method);
        }
        let uri = engine.versioned(ApiVersion::OURS, "/session", None).await?;
        let request = engine.request(Method::POST, &uri, headers, empty())?;
        let response = timeout(OPEN_DEADLINE, engine.send(request)).await;
        let response = response.map_err(|_| engine.timeout_error(OPEN_DEADLINE))??;
        match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => {}
            StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED => return Ok(None),
            status => {
                let reason = format!("it refused a BuildKit session with status {status}");
                return Err(engine.broken(reason).into());
            }
        }
        let connection = hyper::upgrade::on(response).await;
        let connection = connection.map_err(|error| engine.broken(error))?;
        let server = tokio::spawn(async move {
            let service = service_fn(move |request| respond(job.clone(), request));
            let server = http2::Builder::new(TokioExecutor::new());
            if let Err(error) = server.serve_connection(connection, service).await {
                tracing::debug!(%error, "a BuildKit session closed");
            }
        });
        Ok(Some(Self {
            id,
            _server: AbortOnDropHandle::new(server),
        }))
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }
}

async fn respond(
    job: Arc<BuildJob>,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    let mut frames: Vec<Result<Frame<Bytes>, Infallible>> = Vec::new();
    let mut trailers = HeaderMap::new();
    match answer(&job, request).await {
        Ok(body) => {
            frames.push(Ok(Frame::data(body.into())));
            trailers.insert("grpc-status", HeaderValue::from_static("0"));
        }
        Err(error) => {
            trailers.insert("grpc-status", error.grpc_status().into());
            if let Ok(message) = HeaderValue::try_from(encode(&error.to_string())) {
                trailers.insert("grpc-message", message);
            }
        }
    }
    frames.push(Ok(Frame::trailers(trailers)));
    let body = StreamBody::new(stream::iter(frames));
    let mut response: Response<Body> =
        Response::new(body.map_err(|never| match never {}).boxed_unsync());
    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(CONTENT_TYPE, grpc);
    Ok(response)
}

async fn answer(job: &BuildJob, request: Request<Incoming>) -> Result<Vec<u8>, CallError> {
    let (head, body) = request.into_parts();
    let message = match head.uri.path() {
        HEALTH_CHECK => integer_field(1, SERVING),
        GET_SECRET => {
            let id = requested_name(body).await?;
            let secret = job.request.secrets.get(&id).and_then(BuildSecret::expose);
            bytes_field(1, &secret.ok_or(CallError::NoSecret(id))?)
        }
        CREDENTIALS => {
            let host = requested_name(body).await?;
            credentials(job, &host).await?
        }
        _ => return Err(CallError::Unimplemented),
    };
    grpc_body(&message).map_err(|_| CallError::Malformed)
}

/// Reads the first field of a request: a secret's ID or a registry's host.
async fn requested_name(body: Incoming) -> Result<String, CallError> {
    let body = Limited::new(body, MAX_REQUEST_BYTES).collect().await;
    let body = body.map_err(|_| CallError::Malformed)?.to_bytes();
    let message = Message::from_grpc(&body).ok_or(CallError::Malformed)?;
    Ok(message.text(1))
}

/// Returns a `CredentialsResponse`. Its secret is a token if it has no user name.
async fn credentials(job: &BuildJob, host: &str) -> Result<Vec<u8>, CallError> {
    let registry = if host == DOCKER_HUB {
        "docker.io"
    } else {
        host
    };
    let auth = auth_config(job, registry).await;
    let auth = auth.map_err(CallError::Credentials)?;
    let login: Login = auth
        .and_then(|auth| serde_json::from_slice(&auth).ok())
        .unwrap_or_default();
    if !login.identitytoken.is_empty() {
        return Ok(bytes_field(2, login.identitytoken.as_bytes()));
    }
    let username = bytes_field(1, login.username.as_bytes());
    Ok([username, bytes_field(2, login.password.as_bytes())].concat())
}

/// Returns Docker's `AuthConfig` for a registry as JSON, if the build has credentials for it.
pub(super) async fn auth_config(
    job: &BuildJob,
    registry: &str,
) -> Result<Option<Vec<u8>>, ApiError> {
    if let Some(auth) = job.request.registry_auth.get(registry) {
        return Ok(auth.expose());
    }
    let Some(helper) = job.credential_helpers.get(registry) else {
        return Ok(None);
    };
    let login = credential::ask_helper(helper, credential::server(registry)).await;
    let auth = login.and_then(|login| Ok(login.map(|it| it.to_json()).transpose()?));
    auth.map_err(|error| {
        ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("docker-credential-{helper} failed on the builder: {error}"),
        )
    })
}
