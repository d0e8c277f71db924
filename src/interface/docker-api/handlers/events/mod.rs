//! `/events`: merges the events of cluster objects, of task containers on all nodes, and of the
//! local engine.

mod backlog;
mod engines;
mod filter;
mod order;

use std::borrow::Cow;
use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use swarmr_api_types::event::DROPPED_HEADER;
use swarmr_control::events::audience;
use swarmr_control::events::hub::Reader;
use swarmr_control::request::RequestContext;
use swarmr_http_server::instant::{instant, seconds};
use swarmr_http_server::request::BufferedRequest;
use tokio::time::{Instant, sleep_until};

use self::engines::{Engines, TimeRange};
use self::filter::EventFilter;
use self::order::{Dropped, SourceMessage, ordered};
use swarmr_api_types::Event;

use crate::context::Api;
use crate::{Body, HandlerResult};

/// Deadline for all engines to start sending their past events.
const RESPONSE_START_DEADLINE: Duration = Duration::from_secs(5);

/// Streams past and future events in time order, as one line of JSON each.
pub(crate) async fn stream(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let now = api.control.now();
    let bound = |name: &str| {
        let text = req.query.get(name).filter(|text| !text.is_empty());
        text.map(|text| instant(text, now)).transpose()
    };
    let time_range = TimeRange {
        since: bound("since")?,
        until: bound("until")?,
    };
    let event_filter = EventFilter::read(&req.query)?;
    // Without `since` or `until`, the client gets only new events.
    let with_past = time_range.since.is_some() || time_range.until.is_some();
    let mut reader = Reader::new(api.events.clone(), with_past);
    let dropped_until = reader.end_at_gap(event_filter.interest(time_range.since));
    let engines = Engines::new(api, &event_filter, time_range);
    let pending_sources = engines.len();
    let context = api.request.clone();
    let is_visible = move |message: &SourceMessage| ready(may_see(&context, message));
    let (fill_queue, engine_events) = backlog::queue(engines.messages().filter(is_visible));
    api.engine.spawn(fill_queue);
    let cluster_events = event_filter
        .selects_cluster_events()
        .then(|| ClusterEvents {
            context: api.request.clone(),
            reader,
            event_filter,
            time_range,
            ends_at: time_range
                .until
                .map(|until| Instant::now() + (until - now).to_std()),
        });
    let cluster_events = stream::unfold(cluster_events, |cluster_events| async move {
        cluster_events?.next().await
    });
    let messages = stream::select(cluster_events, engine_events);
    let lines = ordered(
        messages,
        pending_sources,
        RESPONSE_START_DEADLINE,
        time_range.since.unwrap_or(now),
    );
    let lines = lines.take_until(Box::pin(api.engine.shutdown().cancelled_owned()));
    let frames = lines.flat_map(|line| {
        // Abort the response after the explanation, so that every client sees an error.
        let (line, error) = match line {
            Ok(line) => (line, None),
            Err(dropped) => (last_line(dropped), Some(Err("events were dropped".into()))),
        };
        stream::iter([Ok(Frame::data(line))].into_iter().chain(error))
    });
    let body: Body = StreamBody::new(frames).boxed_unsync();
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(Ok(at)) = dropped_until.map(|at| HeaderValue::from_str(&seconds(at))) {
        headers.insert(DROPPED_HEADER, at);
    }
    Ok(response)
}

/// Returns an event as the caller may see it, if at all.
fn visible<'a>(context: &RequestContext, event: &'a Event) -> Option<Cow<'a, Event>> {
    match context.caller.namespaces() {
        Some(roles) => audience::visible(event, roles, &context.control.local_state()),
        None => Some(Cow::Borrowed(event)),
    }
}

/// Returns whether the caller may see a message from an engine.
fn may_see(context: &RequestContext, message: &SourceMessage) -> bool {
    let is_limited = context.caller.namespaces().is_some();
    let is_viewer = context.caller.is_viewer_anywhere();
    match message {
        SourceMessage::Event { line, .. } if is_limited || is_viewer => {
            serde_json::from_slice::<Event>(line).is_ok_and(|event| {
                if is_viewer && has_command_line(&event) {
                    return false;
                }
                !is_limited || (event.kind == "container" && visible(context, &event).is_some())
            })
        }
        _ => true,
    }
}

/// Viewers do not get such an event even redacted, because an engine matches filters against the
/// start of its command line.
fn has_command_line(event: &Event) -> bool {
    event.action.starts_with("exec_create") || event.action.starts_with("exec_start")
}

/// Returns the line that reports dropped events. Like the errors in Docker's other JSON streams, it
/// has the field `error`.
fn last_line(Dropped { cursor }: Dropped) -> Bytes {
    let mut event = serde_json::json!(Event::dropped(cursor));
    event["error"] = event["Actor"]["Attributes"]["message"].clone();
    format!("{event}\n").into()
}

/// The source of cluster events.
struct ClusterEvents {
    context: RequestContext,
    reader: Reader,
    event_filter: EventFilter,
    time_range: TimeRange,
    /// The end of the requested time range. The events that are buffered by then are still sent.
    ends_at: Option<Instant>,
}

impl ClusterEvents {
    /// Returns the next message, and this source unless that message is its last.
    async fn next(mut self) -> Option<(SourceMessage, Option<Self>)> {
        let TimeRange { since, until } = self.time_range;
        loop {
            let event = match self.ends_at {
                None => self.reader.next().await,
                Some(end) if end <= Instant::now() => self.reader.take(),
                Some(end) => tokio::select! {
                    event = self.reader.next() => event,
                    () = sleep_until(end) => continue,
                },
            };
            let Some(event) = event else {
                let gap = self.reader.gap()?;
                let at = since.map_or(gap, |since| gap.max(since)).0;
                let is_in_range = until.is_none_or(|until| at <= until.0);
                return is_in_range.then_some((SourceMessage::Gap { at }, None));
            };
            let at = event.time_nano;
            if since.is_none_or(|since| at >= since.0)
                && until.is_none_or(|until| at <= until.0)
                && let Some(event) = visible(&self.context, &event)
                && self.event_filter.fits(&event)
            {
                let mut line = serde_json::to_vec(&*event).unwrap_or_default();
                line.push(b'\n');
                let line = line.into();
                return Some((SourceMessage::Event { at, line }, Some(self)));
            }
        }
    }
}
