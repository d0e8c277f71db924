//! Webhooks: delivers cluster events to external URLs, or by e-mail.
//!
//! The leader delivers. An event has the same ID and time on all managers, and each webhook's
//! progress is in the replicated state. A leader change therefore skips nothing, and an event that
//! is sent again keeps its ID. The only queue is the buffer in `events`.

mod delivery;
mod format;
mod mail;
mod selection;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_api_types::{Actor, Event};
use swarmr_spec::Timestamp;
use swarmr_state::objects::webhook::Delivered;
use swarmr_state::{Op, State, Webhook};
use tokio::time::sleep;

use self::delivery::Delivery;
pub use self::delivery::DeliveryError;
pub use self::mail::{MailError, mail_target};
use self::worker::DeliveryWorker;
use crate::daemon::is_leader;
use crate::request::RequestContext;

/// Interval for checking the leadership and the set of webhooks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks between two commits of the delivery progress. Events delivered since the last
/// commit may be sent again after a leader change.
const CHECKS_PER_COMMIT: u32 = 5;

/// Delivers events while this manager is the leader. Runs until the server shuts down.
pub(crate) async fn follow(context: RequestContext) {
    tokio::select! {
        () = context.shutdown.cancelled() => {}
        () = deliver(&context) => {}
    }
}

async fn deliver(context: &RequestContext) {
    let control = &context.control;
    let mut states = control.watch_state();
    let mut workers: BTreeMap<String, DeliveryWorker> = BTreeMap::new();
    let mut check_count: u32 = 0;
    loop {
        if workers.is_empty() {
            // Most clusters have no webhooks, so wait for one instead of polling.
            let has_webhooks = |state: &Arc<State>| state.webhooks().next().is_some();
            if states.wait_for(has_webhooks).await.is_err() {
                return;
            }
        }
        let state = control.local_state();
        if is_leader(&control.consensus(), &control.standing()) {
            reconcile_workers(context, &state, &mut workers)
        } else {
            workers.clear()
        }
        check_count = check_count.wrapping_add(1);
        let uncommitted_progress = uncommitted_progress(&state, &workers);
        if check_count.is_multiple_of(CHECKS_PER_COMMIT) && !uncommitted_progress.is_empty() {
            // A failed proposal is retried at the next interval.
            let committed = control
                .propose(Op::NoteDeliveries(uncommitted_progress), None)
                .await;
            if let Err(error) = committed {
                tracing::debug!(%error, "failed to commit webhook delivery progress");
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Starts and stops workers so that each webhook has exactly one.
fn reconcile_workers(
    context: &RequestContext,
    state: &State,
    workers: &mut BTreeMap<String, DeliveryWorker>,
) {
    workers.retain(|name, worker| {
        let webhook = state.webhook(name);
        webhook.is_some_and(|it| it.meta.created_at == worker.created_at)
    });
    for webhook in state.webhooks() {
        workers.entry(webhook.name.clone()).or_insert_with(|| {
            DeliveryWorker::start(
                context.control.clone(),
                context.events.clone(),
                webhook.clone(),
            )
        });
    }
}

/// Returns the progress of each worker that differs from the progress recorded in the state.
fn uncommitted_progress(
    state: &State,
    workers: &BTreeMap<String, DeliveryWorker>,
) -> Vec<(String, Delivered)> {
    let progress = workers.iter().map(|(name, worker)| {
        let progress = worker.progress.borrow().clone();
        (name.clone(), progress)
    });
    let is_uncommitted = |(name, progress): &(String, Delivered)| {
        let known = state.webhook(name);
        known.is_some_and(|known| known.progress != *progress)
    };
    progress.filter(is_uncommitted).collect()
}

/// Sends a test event to a webhook.
pub async fn send_test(
    webhook: &Webhook,
    state: &State,
    now: Timestamp,
) -> Result<(), DeliveryError> {
    let name = webhook.name.as_str();
    let event = Event {
        kind: "webhook".to_owned(),
        action: "test".to_owned(),
        actor: Actor {
            id: name.to_owned(),
            attributes: [("name".to_owned(), name.to_owned())].into(),
        },
        scope: "swarm".to_owned(),
        time: now.0 / 1_000_000_000,
        time_nano: now.0,
    };
    let delivery = Delivery::new(name, webhook.want.format, &event);
    delivery.send(&webhook.want, state, now).await
}
