//! Streaming lists of logs and events. A page contains the last lines, and a script subscribes to
//! new ones.

mod events;
mod level;
pub(crate) mod line;
mod sources;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream, Stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

pub(crate) use self::events::{EventFilter, KINDS};
pub(crate) use self::sources::LogSources;
use swarmr_api_types::Event;
use swarmr_api_types::uri::encode;
use swarmr_http_server::logs::{LogLine, LogQuery, LogSubject};
use swarmr_http_server::{Body, InProcessClient, Query, UiRequest};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;

use crate::auth::{Authenticator, UiUser};
use crate::live::{end_event, event};
use crate::parts::path;
use crate::reply;
use crate::view::View;

/// Number of lines in the initial page. As more arrive, `feed.js` keeps up to its `MAX_LINES`.
const LINES: usize = 300;
/// Maximum number of lines in one batch.
const BATCH: usize = 500;
/// Minimum interval between two batches.
const PAUSE: Duration = Duration::from_millis(100);
/// Interval for rechecking the user's authentication while no lines arrive.
const AUTH_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How far back a stream starts when the browser reconnects. Lines of different tasks arrive out of
/// order, so resuming exactly at the newest line could miss some. The script drops duplicates.
const OVERLAP: Nanos = Nanos::from_secs(5);

/// The source of a list.
#[derive(Debug, Clone)]
pub(crate) enum Feed {
    Log(LogQuery),
    Events(EventFilter),
}

/// Returns the beginnings and ends of alerts that this manager still has, oldest first.
pub(crate) async fn past_alerts(api_client: &InProcessClient) -> Vec<Event> {
    let filter = EventFilter::new(&Query::parse(Some("kind=alert")), String::new());
    filter.last(api_client, usize::MAX).await
}

/// Returns the URL of the stream of new lines.
pub(crate) fn href(ui_request: &UiRequest) -> String {
    format!("{}?of={}", path(&["feed"]), encode(&ui_request.target))
}

impl Feed {
    /// Returns the feed of a view, if it has one.
    pub(crate) fn of(view: &View, state: &State, query: &Query) -> Option<Self> {
        let text = query.get("q").unwrap_or_default().trim().to_owned();
        let log = |sources: LogSources, text| {
            Self::Log(LogQuery {
                container: query.get("container").unwrap_or_default().trim().to_owned(),
                previous: query.get("previous").is_some(),
                text,
                most: LINES,
                ..sources.into_query(query)
            })
        };
        Some(match view {
            View::Task(name) => {
                let task = state.find_task(name).ok()?;
                let sources = LogSources {
                    subjects: vec![LogSubject::Task(task.id)],
                    ..LogSources::default()
                };
                log(sources, String::new())
            }
            View::Logs => log(LogSources::requested(state, query), text),
            View::Events => Self::Events(EventFilter::new(query, text)),
            _ => return None,
        })
    }

    /// Fetches the initial lines.
    pub(crate) async fn begin(&self, api_client: &InProcessClient) -> (Vec<LogLine>, Vec<Event>) {
        match self {
            Self::Log(query) => (api_client.last_lines(query).await, Vec::new()),
            Self::Events(filter) => (Vec::new(), filter.last(api_client, LINES).await),
        }
    }

    /// Streams rendered lines from `since` on.
    fn follow(&self, api_client: &InProcessClient, since: Timestamp) -> BoxStream<'static, Line> {
        match self {
            Self::Log(query) => {
                let lines = api_client.follow_lines(query, since);
                let api_client = api_client.clone();
                let lines = lines.map(move |line| Line {
                    at: line.at,
                    html: line::of_log(&line, &api_client.state()).into_string(),
                });
                // Keep the stream open after all logs have ended, so that the browser does not keep
                // reconnecting.
                lines.chain(stream::pending()).boxed()
            }
            Self::Events(filter) => {
                let events = filter.follow(api_client, since);
                let lines = events.map(|event| Line {
                    at: Timestamp(event.time_nano),
                    html: line::of_event(&event).into_string(),
                });
                lines.boxed()
            }
        }
    }
}

struct Line {
    at: Timestamp,
    html: String,
}

/// The state of one browser's feed.
struct FeedStream {
    authenticator: Arc<Authenticator>,
    ui_request: UiRequest,
    lines: BoxStream<'static, Vec<Line>>,
    /// Time of the newest line sent. A reconnecting browser resumes from there.
    newest: Timestamp,
    /// Set once the browser has been notified that the session is no longer valid.
    has_ended: bool,
}

/// Streams lines until the browser disconnects, the session ends or the server shuts down.
pub(crate) fn follow(
    authenticator: Arc<Authenticator>,
    ui_user: &UiUser,
    ui_request: UiRequest,
    feed: &Feed,
    permit: OwnedSemaphorePermit,
) -> Response<Body> {
    let last = ui_request.headers.get("last-event-id");
    let last = last.and_then(|id| id.to_str().ok());
    let seen = last.or_else(|| ui_request.query.get("since"));
    let seen = seen.and_then(|nanos| nanos.parse().ok()).map(Timestamp);
    let newest = seen.unwrap_or_else(|| ui_request.now());
    let since = Timestamp(newest.0.saturating_sub(OVERLAP.0).max(0));
    let lines = feed.follow(&ui_user.api_client, since);
    let feed_stream = FeedStream {
        authenticator,
        ui_request,
        lines: lines.ready_chunks(BATCH).boxed(),
        newest,
        has_ended: false,
    };
    let events = stream::unfold(feed_stream, |mut feed_stream| async move {
        let message = feed_stream.next().await?;
        Some((message, feed_stream))
    });
    let chunks = events.map(Bytes::from);
    reply::plain("text/event-stream", streaming_body(ui_user, chunks, permit))
}

impl FeedStream {
    /// Returns the next server-sent event, or `None` to close the stream. The browser may then
    /// reconnect.
    async fn next(&mut self) -> Option<String> {
        if self.has_ended {
            return None;
        }
        let lines = tokio::select! {
            lines = self.lines.next() => lines?,
            () = sleep(AUTH_CHECK_INTERVAL) => Vec::new(),
        };
        if self.authenticator.ui_user(&self.ui_request).is_none() {
            self.has_ended = true;
            return Some(end_event());
        }
        let Some(newest) = lines.iter().map(|line| line.at).max() else {
            return Some(":\n\n".to_owned());
        };
        self.newest = self.newest.max(newest);
        let html: String = lines.into_iter().map(|line| line.html).collect();
        let lines = event("lines", &json!({"html": html}));
        sleep(PAUSE).await;
        Some(format!("id: {}\n{lines}", self.newest.0))
    }
}

/// Responds with the complete selected logs as a file.
pub(crate) async fn download(
    ui_user: &UiUser,
    query: &Query,
    permit: OwnedSemaphorePermit,
) -> Response<Body> {
    let log_sources = LogSources::requested(&ui_user.api_client.state(), query);
    let lines = ui_user
        .api_client
        .all_lines_of(&log_sources.into_query(query))
        .await;
    let text = streaming_body(ui_user, lines, permit);
    let mut response = reply::plain("text/plain; charset=utf-8", text);
    let name = HeaderValue::from_static("attachment; filename=\"swarmr.log\"");
    response.headers_mut().insert(CONTENT_DISPOSITION, name);
    response
}

/// Returns a body that ends at server shutdown at the latest, and holds the permit until it ends.
fn streaming_body(
    ui_user: &UiUser,
    chunks: impl Stream<Item = Bytes> + Send + 'static,
    permit: OwnedSemaphorePermit,
) -> Body {
    let shutdown = ui_user.api_client.shutdown().cancelled_owned();
    let chunks = chunks.take_until(Box::pin(shutdown));
    let frames = chunks.map(move |chunk| {
        let _held = &permit;
        Ok(Frame::data(chunk))
    });
    StreamBody::new(frames).boxed_unsync()
}
