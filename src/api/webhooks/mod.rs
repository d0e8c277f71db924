//! Webhooks: delivers cluster events to external URLs.
//!
//! The leader delivers. An event has the same ID and time on all managers, and each webhook's
//! progress is in the replicated state. A leader change therefore skips nothing, and an event that
//! is sent again keeps its ID. The only queue is the buffer in `events`.

mod courier;
mod delivery;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use tokio::time::sleep;

use self::courier::Courier;
use self::delivery::Delivery;
use super::alerts::leads;
use super::error::ApiError;
use super::filters::Filters;
use super::server::{Api, Asked};
use super::wire::webhook::{WebhookTested, render};
use super::wire::{Actor, Event};
use super::{Answer, admit, reply};
use crate::state::webhook::Delivered;
use crate::state::{Op, State};

pub(super) const FILTERS: [&str; 1] = ["name"];

/// Interval for checking the leadership and the set of webhooks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Progress is committed once in this many checks. Events delivered in between may be sent twice.
const NOTE_EVERY: u32 = 5;

pub(super) async fn list(api: &Api, asked: &Asked) -> Answer {
    let filters = Filters::parse(asked.query.get("filters"), &FILTERS)?;
    let state = api.read().await?;
    let webhooks = state
        .webhooks()
        .filter(|webhook| filters.fits_part("name", &webhook.name));
    let webhooks: Vec<_> = webhooks.map(|webhook| render(webhook)).collect();
    reply::ok(&webhooks)
}

pub(super) async fn create(api: &Api, asked: &Asked) -> Answer {
    let (name, want) = admit::webhook(&asked.body)?;
    api.propose(Op::CreateWebhook { name, want }).await?;
    reply::empty(StatusCode::CREATED)
}

pub(super) async fn remove(api: &Api, name: &str) -> Answer {
    let name = name.to_owned();
    api.propose(Op::RemoveWebhook { name }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

/// Sends a test event from this manager and reports the result.
pub(super) async fn test(api: &Api, name: &str) -> Answer {
    let state = api.read().await?;
    let webhook = state.webhook(name).ok_or_else(|| {
        let why = format!("webhook {name} not found");
        ApiError::new(StatusCode::NOT_FOUND, why)
    })?;
    let now = api.control.now();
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
    let sent = Delivery::new(name, &event).send(&webhook.want, now).await;
    let trouble = sent.err().map(|error| error.to_string());
    reply::ok(&WebhookTested {
        trouble: trouble.unwrap_or_default(),
    })
}

/// Delivers events while this manager is the leader. Runs until the server shuts down.
pub(super) async fn follow(api: Arc<Api>) {
    tokio::select! {
        () = api.shutdown.cancelled() => {}
        () = deliver(&api) => {}
    }
}

async fn deliver(api: &Api) {
    let control = &api.control;
    let mut states = control.watch_state();
    let mut couriers: BTreeMap<String, Courier> = BTreeMap::new();
    let mut looks: u32 = 0;
    loop {
        if couriers.is_empty() {
            // Most clusters have no webhooks, so wait for one instead of polling.
            let has_some = |state: &Arc<State>| state.webhooks().next().is_some();
            if states.wait_for(has_some).await.is_err() {
                return;
            }
        }
        let state = control.local_state();
        match leads(&control.consensus(), &control.standing()) {
            true => employ(api, &state, &mut couriers),
            false => couriers.clear(),
        }
        looks = looks.wrapping_add(1);
        let news = news(&state, &couriers);
        if looks.is_multiple_of(NOTE_EVERY) && !news.is_empty() {
            // A failed proposal is retried at the next interval.
            let noted = control.propose(Op::NoteDeliveries(news), None).await;
            if let Err(error) = noted {
                tracing::debug!(%error, "it was not written down how far webhooks are");
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Starts and stops workers so that each webhook has exactly one.
fn employ(api: &Api, state: &State, couriers: &mut BTreeMap<String, Courier>) {
    couriers.retain(|name, courier| {
        let webhook = state.webhook(name);
        webhook.is_some_and(|it| it.meta.created_at == courier.made_at)
    });
    for webhook in state.webhooks() {
        couriers.entry(webhook.name.clone()).or_insert_with(|| {
            Courier::start(api.control.clone(), api.events.clone(), webhook.clone())
        });
    }
}

/// Returns the progress of the workers that differs from the state.
fn news(state: &State, couriers: &BTreeMap<String, Courier>) -> Vec<(String, Delivered)> {
    let progress = couriers.iter().map(|(name, courier)| {
        let progress = courier.progress.borrow().clone();
        (name.clone(), progress)
    });
    let is_news = |(name, progress): &(String, Delivered)| {
        let known = state.webhook(name);
        known.is_some_and(|known| known.progress != *progress)
    };
    progress.filter(is_news).collect()
}
