//! Live updates: sends the changed parts of a view as server-sent events.

use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use serde_json::json;
use swarmr_api_types::uri::encode;
use swarmr_control::compute;
use swarmr_http_server::{Body, Query, UiRequest};
use swarmr_state::State;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::sleep;

use crate::auth::{Authenticator, UiUser};
use crate::context::{NodeDataCache, ViewContext};
use crate::layout::parts;
use crate::outcome::POLL_PERIOD;
use crate::parts::{RenderedView, path};
use crate::reply;
use crate::view::View;

/// Maximum number of concurrent streams. Further browsers get only the initial page.
pub(crate) const MAX_STREAMS: usize = 200;
/// Rendering for all browsers together uses at most about 1/`CPU_SHARE_DIVISOR` of one CPU.
const CPU_SHARE_DIVISOR: u32 = 5;
/// Lower bound of the average delay, which limits each browser to about three updates per second.
const MIN_PAUSE: Duration = Duration::from_millis(300);
/// The same while the user waits for the verdict on a change.
const MIN_PAUSE_PENDING: Duration = Duration::from_millis(50);
/// Upper bound of the average delay between a change and its update.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Assumed rendering time until one has been measured.
const INITIAL_RENDER_TIME: Duration = Duration::from_millis(5);
/// Interval for rendering without a state change, because displayed ages still change.
const REFRESH: Duration = Duration::from_secs(10);

/// Returns the URL of the update stream for a browser that already shows `rendered`.
pub(crate) fn href(ui_request: &UiRequest, rendered: &RenderedView) -> String {
    let view = encode(&ui_request.target);
    let last_seen_digest = digest(&part_digests(rendered));
    format!("{}?of={view}&seen={last_seen_digest}", path(&["live"]))
}

/// A part's ID and the hash of its content.
type PartDigest = (String, u64);

fn part_digests(rendered: &RenderedView) -> Vec<PartDigest> {
    let parts = rendered.parts.iter();
    parts
        .map(|part| (part.id.clone(), digest(&part.markup.clone().into_string())))
        .collect()
}

pub(crate) fn digest(of: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

/// The state of one browser's subscription to a view.
struct LiveStream {
    authenticator: Arc<Authenticator>,
    ui_request: UiRequest,
    view: View,
    query: Query,
    states: watch::Receiver<Arc<State>>,
    cache: NodeDataCache,
    /// The parts that the browser has. `None` until the first rendering.
    sent: Option<Vec<PartDigest>>,
    /// Average delay between a change and the next rendering.
    pause: Duration,
    permit: OwnedSemaphorePermit,
}

/// Streams updates until the browser disconnects, the session ends or the server shuts down.
pub(crate) fn follow(
    authenticator: Arc<Authenticator>,
    ui_user: &UiUser,
    ui_request: UiRequest,
    (view, query): (View, Query),
    permit: OwnedSemaphorePermit,
) -> Response<Body> {
    let live = LiveStream {
        authenticator,
        states: ui_user.api_client.states(),
        ui_request,
        view,
        query,
        cache: NodeDataCache::default(),
        sent: None,
        pause: pause(open_streams(&permit), INITIAL_RENDER_TIME, false),
        permit,
    };
    let shutdown = ui_user.api_client.shutdown().cancelled_owned();
    let events = stream::unfold(Some(live), |live| async move {
        let mut live = live?;
        let events = live.next().await;
        let continues = events.is_some();
        // No events means that the object is gone or access was revoked. Make the browser reload
        // the page, which shows the reason.
        let events = events.unwrap_or_else(end_event);
        Some((events, continues.then_some(live)))
    });
    let events = events.take_until(Box::pin(shutdown));
    let frames = events.map(|events| Ok(Frame::data(Bytes::from(events))));
    let body: Body = StreamBody::new(frames).boxed_unsync();
    reply::plain("text/event-stream", body)
}

impl LiveStream {
    /// Waits for a possible change and returns the updates. If there are none, returns a comment as
    /// a keep-alive.
    async fn next(&mut self) -> Option<String> {
        if self.sent.is_some() {
            let refresh = if self.cache.follower.is_pending() {
                POLL_PERIOD
            } else {
                REFRESH
            };
            tokio::select! {
                changed = self.states.changed() => changed.ok()?,
                () = sleep(refresh) => {}
            }
        }
        // All subscribers wake at once, so add jitter to spread out their rendering.
        sleep(self.pause.mul_f64(2.0 * rand::random::<f64>())).await;
        let ui_user = self.authenticator.ui_user(&self.ui_request)?;
        let view = &self.view;
        let query = &self.query;
        let cache = &mut self.cache;
        let rendering = async {
            let ctx = ViewContext::now(&ui_user.api_client, (view, query), cache).await;
            compute::run(|| view.render(&ctx)).await
        };
        let (rendered, took) = with_poll_time(rendering).await;
        let rendered = rendered.ok()?;
        let is_pending = self.cache.follower.is_pending();
        self.pause = pause(open_streams(&self.permit), took, is_pending);
        let part_digests = part_digests(&rendered);
        let update = match &self.sent {
            None if last_seen_digest(&self.ui_request) == Some(digest(&part_digests)) => {
                String::new()
            }
            None => all(&rendered, &part_digests),
            Some(sent) => changes(sent, &part_digests, &rendered),
        };
        self.sent = Some(part_digests);
        Some(if update.is_empty() {
            ":\n\n".to_owned()
        } else {
            update
        })
    }
}

/// Runs a future and returns its output and the time spent polling it, which excludes waiting.
async fn with_poll_time<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let mut work = pin!(work);
    let mut took = Duration::ZERO;
    let done = poll_fn(|context| {
        let began = Instant::now();
        let polled = work.as_mut().poll(context);
        took += began.elapsed();
        polled
    })
    .await;
    (done, took)
}

fn open_streams(permit: &OwnedSemaphorePermit) -> usize {
    MAX_STREAMS.saturating_sub(permit.semaphore().available_permits())
}

/// Returns the average delay before the next rendering, given the number of subscribers and the
/// rendering time.
fn pause(open_streams: usize, took: Duration, is_pending: bool) -> Duration {
    let open_streams = u32::try_from(open_streams).unwrap_or(u32::MAX);
    let pause = took
        .saturating_mul(CPU_SHARE_DIVISOR)
        .saturating_mul(open_streams);
    let min = if is_pending {
        MIN_PAUSE_PENDING
    } else {
        MIN_PAUSE
    };
    pause.clamp(min, MAX_PAUSE)
}

/// Returns the digest of what the browser shows. After a reconnect, it is the last event's ID.
fn last_seen_digest(ui_request: &UiRequest) -> Option<u64> {
    let last = ui_request.headers.get("last-event-id");
    let last = last.and_then(|id| id.to_str().ok());
    last.or_else(|| ui_request.query.get("seen"))?.parse().ok()
}

fn changes(sent: &[PartDigest], part_digests: &[PartDigest], rendered: &RenderedView) -> String {
    let had_ids = sent.iter().map(|it| &it.0);
    let ids = part_digests.iter().map(|it| &it.0);
    if !had_ids.eq(ids) {
        return all(rendered, part_digests);
    }
    let pairs = rendered.parts.iter().zip(sent.iter().zip(part_digests));
    let changed = pairs.filter(|(_, (old, sent))| old != sent);
    let events =
        changed.map(|(part, _)| replace_part_event(&part.id, &part.markup.clone().into_string()));
    with_id(events.collect(), part_digests)
}

/// Returns an event that replaces all parts at once. Used when the set of parts has changed.
fn all(rendered: &RenderedView, part_digests: &[PartDigest]) -> String {
    with_id(
        vec![replace_part_event("parts", &parts(rendered).into_string())],
        part_digests,
    )
}

fn replace_part_event(id: &str, html: &str) -> String {
    event("part", &json!({"html": html, "id": id}))
}

/// Joins the events and puts the event ID on the last one. The ID is the digest of the whole view,
/// which the browser shows only once it has received all of the events.
fn with_id(mut events: Vec<String>, part_digests: &[PartDigest]) -> String {
    if let Some(last) = events.last_mut() {
        last.insert_str(0, &format!("id: {}\n", digest(&part_digests)));
    }
    events.concat()
}

/// Returns the event that makes the browser reload, because access was revoked or the object is
/// gone.
pub(crate) fn end_event() -> String {
    event("over", &json!({}))
}

/// Formats a server-sent event. Compact JSON has no newline, which would terminate the data field.
pub(crate) fn event(kind: &str, data: &serde_json::Value) -> String {
    format!("event: {kind}\ndata: {data}\n\n")
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;
    use crate::parts::Part;

    fn rendered(parts: &[(&str, &str)]) -> RenderedView {
        let parts = parts.iter().map(|(id, text)| Part {
            id: (*id).to_owned(),
            markup: html! { p id=(id) { (text) } },
        });
        RenderedView::new("Test", parts.collect())
    }

    #[test]
    fn many_viewers_stay_within_their_budget() {
        let millis = Duration::from_millis;
        assert_eq!(pause(1, millis(5), false), MIN_PAUSE);
        assert_eq!(pause(1, millis(5), true), MIN_PAUSE_PENDING);
        for is_pending in [false, true] {
            assert_eq!(pause(50, millis(10), is_pending), millis(2500));
            assert_eq!(pause(MAX_STREAMS, millis(100), is_pending), MAX_PAUSE);
        }
    }

    #[test]
    fn only_changes_are_sent() {
        let before = rendered(&[("a", "1"), ("b", "1")]);
        let after = rendered(&[("a", "1"), ("b", "<\n")]);
        let update = |one: &RenderedView, other: &RenderedView| {
            changes(&part_digests(one), &part_digests(other), other)
        };
        assert_eq!(update(&before, &before), "");
        let event =
            "event: part\ndata: {\"html\":\"<p id=\\\"b\\\">&lt;\\n</p>\",\"id\":\"b\"}\n\n";
        let id = format!("id: {}\n", digest(&part_digests(&after)));
        assert_eq!(update(&before, &after), id + event);
        // A new part replaces the whole set.
        let more = rendered(&[("a", "1"), ("b", "1"), ("c", "1")]);
        let all = update(&before, &more);
        assert!(
            all.contains("<p id=\\\"a") && all.contains("\"id\":\"parts\""),
            "{all}"
        );
    }
}
