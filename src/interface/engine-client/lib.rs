//! A Docker engine client that supports streams and upgrades. The local engine receives every
//! request that swarmr does not handle itself. The engines of other nodes receive requests about
//! the containers of tasks, and builds.

pub mod json_path;
mod translate;
mod transport;
pub mod versions;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmr_http_server::Body;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::hop::{couple, empty, end_to_end, wants_upgrade};
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_http_server::request::{self, BufferedRequest};
use swarmr_http_server::upload::Upload;
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::http1;
use swarmr_io::pipe::Pipe;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use swarmr_control::daemon::Control;
use swarmr_control::status::name;
use swarmr_state::Node;

use self::transport::{CONNECT_DEADLINE, Transport};
use self::versions::{Endpoint, Gap};

/// Maximum size of a buffered response. `/info` of a large engine is below one megabyte.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The range of API versions that an engine supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EngineVersions {
    newest: ApiVersion,
    oldest: ApiVersion,
}

/// The reason why the engine did not respond.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("this daemon has no Docker engine: it runs with --engine fake")]
    Fake,
    /// `engine` is the engine's location: `at unix:///run/docker.sock`, `of node web1`.
    #[error("cannot reach the Docker engine {engine}: {reason}")]
    Unreachable { engine: String, reason: String },
    #[error("the Docker engine {engine} did not respond within {} s", limit.as_secs())]
    Slow { engine: String, limit: Duration },
    #[error("the Docker engine {engine} sent an incomplete response: {reason}")]
    Broken { engine: String, reason: String },
}

impl From<EngineError> for ApiError {
    fn from(error: EngineError) -> Self {
        Self::engine_unreachable(error.to_string())
    }
}

/// A client's request that is being forwarded to an engine.
struct Outgoing {
    method: Method,
    /// The client's API version.
    version: ApiVersion,
    /// The path without the version prefix.
    path: String,
    query: Option<String>,
    headers: HeaderMap,
    body: Body,
    /// The client's connection, if it requested an upgrade.
    upgrade: Option<OnUpgrade>,
}

/// A client of one engine.
#[derive(Debug)]
pub struct Engine {
    transport: Transport,
    /// The engine's supported API versions. Cached until a request fails, because the engine may
    /// then have been upgraded.
    versions: ArcSwapOption<EngineVersions>,
    last_root: ArcSwapOption<PathBuf>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl Engine {
    pub fn new(address: EngineAddress, tasks: TaskTracker, shutdown: CancellationToken) -> Self {
        Self::with_transport(Transport::Local(address), tasks, shutdown)
    }

    /// Returns a client of another node's engine.
    pub fn of_node(&self, node: &Node, control: Arc<dyn Control>) -> Self {
        let transport = Transport::Remote {
            node: node.id,
            hostname: name(node).to_owned(),
            addr: node.addr.clone(),
            control,
        };
        Self::with_transport(transport, self.tasks.clone(), self.shutdown.clone())
    }

    fn with_transport(
        transport: Transport,
        tasks: TaskTracker,
        shutdown: CancellationToken,
    ) -> Self {
        Self {
            transport,
            versions: ArcSwapOption::empty(),
            last_root: ArcSwapOption::empty(),
            tasks,
            shutdown,
        }
    }

    /// Returns whether this is the fake engine, which only simulates containers.
    pub fn is_fake(&self) -> bool {
        matches!(self.transport, Transport::Local(EngineAddress::Fake))
    }

    /// Returns whether this is the engine of this node.
    pub fn is_local(&self) -> bool {
        matches!(self.transport, Transport::Local(_))
    }

    /// Returns the engine's data directory during the last build.
    pub fn last_root(&self) -> Option<Arc<PathBuf>> {
        self.last_root.load_full()
    }

    pub fn set_last_root(&self, root: Arc<PathBuf>) {
        self.last_root.store(Some(root));
    }

    /// Spawns a task that is cancelled when the server shuts down.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let shutdown = self.shutdown.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = work => {}
                () = shutdown.cancelled() => {}
            }
        });
    }

    /// Returns the token that is cancelled when the server shuts down, which closes streams.
    pub fn shutdown(&self) -> CancellationToken {
        self.shutdown.clone()
    }

    /// Forwards a request and returns the engine's response. `path` has no version prefix. There is
    /// no deadline, because `wait`, `logs -f` and pulls last as long as the client stays connected.
    pub async fn forward(
        &self,
        mut request: Request<Upload>,
        version: ApiVersion,
        path: &str,
    ) -> Result<Response<Body>, EngineError> {
        let upgrade = wants_upgrade(request.headers()).then(|| hyper::upgrade::on(&mut request));
        let (parts, upload) = request.into_parts();
        let translation = self.translation(version, &parts.method, path).await?;
        let (body, json) = match &translation {
            Some((_, endpoint)) if endpoint.has_json_body() => {
                match request::read_within(request::DEADLINE, upload, request::MAX_BYTES).await {
                    Ok(bytes) => (reply::whole(bytes.clone()), Some(bytes)),
                    Err(error) => return Ok(error.into_response()),
                }
            }
            _ => (upload.map_err(Into::into).boxed_unsync(), None),
        };
        let request = Outgoing {
            method: parts.method,
            version,
            path: path.to_owned(),
            query: parts.uri.query().map(str::to_owned),
            headers: parts.headers,
            body,
            upgrade,
        };
        self.relay(translation, request, json).await
    }

    /// Forwards a request that is already buffered.
    pub async fn pass(&self, req: &BufferedRequest) -> Result<Response<Body>, EngineError> {
        let (path, query) = match req.target.split_once('?') {
            Some((path, query)) => (path, Some(query.to_owned())),
            None => (req.target.as_str(), None),
        };
        let translation = self.translation(req.version, &req.method, path).await?;
        let request = Outgoing {
            method: req.method.clone(),
            version: req.version,
            path: path.to_owned(),
            query,
            headers: req.headers.clone(),
            body: reply::whole(req.body.clone()),
            upgrade: None,
        };
        self.relay(translation, request, Some(req.body.clone()))
            .await
    }

    /// Returns the version gap and the endpoint to translate, or `None` if the request needs no
    /// translation.
    async fn translation(
        &self,
        version: ApiVersion,
        method: &Method,
        path: &str,
    ) -> Result<Option<(Gap, Endpoint)>, EngineError> {
        let negotiated_version = self.negotiated_version(version).await?;
        let endpoint =
            Endpoint::of(method.as_str(), path).filter(|_| negotiated_version != version);
        Ok(endpoint.map(|endpoint| (Gap::new(version, negotiated_version), endpoint)))
    }

    /// Sends a request, translated if necessary. A request that cannot be translated gets an error
    /// response, as if the engine had rejected it.
    async fn relay(
        &self,
        translation: Option<(Gap, Endpoint)>,
        request: Outgoing,
        json: Option<Bytes>,
    ) -> Result<Response<Body>, EngineError> {
        let Some((gap, endpoint)) = translation else {
            return self.exchange(request).await;
        };
        let response = self
            .exchange_translated(gap, &endpoint, request, json)
            .await;
        Ok(response.unwrap_or_else(ApiError::into_response))
    }

    async fn exchange(&self, request: Outgoing) -> Result<Response<Body>, EngineError> {
        let query = request.query.as_deref();
        let uri = self
            .versioned(request.version, &request.path, query)
            .await?;
        let client = request.upgrade;
        let headers = end_to_end(request.headers, client.is_some());
        let outgoing = self.request(request.method, &uri, headers, request.body)?;
        let mut response = self.send(outgoing).await?;
        if response.status() == StatusCode::BAD_REQUEST {
            // The engine's supported versions may have changed.
            self.versions.store(None);
        }
        let switched = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if let (true, Some(client)) = (switched, client) {
            let engine = hyper::upgrade::on(&mut response);
            self.tasks
                .spawn(couple(client, engine, self.shutdown.clone()));
        }
        let (parts, body) = response.into_parts();
        let mut client_response = Response::new(body.map_err(Into::into).boxed_unsync());
        *client_response.status_mut() = parts.status;
        *client_response.headers_mut() = end_to_end(parts.headers, switched);
        Ok(client_response)
    }

    /// Sends a streaming `GET`; `path` may have a query. The response must begin within `limit` and
    /// may then last indefinitely.
    pub async fn stream(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<Response<Incoming>, EngineError> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let query = Some(query).filter(|query| !query.is_empty());
        let response = async {
            let uri = self.versioned(ApiVersion::OURS, path, query).await?;
            self.send(self.request(Method::GET, &uri, HeaderMap::new(), empty())?)
                .await
        };
        timeout(limit, response)
            .await
            .unwrap_or_else(|_| Err(self.timeout_error(limit)))
    }

    /// Sends a request without a body and reads the whole response within `limit`.
    pub async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        limit: Duration,
    ) -> Result<(StatusCode, Value), EngineError> {
        self.request_in_version(ApiVersion::OURS, method, path, headers, limit)
            .await
    }

    /// Like `ask`, but requests the response format of the given API version.
    pub async fn request_in_version(
        &self,
        version: ApiVersion,
        method: Method,
        path: &str,
        headers: HeaderMap,
        limit: Duration,
    ) -> Result<(StatusCode, Value), EngineError> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let query = Some(query).filter(|query| !query.is_empty());
        let response = async {
            let uri = self.versioned(version, path, query).await?;
            let request = self.request(method, &uri, end_to_end(headers, false), empty())?;
            self.read(boxed(self.send(request).await?)).await
        };
        timeout(limit, response)
            .await
            .unwrap_or_else(|_| Err(self.timeout_error(limit)))
    }

    /// Returns the newest API version that the local engine supports.
    pub async fn newest_version(&self) -> Result<ApiVersion, EngineError> {
        Ok(self.versions().await?.newest)
    }

    /// Reads a whole JSON response of this engine.
    pub async fn read(&self, response: Response<Body>) -> Result<(StatusCode, Value), EngineError> {
        let status = response.status();
        let bytes = self.read_bytes(response).await?;
        if bytes.is_empty() {
            Ok((status, Value::Null))
        } else {
            Ok((status, self.parse(&bytes)?))
        }
    }

    pub async fn read_bytes(&self, response: Response<Body>) -> Result<Vec<u8>, EngineError> {
        let mut body = response.into_body();
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| self.broken(error))?;
            bytes.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
            if bytes.len() > MAX_RESPONSE_BYTES {
                return Err(self.broken(format!("it exceeds {MAX_RESPONSE_BYTES} bytes")));
            }
        }
        Ok(bytes)
    }

    /// Parses the body of a response of this engine.
    pub fn parse<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, EngineError> {
        serde_json::from_slice(bytes).map_err(|error| self.broken(error))
    }

    /// Prefixes the path with the supported API version that is closest to the requested one.
    pub async fn versioned(
        &self,
        req: ApiVersion,
        path: &str,
        query: Option<&str>,
    ) -> Result<String, EngineError> {
        let version = self.negotiated_version(req).await?;
        let query = query.map(|query| format!("?{query}")).unwrap_or_default();
        Ok(format!("/v{version}{path}{query}"))
    }

    /// Returns the engine's version that is closest to the client's.
    async fn negotiated_version(&self, req: ApiVersion) -> Result<ApiVersion, EngineError> {
        // A remote node translates the request for its own engine, so keep the client's version.
        if matches!(self.transport, Transport::Remote { .. }) {
            return Ok(req);
        }
        let supported = self.versions().await?;
        let closest = req.min(supported.newest).max(supported.oldest);
        Ok(closest.max(ApiVersion::ENGINE_FLOOR))
    }

    async fn versions(&self) -> Result<EngineVersions, EngineError> {
        if let Some(known) = self.versions.load_full() {
            return Ok(*known);
        }
        let request = self.request(Method::GET, "/version", HeaderMap::new(), empty())?;
        let response = async { self.read(boxed(self.send(request).await?)).await };
        let (_, value) = timeout(CONNECT_DEADLINE, response)
            .await
            .unwrap_or_else(|_| Err(self.timeout_error(CONNECT_DEADLINE)))?;
        let read = |name: &str| value.get(name)?.as_str().and_then(ApiVersion::parse);
        let newest = read("ApiVersion").ok_or_else(|| self.broken("it has no ApiVersion"))?;
        let versions = EngineVersions {
            newest,
            oldest: read("MinAPIVersion").unwrap_or(ApiVersion::OLDEST),
        };
        self.versions.store(Some(Arc::new(versions)));
        Ok(versions)
    }

    /// Builds a request for [`Self::send`]. `uri` includes the version prefix.
    pub fn request(
        &self,
        method: Method,
        uri: &str,
        headers: HeaderMap,
        body: Body,
    ) -> Result<Request<Body>, EngineError> {
        let mut request = Request::builder()
            .method(method)
            .uri(uri)
            .body(body)
            .map_err(|error| self.broken(error))?;
        *request.headers_mut() = headers;
        request
            .headers_mut()
            .insert(header::HOST, HeaderValue::from_static("docker"));
        Ok(request)
    }

    /// Opens a connection for a protocol other than HTTP/1.
    pub async fn connect(&self) -> Result<Pipe, EngineError> {
        self.transport.connect().await
    }

    /// Sends a request on a new connection, without translation or a deadline.
    pub async fn send(&self, request: Request<Body>) -> Result<Response<Incoming>, EngineError> {
        let stream = self.transport.connect().await.inspect_err(|_| {
            self.versions.store(None);
        })?;
        let sent = http1::send(stream, request, |connection| self.spawn(connection)).await;
        sent.map(|(response, ())| response).map_err(|error| {
            self.versions.store(None);
            self.broken(error)
        })
    }

    pub fn timeout_error(&self, limit: Duration) -> EngineError {
        EngineError::Slow {
            engine: self.transport.to_string(),
            limit,
        }
    }

    /// Returns the error for an incomplete or malformed response.
    pub fn broken(&self, reason: impl ToString) -> EngineError {
        EngineError::Broken {
            engine: self.transport.to_string(),
            reason: reason.to_string(),
        }
    }
}

pub fn boxed(response: Response<Incoming>) -> Response<Body> {
    response.map(|body| body.map_err(Into::into).boxed_unsync())
}
