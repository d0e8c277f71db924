//! The delivery worker of one webhook. It sends events in order, and retries each until it is
//! accepted or too old.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use swarmr_api_types::Event;
use swarmr_io::http::PostError;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::Webhook;
use swarmr_state::objects::webhook::Delivered;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::delivery::Delivery;
use crate::daemon::Control;
use crate::events::hub::{EventHub, Reader};

/// Initial and maximum backoff between attempts.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// Age at which an undelivered event is dropped.
const OLD: Nanos = Nanos::from_secs(24 * 3600);
/// Tolerance when resuming from the previous leader's progress. Each manager samples the state on
/// its own, so their timestamps for a removal event may differ by this much. Events within this
/// window may be delivered twice after a leader change.
const SLACK: Nanos = Nanos::from_secs(2);
/// Number of client error responses after which an event is dropped.
const REFUSALS_MAX: u32 = 5;
/// Maximum length of a failure message, in bytes. All managers store the message, and a TLS error
/// may quote thousands of host names from the receiver's certificate.
const TROUBLE_BYTES_MAX: usize = 500;

/// A handle to the worker, which stops when this is dropped.
#[derive(Debug)]
pub(super) struct DeliveryWorker {
    /// The webhook's creation time, which distinguishes it from one recreated under the same name.
    pub(super) made_at: Timestamp,
    pub(super) progress: watch::Receiver<Delivered>,
    _work: AbortOnDropHandle<()>,
}

struct Work {
    control: Arc<dyn Control>,
    webhook: Arc<Webhook>,
    progress: watch::Sender<Delivered>,
}

impl DeliveryWorker {
    /// Starts a worker that resumes from the previous leader's progress, as far as the events since
    /// then are still buffered.
    pub(super) fn start(
        control: Arc<dyn Control>,
        events: Arc<EventHub>,
        webhook: Arc<Webhook>,
    ) -> Self {
        // Clear the error: pending events are retried at once, which reports it again if it
        // persists.
        let (progress, watch) = watch::channel(Delivered {
            until: webhook.progress.until,
            trouble: String::new(),
        });
        let made_at = webhook.meta.created_at;
        let work = Work {
            control,
            webhook,
            progress,
        };
        let reader = Reader::new(events, true);
        Self {
            made_at,
            progress: watch,
            _work: AbortOnDropHandle::new(tokio::spawn(work.run(reader))),
        }
    }
}

impl Work {
    async fn run(self, mut reader: Reader) {
        while let Some((moment, at)) = reader.next_moment().await {
            let shown = Timestamp(moment.first().map_or(0, |event| event.time_nano));
            let former = self.webhook.progress.until;
            // `at` and `former` are steady times. After the clock was set back, a new event may be
            // dated before the webhook's creation.
            let is_older = shown <= self.webhook.meta.created_at && at <= former;
            if is_older || at + SLACK <= former {
                continue;
            }
            let kinds = &self.webhook.want.events;
            let wanted = moment.iter().filter(|event| kinds.contains(&event.kind));
            let wanted: Vec<&Arc<Event>> = wanted.collect();
            let mut given_up = None;
            for event in &wanted {
                given_up = self.deliver(event, at).await;
            }
            // Advance the progress only for events that the webhook subscribes to, because all
            // managers persist each progress update.
            if !wanted.is_empty() {
                self.progress.send_modify(|progress| {
                    progress.until = progress.until.max(at);
                    // The error of a dropped event remains until another event is delivered.
                    progress.trouble = given_up.unwrap_or_default();
                });
            }
        }
    }

    /// Delivers an event with retries. Returns `None` on success, or the reason why it was dropped.
    /// `at` is the event's steady time.
    async fn deliver(&self, event: &Event, at: Timestamp) -> Option<String> {
        let Webhook { name, want, .. } = &*self.webhook;
        let delivery = Delivery::new(name, event);
        let (mut pause, mut refusals) = (RETRY.0, 0);
        loop {
            let now = self.control.now();
            let error = delivery.send(want, now).await.err()?;
            let mut trouble = error.to_string();
            trouble.truncate(trouble.floor_char_boundary(TROUBLE_BYTES_MAX));
            tracing::debug!(
                webhook = name,
                id = delivery.id,
                trouble,
                "webhook delivery failed"
            );
            refusals += u32::from(is_refusal(&error));
            let state = self.control.local_state();
            let age = self.control.cluster_time(&state) - state.to_cluster_time(at);
            if refusals == REFUSALS_MAX || age > OLD {
                tracing::warn!(
                    webhook = name,
                    id = delivery.id,
                    trouble,
                    "dropping an undeliverable webhook event"
                );
                return Some(trouble);
            }
            self.progress.send_if_modified(|progress| {
                let is_news = progress.trouble != trouble;
                progress.trouble = trouble;
                is_news
            });
            sleep(pause).await;
            pause = (pause * 2).min(RETRY.1);
        }
    }
}

/// Returns whether a retry would most likely fail in the same way.
fn is_refusal(error: &PostError) -> bool {
    let passes = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
    matches!(error, PostError::Refused(status) if status.is_client_error() && !passes.contains(status))
}
