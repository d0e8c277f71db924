//! A small HTTP/1.1 client, over a Unix socket, TLS or SSH. The CLI uses it for
//! the daemon and, where necessary, the local engine. The web UI uses it too. Each request has its
//! own connection and a deadline.
//!
//! `api` declares the endpoints, `request` calls them, and `update` retries after version conflicts.
//! `connection` and `ssh` have the transports, `exchange` sends a request, and `streamed` reads long responses.
//! `write` adds idempotency keys, `stale` reads without a quorum, and `deploy` deploys stacks.
//! `protection` has the requests for backups and replicas, `builds` starts builds, and `watch` follows a
//! change of a service.

pub mod api;
mod builds;
mod connection;
pub mod deploy;
mod drills;
mod error;
mod exchange;
mod handover;
mod json;
mod managers;
mod one_off;
mod operations;
mod protection;
mod releases;
mod request;
mod ssh;
mod stale;
mod streamed;
mod target;
mod update;
pub mod watch;
mod write;

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

pub use self::builds::BuildEvents;
pub use self::connection::Connector;
pub use self::connection::Identity;
use self::connection::Transport;
pub use self::error::ClientError;
use self::error::{decode, error_from_response};
use self::exchange::Content;
pub use self::one_off::OneOffJob;
pub use self::request::Request;
pub use self::ssh::{SshAddress, SshAddressError, SshManager, serve_relay, socket_directory};
use self::stale::Stale;
pub use self::streamed::Streamed;
pub use self::target::{filters, target};
pub use self::update::{Edit, Object, swarm_update};
use swarmr_api_types::backup::{BACKUP_KEY_HEADER, BackupKey};

/// Header that carries a request's ID from the CLI to the container.
pub const REQUEST_ID_HEADER: &str = "x-swarmr-request";
/// Header that carries registry credentials.
const REGISTRY_AUTH_HEADER: &str = "x-registry-auth";
/// Default deadline for a response to begin, and for each further part of it.
const DEADLINE: Duration = Duration::from_secs(30);

/// An upgraded, bidirectional connection. Either side may half-close it first.
pub type Upgraded = TokioIo<hyper::upgrade::Upgraded>;

/// Sends requests to one daemon.
#[derive(Debug, Clone)]
pub struct Client {
    /// The server's address, as shown in messages. For another host it is a `tcp://` or `ssh://` URL.
    socket: PathBuf,
    transport: Transport,
    request_id: String,
    deadline: Duration,
    /// Header name and value for registry credentials or a backup key.
    secret: Option<(&'static str, HeaderValue)>,
    /// Set if stale reads from one manager's local state are acceptable.
    stale: Option<Stale>,
}

impl Client {
    /// Creates a client of `socket`. `request_id` is sent with every request, so that the daemon's
    /// log lines can be matched to the command that caused them.
    pub fn new(socket: &Path, request_id: &str) -> Self {
        Self {
            socket: socket.to_owned(),
            transport: Transport::Socket,
            request_id: request_id.to_owned(),
            deadline: DEADLINE,
            secret: None,
            stale: None,
        }
    }

    /// Returns a copy of the client with another deadline.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// Returns a copy of the client that sends registry credentials: Docker's `AuthConfig` in
    /// base64.
    #[must_use]
    pub fn with_login(&self, login: &str) -> Self {
        self.with_secret(REGISTRY_AUTH_HEADER, login)
    }

    /// Returns a copy of the client that sends a backup key.
    #[must_use]
    pub fn with_backup_key(&self, key: &BackupKey) -> Self {
        self.with_secret(BACKUP_KEY_HEADER, &key.reveal())
    }

    fn with_secret(&self, header: &'static str, secret: &str) -> Self {
        let mut secret = HeaderValue::from_str(secret).ok();
        // Keeps the value out of logs.
        secret.iter_mut().for_each(|it| it.set_sensitive(true));
        Self {
            secret: secret.map(|secret| (header, secret)),
            ..self.clone()
        }
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns whether the client calls a daemon on another host rather than the local daemon.
    pub const fn is_remote(&self) -> bool {
        matches!(self.transport, Transport::Manager(_) | Transport::Ssh(_))
    }

    pub fn request_id(&self) -> &str {
        &self.request_id
    }

    /// Checks that the server responds.
    pub async fn ping(&self) -> Result<(), ClientError> {
        self.execute(api::system::ping()).await
    }

    pub async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T, ClientError> {
        let body = self.get_bytes(target).await?;
        decode(target, &body)
    }

    pub async fn get_bytes(&self, target: &str) -> Result<Bytes, ClientError> {
        self.exchange(Method::GET, target, None).await
    }

    pub async fn post<B, T>(&self, target: &str, body: &B) -> Result<T, ClientError>
    where
        B: Serialize + Sync,
        T: DeserializeOwned,
    {
        let body = self.post_bytes(target, body).await?;
        decode(target, &body)
    }

    /// Sends a `POST` and returns the raw body, for requests whose response has no content.
    pub async fn post_bytes<B: Serialize + Sync>(
        &self,
        target: &str,
        body: &B,
    ) -> Result<Bytes, ClientError> {
        let body = serde_json::to_vec(body).map_err(|source| ClientError::Undecodable {
            request: target.to_owned(),
            source,
        })?;
        self.exchange(Method::POST, target, Some(body)).await
    }

    /// Uploads a file and decodes the response.
    pub async fn post_file<T: DeserializeOwned>(
        &self,
        target: &str,
        file: Vec<u8>,
    ) -> Result<T, ClientError> {
        let file = futures::stream::iter([Ok(Bytes::from(file))]);
        self.upload(target, file).await
    }

    /// Uploads a file in chunks and decodes the response. The deadline restarts with each chunk.
    pub async fn upload<T: DeserializeOwned>(
        &self,
        target: &str,
        file: impl Stream<Item = std::io::Result<Bytes>> + Send + 'static,
    ) -> Result<T, ClientError> {
        let progress = Arc::new(Notify::new());
        let sent = progress.clone();
        let file = file.inspect_ok(move |_| sent.notify_one());
        let content = Content {
            kind: "application/octet-stream",
            body: StreamBody::new(file.map_ok(Frame::data)).boxed_unsync(),
        };
        let mut sending = pin!(self.send(Method::POST, target, Some(content)));
        loop {
            let step = async {
                tokio::select! {
                    response = &mut sending => response.map(Some),
                    () = progress.notified() => Ok(None),
                }
            };
            if let Some(response) = self.run_with_timeout(true, step).await? {
                return decode(target, &self.collect(true, response).await?);
            }
        }
    }

    /// Sends a `POST` without a body and passes each chunk of the response to `write`.
    pub async fn download<E: From<ClientError>>(
        &self,
        target: &str,
        mut write: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let sent = self.send(Method::POST, target, None);
        let response = self.run_with_timeout(false, sent).await?;
        let mut streamed = self.streamed(response).await?;
        while let Some(chunk) = self.run_with_timeout(false, streamed.next()).await? {
            write(&chunk)?;
        }
        Ok(())
    }

    pub async fn post_empty(&self, target: &str) -> Result<Bytes, ClientError> {
        self.exchange(Method::POST, target, None).await
    }

    pub async fn delete(&self, target: &str) -> Result<(), ClientError> {
        self.exchange(Method::DELETE, target, None).await.map(drop)
    }

    /// Sends a `DELETE` and decodes the response.
    pub async fn delete_json<T: DeserializeOwned>(&self, target: &str) -> Result<T, ClientError> {
        let body = self.exchange(Method::DELETE, target, None).await?;
        decode(target, &body)
    }

    /// Starts a streaming `GET`. The deadline covers only the response's headers.
    pub async fn stream(&self, target: &str) -> Result<Streamed, ClientError> {
        let sent = self.send(Method::GET, target, None);
        self.streamed(self.run_with_timeout(false, sent).await?)
            .await
    }

    /// Streams a tar archive and starts reading the response. No deadline applies before the
    /// response begins, because the server first reads the whole archive.
    pub async fn send_tar(
        &self,
        method: Method,
        target: &str,
        tar: impl Stream<Item = std::io::Result<Bytes>> + Send + 'static,
    ) -> Result<Streamed, ClientError> {
        let content = Content {
            kind: "application/x-tar",
            body: StreamBody::new(tar.map_ok(Frame::data)).boxed_unsync(),
        };
        let response = self.send(method, target, Some(content)).await?;
        self.streamed(response).await
    }

    /// Sends a `HEAD` and returns the response's headers.
    pub async fn head(&self, target: &str) -> Result<HeaderMap, ClientError> {
        let sent = self.send(Method::HEAD, target, None);
        let response = self.run_with_timeout(false, sent).await?;
        match response.status() {
            status if status.is_success() => Ok(response.headers().clone()),
            status => Err(error_from_response(status, &[])),
        }
    }

    /// Sends a `POST` that upgrades the connection. The deadline covers only the upgrade.
    pub async fn upgrade<B: Serialize + Sync>(
        &self,
        target: &str,
        body: &B,
    ) -> Result<Upgraded, ClientError> {
        let body = serde_json::to_vec(body).map_err(|source| ClientError::Undecodable {
            request: target.to_owned(),
            source,
        })?;
        self.upgrade_with(target, Some(Content::json(body))).await
    }

    /// Like [`Self::upgrade`], without a body, which the engine would pass to the container as input.
    pub async fn attach(&self, target: &str) -> Result<Upgraded, ClientError> {
        self.upgrade_with(target, None).await
    }

    async fn upgrade_with(
        &self,
        target: &str,
        content: Option<Content>,
    ) -> Result<Upgraded, ClientError> {
        let upgrading = async {
            let mut request = self.request(Method::POST, target, content)?;
            let headers = request.headers_mut();
            headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(header::UPGRADE, HeaderValue::from_static("tcp"));
            let mut response = self.pass(request).await?;
            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                let status = response.status();
                self.collect(true, response).await?;
                return Err(error_from_response(
                    status,
                    b"the server did not upgrade the connection",
                ));
            }
            let upgraded = hyper::upgrade::on(&mut response).await;
            upgraded
                .map(TokioIo::new)
                .map_err(|error| self.broken(true, std::io::Error::other(error)))
        };
        self.run_with_timeout(true, upgrading).await
    }
}
