//! `/events`: merges the events of cluster objects, of task containers on all nodes, and of the
//! local engine.

mod engines;
mod filter;
mod order;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use swarmr_control::events::hub::Reader;

use self::engines::{Engines, Extent};
use self::filter::EventFilter;
pub(crate) use self::filter::filter_keys;
use self::order::{SourceMessage, ordered};
use swarmr_api_types::Event;

use crate::context::Api;
use crate::http::instant::instant;
use crate::http::request::BufferedRequest;
use crate::{Body, HandlerResult};

/// Deadline for all engines to start sending their past events.
const BEGIN_DEADLINE: Duration = Duration::from_secs(5);

/// Streams past and future events in time order, as one line of JSON each.
pub(crate) async fn stream(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let now = api.control.now();
    let bound = |name: &str| {
        let text = req.query.get(name).filter(|text| !text.is_empty());
        text.map(|text| instant(text, now)).transpose()
    };
    let extent = Extent {
        since: bound("since")?,
        until: bound("until")?,
    };
    let pick = EventFilter::read(&req.query)?;
    let engines = Engines::new(api, &pick, extent);
    let beginning = engines.len();
    let messages = stream::select(ours(api, pick, extent), engines.messages());
    let shutdown = api.engine.shutdown().cancelled_owned();
    let lines = ordered(messages, beginning, BEGIN_DEADLINE).take_until(Box::pin(shutdown));
    let body: Body = StreamBody::new(lines.map(|line| Ok(Frame::data(line)))).boxed_unsync();
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

/// Returns the stream of cluster events.
fn ours(
    api: &Api,
    pick: EventFilter,
    extent: Extent,
) -> impl Stream<Item = SourceMessage> + Send + use<> {
    // Without `since` or `until`, the client gets only new events.
    let with_past = extent.since.is_some() || extent.until.is_some();
    let mut reader = Reader::new(api.events.clone(), with_past);
    let rest = extent
        .until
        .map(|until| (until - api.control.now()).to_std());
    type Events = Pin<Box<dyn Stream<Item = Arc<Event>> + Send>>;
    let events: Events = if !pick.has_ours() {
        Box::pin(stream::empty())
    } else if rest == Some(Duration::ZERO) {
        Box::pin(stream::iter(std::iter::from_fn(move || reader.take())))
    } else {
        let news = stream::unfold(reader, |mut reader| async move {
            let event = reader.next().await?;
            Some((event, reader))
        });
        match rest {
            None => Box::pin(news),
            Some(rest) => Box::pin(news.take_until(Box::pin(tokio::time::sleep(rest)))),
        }
    };
    events.filter_map(move |event| {
        let at = event.time_nano;
        let wanted = extent.since.is_none_or(|since| at >= since.0)
            && extent.until.is_none_or(|until| at <= until.0)
            && pick.fits(&event);
        let line = wanted.then(|| serde_json::to_vec(&*event).unwrap_or_default());
        std::future::ready(line.map(|mut line| {
            line.push(b'\n');
            let line = line.into();
            SourceMessage::Event { at, line }
        }))
    })
}
