//! Traces of a request and of its effects, until the containers run.
//!
//! The manager that received the request builds the whole trace from events that it already has.
//! Agents and other managers are not involved, and messages between nodes carry no trace context.
//! The trace ID is the operation ID.

mod otlp;
mod spans;

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use hyper::header::HeaderMap;
use swarmr_io::http::Target;
use swarmr_spec::{OperationId, ServiceId, Timestamp};
use swarmr_state::Record;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::TaskTracker;

use self::otlp::Span;
use self::spans::SpanBuilder;
use super::RequestContext;
use crate::daemon::Control;
use crate::events::hub::{EventHub, Reader};

/// Maximum number of requests that are traced concurrently. Further ones are not traced.
const MAX_TRACES: usize = 64;
/// A trace is finished after this long without an event, if no task is still starting.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DURATION: Duration = Duration::from_secs(600);

/// Exports traces to a collector.
#[derive(Debug, Clone)]
pub struct Tracer {
    target: Target,
    tasks: TaskTracker,
    permits: Arc<Semaphore>,
}

/// A completed request.
#[derive(Debug)]
pub struct Traced {
    pub operation: OperationId,
    /// The span's name, such as `POST /services/create`.
    pub name: String,
    pub begin: Timestamp,
    pub end: Timestamp,
    pub status: StatusCode,
    /// When its operation was proposed, and when it was applied on this manager.
    pub proposed: Option<(Timestamp, Timestamp)>,
}

impl Tracer {
    pub(crate) fn new(target: Target, tasks: TaskTracker) -> Self {
        Self {
            target: target.below("/v1/traces"),
            tasks,
            permits: Arc::new(Semaphore::new(MAX_TRACES)),
        }
    }

    /// Follows the effects of a request, and exports the trace once they have settled.
    pub fn follow(&self, context: &RequestContext, traced: Traced) {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            return;
        };
        let control = context.control.clone();
        let events = context.events.clone();
        let target = self.target.clone();
        let shutdown = context.shutdown.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = export(&*control, events, &target, traced) => {}
            }
            drop(permit);
        });
    }
}

async fn export(control: &dyn Control, events: Arc<EventHub>, target: &Target, traced: Traced) {
    let Traced {
        operation, status, ..
    } = traced;
    let mut spans = vec![Span {
        name: traced.name,
        parent: None,
        begin: traced.begin,
        end: traced.end,
        attrs: vec![
            ("swarmr.operation", operation.to_string()),
            ("http.response.status_code", status.as_str().to_owned()),
        ],
        error_message: status.is_server_error().then(|| status.to_string()),
    }];
    spans.extend(traced.proposed.map(|(begin, end)| Span {
        name: "propose and apply".to_owned(),
        parent: Some(0),
        begin,
        end,
        attrs: Vec::new(),
        error_message: None,
    }));
    let entry = control.local_state().trail().find(operation).cloned();
    if let Some((service, since)) = entry.and_then(|entry| changed_service(&entry.record)) {
        let builder = collect_task_events(events, SpanBuilder::new(service, since)).await;
        builder.append_spans(0, control.now(), &mut spans);
    }
    // Start the span IDs at a random value, because other managers may trace the same operation.
    let first = (control.fresh_id() >> 64) as u64;
    let host = control.listen_ip().map(|ip| ip.to_string());
    let document = otlp::document(operation, first, &host.unwrap_or_default(), &spans);
    let posted = target.post(HeaderMap::new(), document.to_string().into_bytes());
    if let Err(error) = posted.await {
        tracing::debug!(%target, %error, "failed to export a trace");
    }
}

/// Returns the service that a record changed, and the time of the change.
fn changed_service(record: &Record) -> Option<(ServiceId, Timestamp)> {
    let is_change = record.refused.is_none() && record.action.starts_with("service ");
    let service = record.object.parse().ok()?;
    is_change.then_some((service, record.at))
}

/// Collects task events until no task is still starting.
async fn collect_task_events(events: Arc<EventHub>, mut builder: SpanBuilder) -> SpanBuilder {
    let mut reader = Reader::new(events, true);
    let latest = Instant::now() + MAX_DURATION;
    let mut last_event_at = Instant::now();
    loop {
        let until = if builder.is_in_progress() {
            latest
        } else {
            latest.min(last_event_at + IDLE_TIMEOUT)
        };
        let Ok(Some(event)) = timeout_at(until, reader.next()).await else {
            return builder;
        };
        if builder.observe(&event) {
            last_event_at = Instant::now();
        } else if Instant::now() >= until {
            // On a busy cluster, unrelated events would keep the timeout from ever firing.
            return builder;
        }
    }
}
