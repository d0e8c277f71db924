//! The server of `swarmr/engine/1`: gives managers access to this node's engine, restricted to the
//! containers of tasks and to builds.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::Value;
use swarmr_engine_client::Engine;
use swarmr_http_server::error::{ApiError, engine_message};
use swarmr_http_server::filters::Filters;
use swarmr_http_server::query::{Query, split_version};
use swarmr_http_server::reply;
use swarmr_http_server::upload::Upload;
use swarmr_io::engine_address::EngineAddress;
use swarmr_protocol::engine::EngineRequest;
use swarmr_spec::ClusterId;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connect;
use super::usage::{self, UsageSource};
use crate::{Body, HandlerResult};

/// Deadline for the request's headers. A manager opens a stream only when it has a request to send.
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// Deadline for inspecting a container to check its owner.
const CHECK_DEADLINE: Duration = Duration::from_secs(10);
/// Label that distinguishes this cluster's containers from all others, including other clusters'.
const LABEL_CLUSTER: &str = "io.swarmr.cluster";
const LABEL_TASK: &str = "com.docker.swarm.task.id";

/// Resumes this node's idle tasks, because the engine runs no command in a paused container.
#[async_trait]
pub trait TaskWaker: Send + Sync + std::fmt::Debug {
    async fn wake_for_command(&self, container: &str);
}

/// Proxies managers' requests to the local engine. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EngineProxy {
    engine: Arc<Engine>,
    cluster: ClusterId,
    usage_source: Option<Arc<dyn UsageSource>>,
    waker: Option<Arc<dyn TaskWaker>>,
}

impl EngineProxy {
    /// Creates a proxy. Its background tasks are tracked by `tasks` and cancelled by `shutdown`.
    pub fn new(
        address: EngineAddress,
        cluster: ClusterId,
        tasks: TaskTracker,
        shutdown: CancellationToken,
    ) -> Self {
        Self {
            engine: Arc::new(Engine::new(address, tasks, shutdown)),
            cluster,
            usage_source: None,
            waker: None,
        }
    }

    /// Makes the proxy also serve the resource usage of this node and its tasks.
    #[must_use]
    pub fn with_loads(self, usage_source: Arc<dyn UsageSource>) -> Self {
        Self {
            usage_source: Some(usage_source),
            ..self
        }
    }

    /// Makes the proxy resume an idle task before it creates a command there.
    #[must_use]
    pub fn with_waker(self, waker: Arc<dyn TaskWaker>) -> Self {
        Self {
            waker: Some(waker),
            ..self
        }
    }

    /// Serves one connection until it closes. The caller must have authorized the peer.
    pub async fn serve(
        &self,
        connection: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
    ) {
        let proxy = self.clone();
        let service = service_fn(move |request| {
            let proxy = proxy.clone();
            async move { Ok::<Response<Body>, !>(proxy.handle_request(request).await) }
        });
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(REQUEST_DEADLINE)
            .serve_connection(TokioIo::new(connection), service)
            .with_upgrades();
        if let Err(error) = served.await {
            tracing::debug!(%error, "engine proxy connection from a manager closed");
        }
    }

    async fn handle_request(&self, request: Request<Incoming>) -> Response<Body> {
        let (request, unread) = Upload::lend(request);
        let mut response = self.forward_request(request).await.unwrap_or_else(|error| {
            tracing::debug!(why = %error.body.message, "denied an engine request from a manager");
            error.into_response()
        });
        unread.settle(response.headers_mut()).await;
        response
    }

    async fn forward_request(&self, mut request: Request<Upload>) -> HandlerResult {
        let uri = request.uri().clone();
        let (version, path) = split_version(uri.path())?;
        let engine_request = EngineRequest::read(request.method().as_str(), path).ok_or_else(|| {
            ApiError::new(
                StatusCode::FORBIDDEN,
                format!(
                    "{} {path} is not allowed from other nodes: they can only access task containers",
                    request.method()
                ),
            )
        })?;
        // Use the full ID, so that the container that was checked is the one that is used.
        let path = match engine_request {
            EngineRequest::Build => return swarmr_builder::serve(&self.engine, request).await,
            EngineRequest::Load => return reply::ok(&self.usage_source()?.load()),
            EngineRequest::LoadHistory => return usage::history(self.usage_source()?, uri.query()),
            EngineRequest::List | EngineRequest::Events => {
                let query = self.restrict_to_task_containers(engine_request, uri.query())?;
                *request.uri_mut() = format!("{path}?{query}")
                    .parse()
                    .map_err(|error| ApiError::bad_request(format!("invalid query: {error}")))?;
                path.to_owned()
            }
            EngineRequest::Container { container, action } => {
                let id = self.task_container_id(container).await?;
                if action == "connect" {
                    return connect::connect(&self.engine, &id, request).await;
                }
                if action == "exec"
                    && let Some(waker) = &self.waker
                {
                    waker.wake_for_command(&id).await;
                }
                format!("/containers/{id}/{action}")
            }
            EngineRequest::Exec { exec, .. } => {
                let found = self.inspect(&format!("/exec/{exec}/json")).await?;
                let container = found.get("ContainerID").and_then(Value::as_str);
                self.task_container_id(container.unwrap_or_default())
                    .await?;
                path.to_owned()
            }
        };
        Ok(self.engine.forward(request, version, &path).await?)
    }

    fn usage_source(&self) -> Result<&dyn UsageSource, ApiError> {
        let usage_source = self.usage_source.as_deref();
        usage_source.ok_or_else(|| ApiError::not_built("this node does not collect resource usage"))
    }

    /// Returns a container's ID if it belongs to a task of this cluster.
    async fn task_container_id(&self, container: &str) -> Result<String, ApiError> {
        let found = self
            .inspect(&format!("/containers/{container}/json"))
            .await?;
        let labels = &found["Config"]["Labels"];
        let is_ours = labels[LABEL_CLUSTER] == self.cluster.to_string().as_str()
            && labels[LABEL_TASK].is_string();
        match found["Id"].as_str() {
            Some(id) if is_ours => Ok(id.to_owned()),
            // Do not reveal other containers, or even that they exist.
            _ => Err(no_such_container(container)),
        }
    }

    async fn inspect(&self, path: &str) -> Result<Value, ApiError> {
        let req = self
            .engine
            .ask(Method::GET, path, HeaderMap::new(), CHECK_DEADLINE);
        let (status, value) = req.await?;
        if status.is_success() {
            return Ok(value);
        }
        Err(engine_message(status, &value))
    }

    /// Adds filters to a list or event query that restrict it to the containers of tasks.
    fn restrict_to_task_containers(
        &self,
        engine_request: EngineRequest<'_>,
        query: Option<&str>,
    ) -> Result<String, ApiError> {
        let query = Query::parse(query);
        let mut filters = Filters::read(query.get("filters"))?;
        if engine_request == EngineRequest::Events {
            filters.take("type");
            filters.add("type", "container");
        }
        filters.add("label", &format!("{LABEL_CLUSTER}={}", self.cluster));
        filters.add("label", LABEL_TASK);
        Ok(query.with("filters", &filters.to_json()))
    }
}

fn no_such_container(container: &str) -> ApiError {
    ApiError::new(
        StatusCode::NOT_FOUND,
        format!("No such container: {container}"),
    )
}
