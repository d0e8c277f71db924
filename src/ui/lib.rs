//! The web UI, which every manager serves.
//!
//! A request arrives from [`swarmr_http_server`] as a [`UiRequest`]. `auth` authenticates it, `view` renders
//! the view from a `context`, `layout` wraps it in a page, and `live` pushes later changes. `feed`
//! streams logs and events. Each action in `change` is an API request, which is authorized like any
//! other client's. `compose` deploys stacks, `backup` downloads volumes, and `shell` opens a shell in a task's container.
//!
//! To add a view, add a variant of `View`, its path in `View::parse`, and a function from a `ViewContext`
//! to a `RenderedView`.

mod asset;
mod auth;
mod backup;
mod change;
mod chart;
mod compose;
mod context;
mod feed;
mod layout;
mod live;
mod login;
mod parts;
mod reply;
mod route_data;
mod search;
mod shell;
mod sign_in;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;

use async_trait::async_trait;
use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::uri::segments;
use swarmr_control::compute;
use swarmr_control::request::caller::Invitation;
use swarmr_http_server::{Body, Query, UiHandler, UiRequest};
use swarmr_spec::Timestamp;
use swarmr_spec::remote::ClientRole;
use swarmr_state::FindError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::auth::{Authenticator, UiUser};
use self::change::{Change as _, VolumeChange, form, object};
use self::context::ViewContext;
use self::feed::Feed;
use self::layout::Layout;
use self::parts::find_volume;
use self::view::View;

/// Number of streams, and of shells, that only admins may open.
const RESERVED: usize = 16;

/// The web UI's handler, to which the API server passes browser requests.
#[derive(Debug)]
pub struct WebUi {
    gate: Arc<Authenticator>,
    /// Limits concurrent streaming responses.
    places: Arc<Semaphore>,
    shells: Arc<Semaphore>,
}

impl Default for WebUi {
    fn default() -> Self {
        Self {
            gate: Arc::new(Authenticator::new()),
            places: Arc::new(Semaphore::new(live::MAX_STREAMS)),
            shells: Arc::new(Semaphore::new(shell::SHELLS_MAX)),
        }
    }
}

#[async_trait]
impl UiHandler for WebUi {
    fn invite(&self, invitation: Invitation, now: Timestamp) -> String {
        self.gate.invite(invitation, now)
    }

    fn has_guests(&self, now: Timestamp) -> bool {
        self.gate.has_guests(now)
    }

    fn knows(&self, visit: &UiRequest) -> bool {
        self.gate.visitor(visit).is_some()
    }

    async fn answer(&self, visit: UiRequest) -> Response<Body> {
        let parts = segments(&visit.path);
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let gate = &*self.gate;
        let parts = match (visit.method.as_str(), parts.as_slice()) {
            (_, []) => return layout::home(),
            ("GET", ["page", "login"]) => return login::confirm(gate, &visit),
            ("POST", ["page", "login"]) => return login::sign_in(gate, &visit).await,
            (_, ["page", parts @ ..]) => parts,
            _ => return login::unauthenticated(&visit, StatusCode::NOT_FOUND),
        };
        if let [name] = parts
            && let Some(asset) = asset::find(name)
        {
            return asset.answer();
        }
        let Some(visitor) = gate.visitor(&visit) else {
            return login::unauthenticated(&visit, StatusCode::UNAUTHORIZED);
        };
        match visit.method.as_str() {
            "GET" => self.handle_get(&visitor, visit, parts).await,
            "POST" if !Authenticator::is_own_form(&visit, &visitor) => login::forged(),
            "POST" => self.handle_form(&visitor, &visit, parts).await,
            _ => missing(&visitor, "The web UI supports only GET and POST requests."),
        }
    }
}

impl WebUi {
    /// Handles a `GET`: a view, a stream of its updates, or a confirmation page.
    async fn handle_get(
        &self,
        visitor: &UiUser,
        visit: UiRequest,
        parts: &[&str],
    ) -> Response<Body> {
        match parts {
            ["live" | "feed"] => return self.follow(visitor, visit),
            ["tasks", task, "shell", rest @ ..] => return self.shell(visitor, visit, task, rest),
            ["logs", "download"] => return self.download(visitor, &visit.query).await,
            ["stacks", "deploy"] => return compose::show(visitor, &visit.query),
            ["new", "service"] => return form::show(visitor, None),
            ["services", name, "edit"] => {
                return match visitor.insider.state().find_service(name) {
                    Ok(service) => form::show(visitor, Some(service)),
                    Err(error) => missing(visitor, &error.to_string()),
                };
            }
            ["volumes", name, word] if *word == VolumeChange::Backup.word() => {
                return match find_volume(&visitor.insider.state(), name) {
                    Ok(name) => backup::show(visitor, name),
                    Err(error) => missing(visitor, &error.to_string()),
                };
            }
            ["find"] => return search::answer(visitor, &visit.query),
            _ => {}
        }
        if let Some(form) = object::parse(parts) {
            return object::respond(visitor, form, None).await;
        }
        if let Some(view) = View::parse(parts) {
            let ctx = ViewContext::begin(&visitor.insider, (&view, &visit.query)).await;
            return match compute::run(|| view.render(&ctx)).await {
                Ok(rendered) => layout::show(visitor, &visit, &view, &rendered),
                Err(error) => missing(visitor, &error.to_string()),
            };
        }
        match pending_change(visitor, &visit.query, parts) {
            Ok(Some(plan)) => change::show_confirmation(visitor, &plan).await,
            Ok(None) => missing(visitor, "There is no such page."),
            Err(error) => missing(visitor, &error.to_string()),
        }
    }

    /// Handles a form that has passed the CSRF check.
    async fn handle_form(
        &self,
        visitor: &UiUser,
        visit: &UiRequest,
        parts: &[&str],
    ) -> Response<Body> {
        match parts {
            ["logout"] => return login::sign_out(&self.gate, visit).await,
            ["stacks", "deploy"] => return compose::submit(visitor, &visit.form).await,
            ["new", "service"] => return form::submit(visitor, None, &visit.form).await,
            ["services", name, "edit"] => {
                let service = visitor.insider.state().find_service(name).cloned();
                return match service {
                    Ok(service) => form::submit(visitor, Some(&service), &visit.form).await,
                    Err(error) => missing(visitor, &error.to_string()),
                };
            }
            ["volumes", name, word] if *word == VolumeChange::Backup.word() => {
                return match acquire(&self.places, visitor.insider.role()) {
                    Some(place) => backup::download(visitor, name, &visit.form, place).await,
                    None => full(visitor, "streams", live::MAX_STREAMS),
                };
            }
            _ => {}
        }
        if let Some(form) = object::parse(parts) {
            return object::respond(visitor, form, Some(&visit.form)).await;
        }
        match pending_change(visitor, &visit.form, parts) {
            Ok(Some(plan)) => change::apply(visitor, visit, plan).await,
            Ok(None) => missing(visitor, "There is no such action."),
            Err(error) => missing(visitor, &error.to_string()),
        }
    }

    /// Streams a view's live updates or its feed.
    fn follow(&self, visitor: &UiUser, visit: UiRequest) -> Response<Body> {
        let of = visit.query.get("of").unwrap_or_default();
        let (path, query) = of.split_once('?').unwrap_or((of, ""));
        let path = segments(path);
        let query = Query::parse(Some(query));
        let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        let Some(view) = View::parse(&path) else {
            return missing(visitor, "There is no such view.");
        };
        let Some(place) = acquire(&self.places, visitor.insider.role()) else {
            return full(visitor, "streams", live::MAX_STREAMS);
        };
        let gate = self.gate.clone();
        if visit.path.ends_with("live") {
            return live::follow(gate, visitor, visit, (view, query), place);
        }
        match Feed::of(&view, &visitor.insider.state(), &query) {
            Some(feed) => feed::follow(gate, visitor, visit, &feed, place),
            None => missing(visitor, "This view has no log or event stream."),
        }
    }

    async fn download(&self, visitor: &UiUser, query: &Query) -> Response<Body> {
        match acquire(&self.places, visitor.insider.role()) {
            Some(place) => feed::download(visitor, query, place).await,
            None => full(visitor, "streams", live::MAX_STREAMS),
        }
    }

    /// Serves the terminal page or its WebSocket.
    fn shell(
        &self,
        visitor: &UiUser,
        visit: UiRequest,
        task: &str,
        rest: &[&str],
    ) -> Response<Body> {
        let state = visitor.insider.state();
        let task = match state.find_task(task) {
            Ok(task) => task,
            Err(error) => return missing(visitor, &error.to_string()),
        };
        match (rest, acquire(&self.shells, visitor.insider.role())) {
            ([], _) => shell::show(visitor, task, &visit.query),
            (["stream"], Some(place)) => {
                shell::open(self.gate.clone(), visitor, visit, task, place)
            }
            (["stream"], None) => full(visitor, "shells", shell::SHELLS_MAX),
            _ => missing(visitor, "There is no such page."),
        }
    }
}

/// Builds the change that a path describes.
fn pending_change(
    visitor: &UiUser,
    params: &Query,
    parts: &[&str],
) -> Result<Option<change::PendingChange>, FindError> {
    let state = visitor.insider.state();
    match parts {
        [kind, name, word] => change::from_path(&state, [kind, name, word], params),
        _ => Ok(None),
    }
}

fn missing(visitor: &UiUser, why: &str) -> Response<Body> {
    let body = html! { p { (why) } };
    Layout::of(visitor, "Not found").answer(StatusCode::NOT_FOUND, body)
}

fn acquire(places: &Arc<Semaphore>, role: ClientRole) -> Option<OwnedSemaphorePermit> {
    let may = role == ClientRole::Admin || places.available_permits() > RESERVED;
    may.then(|| places.clone().try_acquire_owned().ok())?
}

fn full(visitor: &UiUser, what: &str, limit: usize) -> Response<Body> {
    let why = format!(
        "This manager has too many open {what}: the limit is {limit}, of which {RESERVED} are reserved for admins. Try again later."
    );
    let body = html! { p { (why) } };
    Layout::of(visitor, "Temporarily unavailable").answer(StatusCode::SERVICE_UNAVAILABLE, body)
}

#[deprecated(note = "use `WebUi`")]
pub type Page = WebUi;
