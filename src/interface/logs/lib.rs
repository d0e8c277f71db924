//! Logs of services and tasks on any node. They are read from the engines and merged in time order,
//! with details that identify each line's task. All front ends read them through [`LogContext`].

mod container;
mod context;
mod entry;
mod follow;
pub mod fuzzing;
mod history;
mod lines;
mod merge;
mod retained;
mod selection;
mod source;

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::logs::LogSubject;
use swarmr_http_server::query::{ApiVersion, Query};
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{Body, HandlerResult};

pub use self::context::LogContext;
use self::entry::Style;
use self::merge::Log;
use self::selection::{Containers, Selection, spec_of};
use self::source::{Extent, Missing, Reader, Source};

/// Number of logs that are opened concurrently.
const CONCURRENCY: usize = 64;
/// The first API version in which the content type distinguishes multiplexed from raw streams.
const MULTIPLEXED_SINCE: ApiVersion = ApiVersion::new(1, 42);

async fn of_service(context: &LogContext, req: &BufferedRequest, name: &str) -> HandlerResult {
    check_streams(&req.query)?;
    let state = context.read().await?;
    let service = state.find_service(name)?;
    let selection = Selection::read(&req.query)?;
    let subject = format!("service {}", service.name());
    let tasks = || state.tasks_of(service.id);
    let specs = tasks().filter_map(|task| spec_of(&state, task));
    selection.check(&subject, specs.chain([&*service.spec]))?;
    let sources = tasks().flat_map(|task| Source::of_task(&state, task, &selection));
    let sources: Vec<Source> = sources.collect();
    if selection.previous && sources.is_empty() {
        return Err(no_previous(&subject));
    }
    let request = LogRequest::read(context, req, sources, selection);
    if request.extent.follow {
        return Ok(request.follow(context, LogSubject::Service(service.id)));
    }
    let (logs, missing) = request.open().await;
    let missing = missing.into_iter().filter_map(|(name, why)| match why {
        // It is normal that some of a service's containers have been removed, with their logs.
        Missing::Gone => None,
        Missing::Unreadable(why) => Some(format!("{name}: {why}")),
    });
    let merged = merge::merge(logs, request.style, missing.collect()).await;
    Ok(request.stream_response(context, merged))
}

async fn of_task(context: &LogContext, req: &BufferedRequest, name: &str) -> HandlerResult {
    check_streams(&req.query)?;
    let state = context.read().await?;
    let task = state.find_task(name)?;
    let selection = Selection::read(&req.query)?;
    let subject = format!("task {}", task.id);
    selection.check(&subject, spec_of(&state, task).into_iter())?;
    let sources = Source::of_task(&state, task, &selection);
    if sources.is_empty() {
        let which = match &selection.containers {
            _ if selection.previous => return Err(no_previous(&subject)),
            Containers::Named(name)
                if task.detail().is_none() && task.status.container.is_some() =>
            {
                let why = format!(
                    "{subject} has no container {name} now: if it has completed, read the logs of the service"
                );
                return Err(ApiError::new(StatusCode::NOT_FOUND, why));
            }
            Containers::Named(name) => format!("container {name}"),
            Containers::Main if task.status.container.is_some() => "main container".to_owned(),
            Containers::Main | Containers::All => "container".to_owned(),
        };
        let why = format!("{subject} has no {which} yet, so it has no log");
        return Err(ApiError::new(StatusCode::NOT_FOUND, why));
    }
    let request = LogRequest::read(context, req, sources, selection);
    if request.extent.follow {
        return Ok(request.follow(context, LogSubject::Task(task.id)));
    }
    let (logs, mut missing) = request.open().await;
    // The logs of the other containers remain if that of an init container was removed.
    missing.retain(|(_, why)| logs.is_empty() || *why != Missing::Gone);
    match missing.into_iter().next() {
        Some((name, Missing::Gone)) => Err(ApiError::new(
            StatusCode::NOT_FOUND,
            format!("the container of task {name} was removed, along with its logs"),
        )),
        Some((name, Missing::Unreadable(why))) => Err(ApiError::engine_unreachable(format!(
            "cannot read the logs of task {name}: {why}"
        ))),
        None => {
            let merged = merge::merge(logs, request.style, Vec::new()).await;
            Ok(request.stream_response(context, merged))
        }
    }
}

fn no_previous(subject: &str) -> ApiError {
    let why = format!(
        "{subject} has no previous container: only a container that has restarted in place has one"
    );
    ApiError::new(StatusCode::NOT_FOUND, why)
}

fn check_streams(query: &Query) -> Result<(), ApiError> {
    if query.loose_flag("stdout") || query.loose_flag("stderr") {
        Ok(())
    } else {
        Err(ApiError::bad_request(
            "Bad parameters: you must choose at least one stream: stdout=1, stderr=1 or both",
        ))
    }
}

/// A client's selection of logs and output format.
struct LogRequest {
    sources: Vec<Source>,
    reader: Reader,
    extent: Extent,
    style: Style,
    version: ApiVersion,
}

impl LogRequest {
    fn read(
        context: &LogContext,
        req: &BufferedRequest,
        sources: Vec<Source>,
        selection: Selection,
    ) -> Self {
        let query = &req.query;
        let text = |name: &str| query.get(name).map(str::to_owned);
        // The lines of all containers are framed, because only their details tell them apart.
        let is_raw = selection.containers != Containers::All && sources.iter().any(|it| it.is_raw);
        // A previous container writes nothing more.
        let follow = query.loose_flag("follow") && !selection.previous;
        Self {
            reader: Reader::new(context, query, selection),
            extent: Extent {
                since: text("since"),
                until: text("until"),
                tail: text("tail"),
                follow,
            },
            style: Style {
                timestamps: query.loose_flag("timestamps"),
                // A TTY's output has no line framing to attach details to.
                details: query.loose_flag("details") && !is_raw,
                is_raw,
            },
            version: req.version,
            sources,
        }
    }

    /// Opens all logs. Also returns those that cannot be read, with the reason.
    async fn open(&self) -> (Vec<Log>, Vec<(String, Missing)>) {
        let opened = stream::iter(self.sources.clone())
            .map(|source| self.open_one(source))
            .buffered(CONCURRENCY)
            .collect::<Vec<_>>();
        let mut logs = Vec::new();
        let mut missing = Vec::new();
        for opened in opened.await {
            match opened {
                Ok(log) => logs.push(log),
                Err(why) => missing.push(why),
            }
        }
        (logs, missing)
    }

    async fn open_one(&self, source: Source) -> Result<Log, (String, Missing)> {
        match self.reader.open(&source, &self.extent).await {
            Ok(entries) => Ok(Log::new(source.name, source.details, entries)),
            Err(why) => Err((source.name, why)),
        }
    }

    fn follow(&self, context: &LogContext, subject: LogSubject) -> Response<Body> {
        let reader = self.reader.clone();
        let extent = self.extent.clone();
        let style = self.style;
        let entries = follow::follow(subject, usize::MAX, reader, extent);
        let chunks = entries.map(move |it| style.write(&it.entry, &it.source.details));
        self.stream_response(context, chunks)
    }

    /// Builds a response that streams `chunks` until they end or the server shuts down.
    fn stream_response(
        &self,
        context: &LogContext,
        chunks: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Response<Body> {
        let shutdown = context.engine.shutdown().cancelled_owned();
        let chunks = chunks.take_until(Box::pin(shutdown));
        let body: Body = StreamBody::new(chunks.map(|chunk| Ok(Frame::data(chunk)))).boxed_unsync();
        let mut response = Response::new(body);
        let kind = if self.style.is_raw || self.version < MULTIPLEXED_SINCE {
            "application/vnd.docker.raw-stream"
        } else {
            "application/vnd.docker.multiplexed-stream"
        };
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }
}
