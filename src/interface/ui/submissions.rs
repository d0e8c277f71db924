//! Carries out each form once, however often it is submitted.
//!
//! - A form with a `key` is finished even if the browser leaves.
//! - The same form again waits for the first, and leads to the same page. One that was refused is tried again.
//! - Only this process remembers them. The key is also the API's idempotency key, or the form names the
//!   version that it changes, so another manager does not repeat the change either.

use std::collections::VecDeque;
use std::sync::Arc;

use hyper::header::LOCATION;
use hyper::{Response, StatusCode};
use maud::html;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use swarmr_http_server::{Body, UiRequest};
use tokio::sync::oneshot;

use crate::auth::UiUser;
use crate::layout::Layout;
use crate::parts::path;
use crate::{missing, reply};

/// How many forms are remembered, and so how many can be in progress.
const KEPT: usize = 1000;

/// The result of a form that has changed something.
#[derive(Debug)]
struct Done {
    next: String,
    warnings: Vec<String>,
}

type Slot = Arc<tokio::sync::Mutex<Option<Done>>>;

#[derive(Debug, Clone)]
struct Warnings(Vec<String>);

/// Oldest first.
#[derive(Debug, Default)]
pub(crate) struct Submissions(Mutex<VecDeque<(String, Slot)>>);

/// Redirects to `next`, by way of a page with the warnings if there are any.
pub(crate) fn redirect_with(next: &str, warnings: Vec<String>) -> Response<Body> {
    let mut response = reply::redirect(next);
    response.extensions_mut().insert(Warnings(warnings));
    response
}

/// Identifies a user's form with all of its values. Returns `None` if it has no key.
pub(crate) fn identify(ui_user: &UiUser, ui_request: &UiRequest) -> Option<String> {
    let form = &ui_request.form;
    let fields = form.with("key", form.get("key")?);
    let text = format!("{}\n{}\n{fields}", ui_user.token, ui_request.path);
    Some(hex::encode(Sha256::digest(text.as_bytes())))
}

impl Submissions {
    pub(crate) async fn once(
        &self,
        ui_user: &UiUser,
        id: String,
        work: impl Future<Output = Response<Body>> + Send + 'static,
    ) -> Response<Body> {
        let Some(slot) = self.slot(&id) else {
            let why = format!("This manager is busy with {KEPT} other changes. Try again later.");
            return unavailable(ui_user, &why);
        };
        let mut done = slot.lock_owned().await;
        if let Some(done) = &*done {
            return done.redirect(&id);
        }
        let (sender, receiver) = oneshot::channel();
        ui_user.api_client.spawn(async move {
            let mut response = work.await;
            if let Some(result) = Done::of(&response) {
                response = result.redirect(&id);
                *done = Some(result);
            }
            drop(done);
            // The browser may have left.
            drop(sender.send(response));
        });
        receiver.await.unwrap_or_else(|_| {
            unavailable(
                ui_user,
                "This manager stopped before it could report the result. Check it on another one.",
            )
        })
    }

    /// Renders the warnings about a change.
    pub(crate) fn warnings(&self, ui_user: &UiUser, id: &str) -> Response<Body> {
        let slot = find(&self.0.lock(), id);
        let done = slot.and_then(|slot| slot.try_lock_owned().ok());
        let Some(done) = done.as_deref().and_then(Option::as_ref) else {
            return missing(ui_user, "These warnings are no longer kept.");
        };
        let body = html! {
            ul role="alert" { @for warning in &done.warnings { li { (warning) } } }
            p.buttons { a.button href=(done.next) { "Continue" } }
        };
        Layout::of(ui_user, "Accepted with warnings").answer(StatusCode::OK, body)
    }

    fn slot(&self, id: &str) -> Option<Slot> {
        let mut all = self.0.lock();
        if let Some(slot) = find(&all, id) {
            return Some(slot);
        }
        if all.len() >= KEPT {
            let idle = all
                .iter()
                .position(|(_, slot)| Arc::strong_count(slot) == 1)?;
            all.remove(idle);
        }
        let slot = Slot::default();
        all.push_back((id.to_owned(), slot.clone()));
        Some(slot)
    }
}

fn find(all: &VecDeque<(String, Slot)>, id: &str) -> Option<Slot> {
    let found = all.iter().find(|(known, _)| known == id);
    found.map(|(_, slot)| slot.clone())
}

impl Done {
    /// Only a change that was made redirects.
    fn of(response: &Response<Body>) -> Option<Self> {
        let warnings = response.extensions().get::<Warnings>();
        Some(Self {
            next: response.headers().get(LOCATION)?.to_str().ok()?.to_owned(),
            warnings: warnings.map(|it| it.0.clone()).unwrap_or_default(),
        })
    }

    fn redirect(&self, id: &str) -> Response<Body> {
        if self.warnings.is_empty() {
            reply::redirect(&self.next)
        } else {
            reply::redirect(&path(&["warnings", id]))
        }
    }
}

fn unavailable(ui_user: &UiUser, why: &str) -> Response<Body> {
    let body = html! { p { (why) } };
    Layout::of(ui_user, "Temporarily unavailable").answer(StatusCode::SERVICE_UNAVAILABLE, body)
}
