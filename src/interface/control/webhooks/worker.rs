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

use super::delivery::{Delivery, DeliveryError};
use super::mail::MailError;
use super::selection::Selection;
use crate::daemon::Control;
use crate::events::hub::{EventHub, Reader};

/// Initial and maximum backoff between attempts.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// Bounds the pause that a receiver can request.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Age at which an undelivered event is dropped.
const EVENT_AGE_MAX: Nanos = Nanos::from_secs(24 * 3600);
/// Tolerance when resuming from the previous leader's progress. Each manager samples the state on
/// its own, so their timestamps for a removal event may differ by this much. Events within this
/// window may be delivered twice after a leader change.
const RESUME_TOLERANCE: Nanos = Nanos::from_secs(2);
/// Number of client error responses after which an event is dropped.
const PERMANENT_ERRORS_MAX: u32 = 5;
/// Maximum length of a failure message, in bytes. All managers store the message, and a TLS error
/// may quote thousands of host names from the receiver's certificate.
const ERROR_BYTES_MAX: usize = 500;

/// A handle to the worker, which stops when this is dropped.
#[derive(Debug)]
pub(super) struct DeliveryWorker {
    /// The webhook's creation time, which distinguishes it from one recreated under the same name.
    pub(super) created_at: Timestamp,
    pub(super) progress: watch::Receiver<Delivered>,
    _work: AbortOnDropHandle<()>,
}

struct DeliveryLoop {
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
        let created_at = webhook.meta.created_at;
        let work = DeliveryLoop {
            control,
            webhook,
            progress,
        };
        let reader = Reader::new(events, true);
        Self {
            created_at,
            progress: watch,
            _work: AbortOnDropHandle::new(tokio::spawn(work.run(reader))),
        }
    }
}

impl DeliveryLoop {
    async fn run(self, mut reader: Reader) {
        let mut selection = Selection::new(self.webhook.want.events.clone());
        while let Some((batch, at)) = reader.next_batch().await {
            let event_time = Timestamp(batch.first().map_or(0, |event| event.time_nano));
            let previous = self.webhook.progress.until;
            // `at` and `former` are steady times. After the clock was set back, a new event may be
            // dated before the webhook's creation.
            let is_older = event_time <= self.webhook.meta.created_at && at <= previous;
            if is_older {
                continue;
            }
            let subscribed = Vec::from_iter(batch.iter().filter(|event| selection.admits(event)));
            if at + RESUME_TOLERANCE <= previous {
                continue;
            }
            let mut drop_reason = None;
            for event in &subscribed {
                drop_reason = self.deliver(event, at).await;
            }
            // Advance the progress only for events that the webhook subscribes to, because all
            // managers persist each progress update.
            if !subscribed.is_empty() {
                self.progress.send_modify(|progress| {
                    progress.until = progress.until.max(at);
                    // The error of a dropped event remains until another event is delivered.
                    progress.trouble = drop_reason.unwrap_or_default();
                });
            }
        }
    }

    /// Delivers an event with retries. Returns `None` on success, or the reason why it was dropped.
    /// `at` is the event's steady time.
    async fn deliver(&self, event: &Event, at: Timestamp) -> Option<String> {
        let Webhook { name, want, .. } = &*self.webhook;
        let delivery = Delivery::new(name, want.format, event);
        let mut pause = RETRY.0;
        let mut permanent_errors = 0;
        loop {
            let now = self.control.now();
            let error = delivery
                .send(want, &self.control.local_state(), now)
                .await
                .err()?;
            let mut trouble = error.to_string();
            trouble.truncate(trouble.floor_char_boundary(ERROR_BYTES_MAX));
            tracing::debug!(
                webhook = name,
                id = delivery.id,
                trouble,
                "webhook delivery failed"
            );
            permanent_errors += u32::from(is_permanent_error(&error));
            let state = self.control.local_state();
            let age = self.control.cluster_time(&state) - state.to_cluster_time(at);
            // A retry would repeat the message for the other recipients, and delay their next ones.
            let is_final = matches!(error, DeliveryError::Mail(MailError::PartlyRefused(_)));
            if is_final || permanent_errors == PERMANENT_ERRORS_MAX || age > EVENT_AGE_MAX {
                tracing::warn!(
                    webhook = name,
                    id = delivery.id,
                    trouble,
                    "dropping an undeliverable webhook event"
                );
                return Some(trouble);
            }
            self.progress.send_if_modified(|progress| {
                let has_changed = progress.trouble != trouble;
                progress.trouble = trouble;
                has_changed
            });
            sleep(delay_after(&error, pause)).await;
            pause = (pause * 2).min(RETRY.1);
        }
    }
}

/// Returns the backoff, or the delay that the receiver requested if that is longer.
fn delay_after(error: &DeliveryError, backoff: Duration) -> Duration {
    match error {
        DeliveryError::Throttled { delay, .. } => delay.to_std().min(RETRY_AFTER_MAX).max(backoff),
        DeliveryError::Post(_) | DeliveryError::Mail(_) | DeliveryError::Secret(_) => backoff,
    }
}

/// Returns whether a retry would most likely fail in the same way.
fn is_permanent_error(error: &DeliveryError) -> bool {
    let transient = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
    match error {
        DeliveryError::Post(PostError::Refused(status)) => {
            status.is_client_error() && !transient.contains(status)
        }
        DeliveryError::Mail(error) => error.is_permanent(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use swarmr_state::State;
    use swarmr_state::objects::webhook::{WebhookFormat, WebhookSpec};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Returns the error of a delivery to a receiver that responds with `head`.
    async fn error_after(head: &str) -> DeliveryError {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let want = WebhookSpec {
            url: format!("http://{}/", listener.local_addr().unwrap()),
            events: Vec::new(),
            secret: None,
            format: WebhookFormat::Discord,
            authorization_secret: None,
        };
        let response = format!("HTTP/1.1 {head}\r\n\r\n");
        let _receiver = AbortOnDropHandle::new(tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.read_to_end(&mut Vec::new()).await
        }));
        let delivery = Delivery::new("ops", want.format, &Event::default());
        delivery
            .send(&want, &State::default(), Timestamp(0))
            .await
            .unwrap_err()
    }

    #[tokio::test]
    async fn throttled_delivery_honours_retry_after() {
        for (head, seconds) in [
            ("429 Slow\r\nRetry-After: 30", 30),
            ("503 Busy\r\nRetry-After: 999999", 3600),
            ("429 Slow\r\nRetry-After: 0", 2),
            ("429 Slow", 2),
        ] {
            let error = error_after(head).await;
            assert!(error.to_string().contains(&head[..3]), "{error}");
            assert!(!is_permanent_error(&error), "{error}");
            assert_eq!(
                delay_after(&error, Duration::from_secs(2)).as_secs(),
                seconds,
                "{head}"
            );
        }
        assert!(is_permanent_error(
            &error_after("404 Gone\r\nRetry-After: 30").await
        ));
    }
}
