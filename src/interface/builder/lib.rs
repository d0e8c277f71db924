//! Runs a build on a node's engine, for a manager that has authorized it.
//!
//! `context` is the upload and `events` the response. `buildkit` stores the upload (`sources`,
//! `files`), turns the parameters into options (`frontend`), and calls the engine (`grpc`). The engine
//! calls back through `session` (`file_sync`, `ssh`) and reports to `progress`, while `memory` limits
//! its steps. `classic` and `fake` serve the engines without BuildKit.
//!
//! [`run`] and [`serve`] box their futures, because an `async fn` is compiled in the crate that polls it.

mod buildkit;
mod classic;
mod context;
mod events;
mod fake;
mod file_sync;
mod files;
mod foreign;
mod frontend;
mod grpc;
mod images;
mod lines;
mod memory;
mod progress;
mod session;
mod sources;
mod ssh;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper::header::HeaderMap;
use hyper::{Method, Request, Response, StatusCode};
use serde::{Deserialize, Serialize};
use swarmr_api_types::build::{BuildEvent, BuildRequest, BuiltImage, MAX_REQUEST_BYTES};
use swarmr_engine_client::{Engine, boxed};
use swarmr_http_server::error::{ApiError, engine_message};
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_http_server::upload::Upload;
use swarmr_http_server::{Body, HandlerResult};
use swarmr_spec::Digest;
use swarmr_spec::service::Platform;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::buildkit::BuildKit;
pub use self::context::BuildContext;
pub use self::events::EventSender;
use self::grpc::Control;
use self::lines::Lines;
pub use self::progress::Progress;

const MAX_RUNNING: usize = 4;
const MAX_WAITING: usize = 16;
static RUNNING: Semaphore = Semaphore::const_new(MAX_RUNNING);
static ACCEPTED: Semaphore = Semaphore::const_new(MAX_RUNNING + MAX_WAITING);
/// Deadline for a build, including its wait for others.
const BUILD_DEADLINE: Duration = Duration::from_secs(2 * 3600);
/// How long a builder may send nothing. It sends heartbeats far more often.
const SILENCE_DEADLINE: Duration = Duration::from_secs(90);
/// Maximum size of one message of an engine or a builder.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// What a manager sends to the builder, in place of the client's request.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BuildJob {
    /// With the final name and namespace, and with the cluster's registry credentials.
    pub request: BuildRequest,
    /// The cluster's credential helpers by registry, which the builder runs.
    pub credential_helpers: BTreeMap<String, String>,
    /// Set if the build may read no builds but its namespace's: those in its `swarmr.internal/`, and these.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_builds: Option<Vec<Digest>>,
}

/// An image that an engine has built and tagged.
#[derive(Debug, PartialEq, Eq)]
pub struct Image {
    pub id: Digest,
    pub platform: Platform,
}

/// Runs a build on the engine of this or another node, and passes its output on to `events`.
/// Dropping the future cancels the build.
pub fn run(
    engine: Arc<Engine>,
    job: BuildJob,
    context: BuildContext,
    events: &EventSender,
) -> BoxFuture<'_, Result<Image, ApiError>> {
    Box::pin(run_on_node(engine, job, context, events))
}

async fn run_on_node(
    engine: Arc<Engine>,
    job: BuildJob,
    context: BuildContext,
    events: &EventSender,
) -> Result<Image, ApiError> {
    if engine.is_local() {
        return run_locally(&engine, job, context, events).await;
    }
    let mut line = serde_json::to_vec(&job).map_err(reply::unencodable)?;
    line.push(b'\n');
    let path = format!("/v{}/builds", ApiVersion::OURS);
    let body = context.into_body(Some(line.into()));
    let request = engine.request(Method::POST, &path, HeaderMap::new(), body)?;
    let silent = |_| engine.timeout_error(SILENCE_DEADLINE);
    let response = timeout(SILENCE_DEADLINE, engine.send(request)).await;
    let response = boxed(response.map_err(silent)??);
    let mut lines = successful_lines(&engine, response).await?;
    loop {
        let line = timeout(SILENCE_DEADLINE, lines.next_line(MAX_MESSAGE_BYTES)).await;
        let line = line.map_err(silent)?;
        let line = line.map_err(|error| engine.broken(error))?;
        let line = line.ok_or_else(|| engine.broken("it ended before the build did"))?;
        let event: BuildEvent = engine.parse(&line)?;
        match event {
            BuildEvent::Output { .. } | BuildEvent::Warning { .. } | BuildEvent::SshRequest(_) => {
                events.send(event).await
            }
            BuildEvent::Started { .. } | BuildEvent::Heartbeat {} => {}
            BuildEvent::Built(image) => {
                return Ok(Image {
                    id: parse_id(&engine, &image.id)?,
                    platform: image.platform,
                });
            }
            BuildEvent::Failed { status, message } => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
                return Err(ApiError::new(status, message));
            }
        }
    }
}

/// Serves a manager's request to build on this node.
pub fn serve(engine: &Arc<Engine>, request: Request<Upload>) -> BoxFuture<'_, HandlerResult> {
    Box::pin(serve_manager(engine, request))
}

async fn serve_manager(engine: &Arc<Engine>, request: Request<Upload>) -> HandlerResult {
    // The manager has added credentials to the client's parameters.
    let (line, context) = BuildContext::read(request.into_body(), 2 * MAX_REQUEST_BYTES).await?;
    let job: BuildJob = serde_json::from_slice(&line).map_err(|_| {
        ApiError::bad_request("the builder does not understand the build: upgrade swarmr there")
    })?;
    let (events, response) = EventSender::open();
    let local = engine.clone();
    engine.spawn(async move {
        let build = Box::pin(run_locally(&local, job, context, &events));
        if let Some(result) = events.while_connected(build).await {
            let result = result.map(|image| BuiltImage {
                id: image.id.to_string(),
                platform: image.platform,
                ..BuiltImage::default()
            });
            events.finish(result).await;
        }
    });
    Ok(response)
}

async fn run_locally(
    engine: &Engine,
    job: BuildJob,
    context: BuildContext,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let busy = || {
        ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!(
                "the node runs {MAX_RUNNING} builds, and {MAX_WAITING} more are waiting: try again later"
            ),
        )
    };
    let _accepted = ACCEPTED.try_acquire().map_err(|_| busy())?;
    let build = async {
        if RUNNING.available_permits() == 0 {
            let line = format!("waiting for one of the node's {MAX_RUNNING} builds to finish");
            events.output(line).await;
        }
        let _running = RUNNING.acquire().await.map_err(|_| busy())?;
        if engine.is_fake() {
            Box::pin(fake::build(Arc::new(job), context, events)).await
        } else {
            Box::pin(run_on_engine(engine, Arc::new(job), context, events)).await
        }
    };
    timeout(BUILD_DEADLINE, build).await.unwrap_or_else(|_| {
        Err(ApiError::new(
            StatusCode::GATEWAY_TIMEOUT,
            format!(
                "the build was cancelled after {} hours",
                BUILD_DEADLINE.as_secs() / 3600
            ),
        ))
    })
}

async fn run_on_engine(
    engine: &Engine,
    job: Arc<BuildJob>,
    context: BuildContext,
    events: &EventSender,
) -> Result<Image, ApiError> {
    let id = match Control::connect(engine).await? {
        Some(control) => {
            let buildkit = BuildKit {
                engine,
                control,
                job: &job,
                events,
            };
            buildkit.build(context).await?
        }
        None => classic::build(engine, &job, context, events).await?,
    };
    images::name_image(engine, id, &job.request.name, events).await
}

/// Returns the lines of a response, or its error.
async fn successful_lines(engine: &Engine, response: Response<Body>) -> Result<Lines, ApiError> {
    if response.status().is_success() {
        return Ok(Lines::new(response.into_body()));
    }
    let read = timeout(SILENCE_DEADLINE, engine.read(response)).await;
    let (status, error) = read.map_err(|_| engine.timeout_error(SILENCE_DEADLINE))??;
    Err(engine_message(status, &error))
}

fn parse_id(engine: &Engine, id: &str) -> Result<Digest, ApiError> {
    let invalid = || engine.broken(format!("{id:?} is not an image ID"));
    Ok(id.parse().map_err(|_| invalid())?)
}

/// Returns the error of a build that ran and failed.
fn failed(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, message)
}

/// Returns the error of a build that needs more than the engine can do.
fn unsupported(message: String) -> ApiError {
    ApiError::new(StatusCode::NOT_IMPLEMENTED, message)
}
