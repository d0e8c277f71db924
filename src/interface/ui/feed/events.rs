//! The event feed, which reads the API's `/events` like any other client.

use std::time::Duration;

use bytes::BytesMut;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarmr_api_types::Event;
use swarmr_client::{Streamed, api, filters};
use swarmr_http_server::{InProcessClient, Query};
use swarmr_spec::Timestamp;
use tokio::time::timeout;

/// Selectable event types and their labels. Every manager has the cluster's events; container
/// events are fetched from each node.
pub(crate) const KINDS: [(&str, &str); 15] = [
    ("", "cluster"),
    ("alert", "alerts"),
    ("service", "services"),
    ("task", "tasks"),
    ("node", "nodes"),
    ("network", "networks"),
    ("release", "releases"),
    ("operation", "moves, restores and failovers"),
    ("backup", "backups"),
    ("secret", "secrets"),
    ("config", "configs"),
    ("namespace", "namespaces"),
    ("selector-service", "selector services"),
    ("network-policy", "network policies"),
    ("container", "containers"),
];
/// Deadline for fetching past events.
const DEADLINE: Duration = Duration::from_secs(3);

/// The user's event filter.
#[derive(Debug, Clone)]
pub(crate) struct EventFilter {
    kind: &'static str,
    /// Text that events must contain, in lower case.
    text: String,
}

impl EventFilter {
    pub(super) fn new(query: &Query, text: String) -> Self {
        let requested = query.get("kind").unwrap_or_default();
        let known = KINDS.into_iter().find(|(kind, _)| *kind == requested);
        Self {
            kind: known.map_or("", |(kind, _)| kind),
            text: text.to_lowercase(),
        }
    }

    /// Returns the last `limit` events that are still available.
    pub(super) async fn last(&self, api_client: &InProcessClient, limit: usize) -> Vec<Event> {
        let now = api_client.now();
        let mut events = self.stream(api_client, Timestamp(0), Some(now));
        let mut last = Vec::new();
        // On timeout, show the events received so far.
        let _ = timeout(DEADLINE, async {
            while let Some(event) = events.next().await {
                last.push(event);
            }
        })
        .await;
        last.drain(..last.len().saturating_sub(limit));
        last
    }

    pub(super) fn follow(
        &self,
        api_client: &InProcessClient,
        since: Timestamp,
    ) -> BoxStream<'static, Event> {
        self.stream(api_client, since, None)
    }

    fn stream(
        &self,
        api_client: &InProcessClient,
        since: Timestamp,
        until: Option<Timestamp>,
    ) -> BoxStream<'static, Event> {
        let event_filters = match self.kind {
            "" => vec![("scope", "swarm")],
            "container" => vec![("type", "container")],
            kind => vec![("scope", "swarm"), ("type", kind)],
        };
        let event_filters = event_filters.into_iter();
        let event_filters = event_filters.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let event_filters = filters(&event_filters.collect::<Vec<_>>()).unwrap_or_default();
        let since = since.to_string();
        let until = until.map(|until| until.to_string());
        let mut query = vec![
            ("tasks", "1"),
            ("filters", event_filters.as_str()),
            ("since", since.as_str()),
        ];
        query.extend(until.iter().map(|until| ("until", until.as_str())));
        let reader = EventReader {
            target: api::system::events().query(&query).target(),
            api_client: api_client.clone(),
            response: None,
            pending: BytesMut::new(),
        };
        let events = stream::unfold(reader, |mut reader| async move {
            let event = reader.next().await?;
            Some((event, reader))
        });
        let text = self.text.clone();
        let matching = events.filter(move |event| std::future::ready(contains_text(event, &text)));
        matching.boxed()
    }
}

/// Returns whether the event's type, action, ID or attributes contain `text`.
fn contains_text(event: &Event, text: &str) -> bool {
    let found = event.actor.attributes.values();
    let mut found = found.chain([&event.kind, &event.action, &event.actor.id]);
    text.is_empty() || found.any(|found| found.to_lowercase().contains(text))
}

/// Reads a response that has one event per line.
struct EventReader {
    target: String,
    api_client: InProcessClient,
    response: Option<Streamed>,
    pending: BytesMut,
}

impl EventReader {
    async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(end) = self.pending.iter().position(|byte| *byte == b'\n') {
                let line = self.pending.split_to(end + 1);
                if let Ok(event) = serde_json::from_slice(&line) {
                    return Some(event);
                }
                continue;
            }
            if self.response.is_none() {
                let response = self.api_client.client().stream(&self.target).await;
                self.response = Some(response.ok()?);
            }
            let chunk = self.response.as_mut()?.next().await;
            self.pending.extend_from_slice(&chunk.ok()??);
        }
    }
}
