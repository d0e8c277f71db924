//! Carries out each form once, however often it is submitted.
//!
//! - A form with a `key` is finished even if the browser leaves.
//! - The same form again waits for the first, and leads to the same page. One that was refused is tried again.
//! - A preview is not remembered, and a session has a limit of its own, so that one user can neither hold up
//!   the forms of others nor have them forgotten by forms that change nothing.
//! - Only this process remembers them. The key is also the API's idempotency key, or the form names the
//!   version that it changes, so another manager does not repeat the change either.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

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
/// How many forms of one session can be in progress. Each keeps its whole content in memory.
const IN_PROGRESS_MAX: usize = 16;
/// The values of the field `do` that ask only for a preview.
const PREVIEWS: [&str; 3] = ["check", "plan", "preview"];

/// The result of a form that has changed something.
#[derive(Debug)]
struct Done {
    next: String,
    warnings: Vec<String>,
}

/// One form. It is in progress while anything but [`Submissions`] refers to it.
#[derive(Debug)]
struct Slot {
    id: String,
    /// The token of the session that has submitted it.
    session: String,
    turn: Arc<tokio::sync::Mutex<()>>,
    done: OnceLock<Done>,
}

#[derive(Debug, Clone)]
struct Warnings(Vec<String>);

/// Oldest first.
#[derive(Debug, Default)]
pub(crate) struct Submissions(Mutex<VecDeque<Arc<Slot>>>);

/// Redirects to `next`, by way of a page with the warnings if there are any.
pub(crate) fn redirect_with(next: &str, warnings: Vec<String>) -> Response<Body> {
    let mut response = reply::redirect(next);
    response.extensions_mut().insert(Warnings(warnings));
    response
}

/// Identifies a user's form with all of its values. Returns `None` if it has no key, or is a preview.
pub(crate) fn identify(ui_user: &UiUser, ui_request: &UiRequest) -> Option<String> {
    let form = &ui_request.form;
    if form.get("do").is_some_and(|it| PREVIEWS.contains(&it)) {
        return None;
    }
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
        let Some(slot) = self.slot(&ui_user.token, &id) else {
            let why = "Nothing was changed, because too many other changes are in progress. Try again later.";
            return unavailable(ui_user, why);
        };
        let turn = slot.turn.clone().lock_owned().await;
        if let Some(done) = slot.done.get() {
            return done.redirect(&id);
        }
        let (sender, receiver) = oneshot::channel();
        ui_user.api_client.spawn(async move {
            let mut response = work.await;
            if let Some(result) = Done::of(&response) {
                response = slot.done.get_or_init(|| result).redirect(&id);
            }
            drop((turn, slot));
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

    /// Renders the warnings about a change, only for its own session: they name what others may not see.
    pub(crate) fn warnings(&self, ui_user: &UiUser, id: &str) -> Response<Body> {
        let slot = find(&self.0.lock(), &ui_user.token, id);
        let Some(done) = slot.as_ref().and_then(|it| it.done.get()) else {
            return missing(ui_user, "These warnings are no longer kept.");
        };
        let body = html! {
            ul role="alert" { @for warning in &done.warnings { li { (warning) } } }
            p.buttons { a.button href=(done.next) { "Continue" } }
        };
        Layout::of(ui_user, "Accepted with warnings").answer(StatusCode::OK, body)
    }

    /// Returns `None` if too many forms are in progress.
    fn slot(&self, session: &str, id: &str) -> Option<Arc<Slot>> {
        let mut all = self.0.lock();
        if let Some(slot) = find(&all, session, id) {
            return Some(slot);
        }
        let is_in_progress = |slot: &Arc<Slot>| Arc::strong_count(slot) > 1;
        all.retain(|it| is_in_progress(it) || it.done.get().is_some());
        let own = all
            .iter()
            .filter(|it| it.session == session && is_in_progress(it));
        if own.count() >= IN_PROGRESS_MAX {
            return None;
        }
        if all.len() >= KEPT {
            let oldest = all.iter().position(|it| !is_in_progress(it))?;
            all.remove(oldest);
        }
        let slot = Arc::new(Slot {
            id: id.to_owned(),
            session: session.to_owned(),
            turn: Arc::default(),
            done: OnceLock::new(),
        });
        all.push_back(slot.clone());
        Some(slot)
    }
}

fn find(all: &VecDeque<Arc<Slot>>, session: &str, id: &str) -> Option<Arc<Slot>> {
    let found = all.iter().find(|it| it.id == id && it.session == session);
    found.cloned()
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

#[cfg(test)]
mod tests {
    use super::*;

    fn finish(submissions: &Submissions, id: &str) {
        let done = Done {
            next: String::new(),
            warnings: Vec::new(),
        };
        submissions.slot("ada", id).unwrap().done.set(done).unwrap();
    }

    #[test]
    fn only_later_changes_make_it_forget_a_change() {
        let submissions = Submissions::default();
        let is_known = |session: &str| find(&submissions.0.lock(), session, "restore").is_some();
        finish(&submissions, "restore");
        for refused in 0..=KEPT {
            submissions.slot("bob", &refused.to_string()).unwrap();
        }
        assert!(is_known("ada") && !is_known("bob"));
        for later in 0..KEPT {
            finish(&submissions, &later.to_string());
        }
        assert!(!is_known("ada"));
        assert_eq!(submissions.0.lock().len(), KEPT);
    }

    #[test]
    fn a_busy_session_holds_up_only_itself() {
        let submissions = Submissions::default();
        let begin = |id: usize| submissions.slot("bob", &id.to_string());
        let mut running = Vec::from_iter((0..IN_PROGRESS_MAX).map(begin));
        assert!(begin(IN_PROGRESS_MAX).is_none());
        assert!(begin(0).is_some(), "a repeated form waits for its first");
        assert!(submissions.slot("ada", "other").is_some());
        running.pop();
        assert!(begin(IN_PROGRESS_MAX).is_some());
    }
}
