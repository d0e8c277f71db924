//! A BuildKit session: a connection inside a call to the engine, on which the roles are reversed, so
//! that the engine can ask for a build's files, secrets, SSH agents and registry credentials.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use futures::StreamExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde::Deserialize;
use swarmr_api_types::build::{BuildSecret, DEFAULT_SSH_AGENT};
use swarmr_engine_client::Engine;
use swarmr_http_server::Body;
use swarmr_http_server::error::ApiError;
use swarmr_io::credential;
use swarmr_io::protobuf::{Message, bytes_field, integer_field};
use tokio::io::{AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;
use tokio_util::task::AbortOnDropHandle;

use super::files::Files;
use super::grpc::{self, CallError, Control, MAX_HEADER_BYTES, Messages, OPEN_DEADLINE, Outgoing};
use super::ssh::SshRelay;
use super::{BuildJob, file_sync};

const BUFFER_BYTES: usize = 32 << 10;
const DEFAULT_DIRECTORY_MODE: u32 = 0o755;

const DIFF_COPY: &str = "/moby.filesync.v1.FileSync/DiffCopy";
pub(super) const CHECK_AGENT: &str = "/moby.sshforward.v1.SSH/CheckAgent";
const FORWARD_AGENT: &str = "/moby.sshforward.v1.SSH/ForwardAgent";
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

/// What a session offers to the engine.
pub(super) struct Services {
    pub(super) job: Arc<BuildJob>,
    pub(super) directories: BTreeMap<String, Arc<Files>>,
    pub(super) ssh: Arc<SshRelay>,
}

/// The engine receives a context into the directory of the last one with this key. Its cache does not
/// notice if the mode of a directory there changes, so contexts share a key only if their modes agree.
pub(super) fn shared_key(namespace: &str, trees: &BTreeMap<String, Arc<Files>>) -> String {
    let mut hasher = DefaultHasher::new();
    for (name, files) in trees {
        let mut counts = BTreeMap::new();
        for (_, mode) in files.directory_modes() {
            *counts.entry(mode).or_insert(0_usize) += 1;
        }
        // Adding or removing a directory with the usual mode keeps the key.
        let usual = counts.into_iter().max_by_key(|(_, count)| *count);
        let usual = usual.map_or(DEFAULT_DIRECTORY_MODE, |(mode, _)| mode);
        let others = Vec::from_iter(files.directory_modes().filter(|(_, mode)| *mode != usual));
        if usual != DEFAULT_DIRECTORY_MODE || !others.is_empty() {
            (name, usual, others).hash(&mut hasher);
        }
    }
    format!("swarmr-{namespace}-{:016x}", hasher.finish())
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
    pub(super) async fn open(
        engine: &Engine,
        control: &Control,
        services: Services,
    ) -> Result<Self, ApiError> {
        let id = format!("{:032x}", rand::random::<u128>());
        let key = shared_key(&services.job.request.namespace, &services.directories);
        let mut metadata = vec![
            ("x-docker-expose-session-uuid", id.as_str()),
            ("x-docker-expose-session-sharedkey", key.as_str()),
        ];
        for method in [
            DIFF_COPY,
            CHECK_AGENT,
            FORWARD_AGENT,
            GET_SECRET,
            CREDENTIALS,
            HEALTH_CHECK,
        ] {
            metadata.push(("x-docker-expose-session-grpc-method", method));
        }
        let (connection, tunnel) = tokio::io::duplex(BUFFER_BYTES);
        let (from_server, to_server) = tokio::io::split(tunnel);
        let call = control.call("Session", &metadata, wrap_bytes(from_server));
        let incoming = timeout(OPEN_DEADLINE, call).await;
        let incoming = incoming.map_err(|_| engine.timeout_error(OPEN_DEADLINE))?;
        let incoming = incoming.map_err(|error| engine.broken(error))?;

        let services = Arc::new(services);
        let service = service_fn(move |request| services.clone().respond(request));
        let served = http2::Builder::new(TokioExecutor::new())
            .max_header_list_size(MAX_HEADER_BYTES)
            .serve_connection(TokioIo::new(connection), service);
        let server = tokio::spawn(async move {
            let result = tokio::select! {
                result = served => result.map_err(CallError::from),
                result = unwrap_bytes(incoming, to_server) => result,
            };
            if let Err(error) = result {
                tracing::debug!(%error, "a BuildKit session closed");
            }
        });
        Ok(Self {
            id,
            _server: AbortOnDropHandle::new(server),
        })
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }
}

/// Puts the bytes of a connection into messages.
pub(super) fn wrap_bytes(from: ReadHalf<DuplexStream>) -> Outgoing {
    let chunks = ReaderStream::with_capacity(from, BUFFER_BYTES);
    chunks.map(|chunk| Ok(bytes_field(1, &chunk?))).boxed()
}

pub(super) async fn unwrap_bytes(
    mut from: Messages,
    mut to: WriteHalf<DuplexStream>,
) -> Result<(), CallError> {
    while let Some(message) = from.next().await? {
        let message = Message::decode(&message).ok_or(CallError::Malformed)?;
        to.write_all(message.bytes(1).unwrap_or_default()).await?;
    }
    Ok(())
}

impl Services {
    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>, !> {
        Ok(grpc::response(self.answer(request).await))
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Outgoing, CallError> {
        let (head, body) = request.into_parts();
        let messages = Messages::new(body);
        Ok(match head.uri.path() {
            HEALTH_CHECK => grpc::single(integer_field(1, SERVING)),
            GET_SECRET => {
                let id = requested_name(messages).await?;
                let secret = self
                    .job
                    .request
                    .secrets
                    .get(&id)
                    .and_then(BuildSecret::expose);
                let secret = secret.ok_or_else(|| CallError::NotGiven(format!("secret {id}")))?;
                grpc::single(bytes_field(1, &secret))
            }
            CREDENTIALS => {
                let host = requested_name(messages).await?;
                grpc::single(credentials(&self.job, &host).await?)
            }
            DIFF_COPY => {
                let name = grpc::metadata(&head.headers, "dir-name");
                let missing = || CallError::NotGiven(format!("directory {name}"));
                let files = self.directories.get(name).ok_or_else(missing)?;
                file_sync::serve(files, &head.headers, messages)
            }
            CHECK_AGENT => {
                self.agent(&requested_name(messages).await?)?;
                grpc::single(Vec::new())
            }
            FORWARD_AGENT => {
                let agent = self.agent(grpc::metadata(&head.headers, "buildkit.ssh.id"))?;
                self.ssh.clone().serve(agent, messages)
            }
            _ => return Err(CallError::Unimplemented),
        })
    }

    fn agent(&self, id: &str) -> Result<String, CallError> {
        let id = if id.is_empty() { DEFAULT_SSH_AGENT } else { id };
        let given = self.job.request.ssh.get(id).cloned();
        given.ok_or_else(|| CallError::NotGiven(format!("SSH agent {id}")))
    }
}

/// Reads the first field of a request: the ID of a secret or an agent, or a registry's host.
async fn requested_name(request: Messages) -> Result<String, CallError> {
    let request = request.only().await?;
    let message = Message::decode(&request).ok_or(CallError::Malformed)?;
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
    let auth = auth.map_err(|error| CallError::Failed(error.body.message))?;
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
