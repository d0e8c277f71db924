//! The web UI, which every manager serves.
//!
//! A request arrives from [`swarmr_http_server`] as a [`UiRequest`]. `auth` authenticates it, `view` renders
//! the view from a `context`, `layout` wraps it in a page, and `live` pushes later changes. `feed`
//! streams logs and events. Each action in `change` is an API request, which is authorized like any
//! other client's. `submissions` carries each form out once, and `outcome` follows it to its end.
//! `stack` deploys, rolls back and removes stacks, `backup` downloads volumes, and `shell` opens a shell in a task's container.
//!
//! To add a view, add a variant of `View`, its path in `View::parse`, and a function from a `ViewContext`
//! to a `RenderedView`. An action also needs an entry in [`ACTIONS`].

mod actions;
mod asset;
mod auth;
mod backup;
mod change;
mod chart;
mod context;
mod credentials;
mod feed;
mod layout;
mod live;
mod login;
mod outcome;
mod parts;
mod reply;
mod route_data;
mod search;
mod shell;
mod sign_in;
mod stack;
mod stored_backups;
mod submissions;
#[cfg(test)]
mod tests;
mod traffic_data;
mod view;

use std::sync::Arc;

use async_trait::async_trait;
use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::uri::segments;
use swarmr_control::compute;
use swarmr_control::request::caller::Invitation;
use swarmr_http_server::{Body, Query, UiHandler, UiRequest, whole};
use swarmr_spec::Timestamp;
use swarmr_spec::remote::ClientRole;
use swarmr_state::FindError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub use self::actions::{ACTIONS, action_of};
use self::auth::{Authenticator, UiUser};
use self::change::{Change as _, VolumeChange, file, form, object, operation, secret};
use self::context::ViewContext;
use self::feed::Feed;
use self::layout::Layout;
use self::parts::find_volume;
use self::submissions::Submissions;
use self::view::View;

/// Number of streams, and of shells, that only admins may open.
const RESERVED: usize = 16;

/// The web UI's handler, to which the API server passes browser requests.
#[derive(Debug, Clone)]
pub struct WebUi {
    authenticator: Arc<Authenticator>,
    /// Limits concurrent streaming responses.
    stream_permits: Arc<Semaphore>,
    shells: Arc<Semaphore>,
    submissions: Arc<Submissions>,
}

impl Default for WebUi {
    fn default() -> Self {
        Self {
            authenticator: Arc::new(Authenticator::new()),
            stream_permits: Arc::new(Semaphore::new(live::MAX_STREAMS)),
            shells: Arc::new(Semaphore::new(shell::SHELLS_MAX)),
            submissions: Arc::default(),
        }
    }
}

#[async_trait]
impl UiHandler for WebUi {
    fn invite(&self, invitation: Invitation, now: Timestamp) -> String {
        self.authenticator.invite(invitation, now)
    }

    fn has_guests(&self, now: Timestamp) -> bool {
        self.authenticator.has_guests(now)
    }

    fn knows(&self, ui_request: &UiRequest) -> bool {
        self.authenticator.ui_user(ui_request).is_some()
    }

    async fn answer(&self, ui_request: UiRequest) -> Response<Body> {
        let parts = segments(&ui_request.path);
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let authenticator = &*self.authenticator;
        let parts = match (ui_request.method.as_str(), parts.as_slice()) {
            (_, []) => return layout::home(),
            ("GET", ["page", "login"]) => return login::confirm(authenticator, &ui_request),
            ("POST", ["page", "login"]) => return login::sign_in(authenticator, &ui_request).await,
            ("GET", ["page", "login", "oidc"]) => {
                return sign_in::oidc::start(authenticator, &ui_request).await;
            }
            ("GET", ["page", "login", "callback"]) => {
                return sign_in::oidc::finish(authenticator, &ui_request).await;
            }
            (_, ["page", parts @ ..]) => parts,
            _ => return login::unauthenticated(&ui_request, StatusCode::NOT_FOUND),
        };
        if let [name] = parts
            && let Some(asset) = asset::find(name)
        {
            return asset.answer();
        }
        let Some(ui_user) = authenticator.ui_user(&ui_request) else {
            return login::unauthenticated(&ui_request, StatusCode::UNAUTHORIZED);
        };
        match ui_request.method.as_str() {
            "GET" => self.handle_get(&ui_user, ui_request, parts).await,
            "POST" if !Authenticator::passes_csrf_check(&ui_request, &ui_user) => {
                login::csrf_failure()
            }
            "POST" if parts == ["logout"] => login::sign_out(authenticator, &ui_request).await,
            "POST" if action_of(&ui_request.path).is_none() => {
                missing(&ui_user, "There is no such action.")
            }
            "POST" => self.submit(&ui_user, ui_request, parts).await,
            _ => missing(&ui_user, "The web UI supports only GET and POST requests."),
        }
    }
}

impl WebUi {
    /// Handles a `GET`: a view, a stream of its updates, or a confirmation page.
    async fn handle_get(
        &self,
        ui_user: &UiUser,
        ui_request: UiRequest,
        parts: &[&str],
    ) -> Response<Body> {
        match parts {
            ["live" | "feed"] => return self.follow(ui_user, ui_request),
            ["tasks", task, "shell", rest @ ..] => {
                return self.shell(ui_user, ui_request, task, rest);
            }
            ["logs", "download"] => return self.download(ui_user, &ui_request.query).await,
            ["stacks", "deploy"] => return stack::deploy::show(ui_user, &ui_request.query).await,
            ["stacks", name, "releases", to, "rollback"] => {
                return roll_back(ui_user, name, to, None).await;
            }
            ["secrets", name, "rotate"] => return secret::respond(ui_user, name, None).await,
            ["new", "service"] => return form::show(ui_user, None),
            ["services", name, "edit"] => {
                return match ui_user.api_client.state().find_service(name) {
                    Ok(service) => form::show(ui_user, Some(service)),
                    Err(error) => missing(ui_user, &error.to_string()),
                };
            }
            ["volumes", name, path_segment]
                if *path_segment == VolumeChange::Backup.path_segment() =>
            {
                return match find_volume(&ui_user.api_client.state(), name) {
                    Ok(name) => backup::show(ui_user, name),
                    Err(error) => missing(ui_user, &error.to_string()),
                };
            }
            ["volumes", name, "restore"] => {
                return operation::restore(ui_user, &ui_request, name, &ui_request.query).await;
            }
            ["volumes", name, "failover"] => {
                return operation::fail_over(ui_user, &ui_request, name).await;
            }
            ["stacks", name, "remove"] => return stack::remove::respond(ui_user, name, None).await,
            ["stacks", name, "restore"] => {
                return stack::restore::respond(ui_user, name, &ui_request.query, false).await;
            }
            ["warnings", id] => return self.submissions.warnings(ui_user, id),
            ["find"] => return search::answer(ui_user, &ui_request.query).await,
            // A form's script asks before it submits, to learn whether the session has ended.
            ["session"] => return reply::plain("text/plain", whole(ui_user.token.clone())),
            _ => {}
        }
        if let Some(kind) = file::parse(parts) {
            return file::respond(ui_user, kind, None).await;
        }
        if let Some(form) = object::parse(parts) {
            return object::respond(ui_user, form, None).await;
        }
        if let Some(view) = View::parse(parts) {
            let ctx = ViewContext::begin(&ui_user.api_client, (&view, &ui_request.query)).await;
            return match compute::run(|| view.render(&ctx)).await {
                Ok(rendered) => layout::show(ui_user, &ui_request, &view, &rendered),
                Err(error) => missing(ui_user, &error.to_string()),
            };
        }
        match pending_change(ui_user, &ui_request.query, parts) {
            Ok(Some(plan)) => change::show_confirmation(ui_user, &plan).await,
            Ok(None) => missing(ui_user, "There is no such page."),
            Err(error) => missing(ui_user, &error.to_string()),
        }
    }

    /// Handles a form that has passed the CSRF check, once if it has a key.
    async fn submit(
        &self,
        ui_user: &UiUser,
        ui_request: UiRequest,
        parts: &[&str],
    ) -> Response<Body> {
        let Some(id) = submissions::identify(ui_user, &ui_request) else {
            return self.handle_form(ui_user, &ui_request, parts).await;
        };
        let (ui, submitter) = (self.clone(), ui_user.clone());
        let owned: Vec<String> = parts.iter().map(|it| (*it).to_owned()).collect();
        let work = async move {
            let parts: Vec<&str> = owned.iter().map(String::as_str).collect();
            ui.handle_form(&submitter, &ui_request, &parts).await
        };
        self.submissions.once(ui_user, id, Box::pin(work)).await
    }

    async fn handle_form(
        &self,
        ui_user: &UiUser,
        ui_request: &UiRequest,
        parts: &[&str],
    ) -> Response<Body> {
        match parts {
            ["volumes", name, "restore"] => {
                return operation::restore(ui_user, ui_request, name, &ui_request.form).await;
            }
            ["volumes", name, "failover"] => {
                return operation::fail_over(ui_user, ui_request, name).await;
            }
            ["stacks", name, "remove"] => {
                return stack::remove::respond(ui_user, name, Some(&ui_request.form)).await;
            }
            ["stacks", name, "restore"] => {
                return stack::restore::respond(ui_user, name, &ui_request.form, true).await;
            }
            ["stacks", "deploy"] => return stack::deploy::submit(ui_user, &ui_request.form).await,
            ["stacks", name, "releases", to, "rollback"] => {
                return roll_back(ui_user, name, to, Some(&ui_request.form)).await;
            }
            ["secrets", name, "rotate"] => {
                return secret::respond(ui_user, name, Some(&ui_request.form)).await;
            }
            ["new", "service"] => return form::submit(ui_user, None, &ui_request.form).await,
            ["services", name, "edit"] => {
                let service = ui_user.api_client.state().find_service(name).cloned();
                return match service {
                    Ok(service) => form::submit(ui_user, Some(&service), &ui_request.form).await,
                    Err(error) => missing(ui_user, &error.to_string()),
                };
            }
            ["volumes", name, path_segment]
                if *path_segment == VolumeChange::Backup.path_segment() =>
            {
                return match acquire(&self.stream_permits, ui_user.api_client.role()) {
                    Some(permit) => backup::download(ui_user, name, &ui_request.form, permit).await,
                    None => too_many_open(ui_user, "streams", live::MAX_STREAMS),
                };
            }
            _ => {}
        }
        if let Some(kind) = file::parse(parts) {
            return file::respond(ui_user, kind, Some(&ui_request.form)).await;
        }
        if let Some(form) = object::parse(parts) {
            return object::respond(ui_user, form, Some(&ui_request.form)).await;
        }
        match pending_change(ui_user, &ui_request.form, parts) {
            Ok(Some(plan)) => change::apply(ui_user, ui_request, plan).await,
            Ok(None) => missing(ui_user, "There is no such action."),
            Err(error) => missing(ui_user, &error.to_string()),
        }
    }

    /// Streams a view's live updates or its feed.
    fn follow(&self, ui_user: &UiUser, ui_request: UiRequest) -> Response<Body> {
        let of = ui_request.query.get("of").unwrap_or_default();
        let (path, query) = of.split_once('?').unwrap_or((of, ""));
        let path = segments(path);
        let query = Query::parse(Some(query));
        let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
        let Some(view) = View::parse(&path) else {
            return missing(ui_user, "There is no such view.");
        };
        let Some(permit) = acquire(&self.stream_permits, ui_user.api_client.role()) else {
            return too_many_open(ui_user, "streams", live::MAX_STREAMS);
        };
        let authenticator = self.authenticator.clone();
        if ui_request.path.ends_with("live") {
            return live::follow(authenticator, ui_user, ui_request, (view, query), permit);
        }
        match Feed::of(&view, &ui_user.api_client.state(), &query) {
            Some(feed) => feed::follow(authenticator, ui_user, ui_request, &feed, permit),
            None => missing(ui_user, "This view has no log or event stream."),
        }
    }

    async fn download(&self, ui_user: &UiUser, query: &Query) -> Response<Body> {
        match acquire(&self.stream_permits, ui_user.api_client.role()) {
            Some(permit) => feed::download(ui_user, query, permit).await,
            None => too_many_open(ui_user, "streams", live::MAX_STREAMS),
        }
    }

    /// Serves the terminal page or its WebSocket.
    fn shell(
        &self,
        ui_user: &UiUser,
        ui_request: UiRequest,
        task: &str,
        rest: &[&str],
    ) -> Response<Body> {
        let state = ui_user.api_client.state();
        let task = match state.find_task(task) {
            Ok(task) => task,
            Err(error) => return missing(ui_user, &error.to_string()),
        };
        match (rest, acquire(&self.shells, ui_user.api_client.role())) {
            ([], _) => shell::show(ui_user, task, &ui_request.query),
            (["stream"], Some(permit)) => shell::open(
                self.authenticator.clone(),
                ui_user,
                ui_request,
                task,
                permit,
            ),
            (["stream"], None) => too_many_open(ui_user, "shells", shell::SHELLS_MAX),
            _ => missing(ui_user, "There is no such page."),
        }
    }
}

async fn roll_back(
    ui_user: &UiUser,
    name: &str,
    to: &str,
    submitted: Option<&Query>,
) -> Response<Body> {
    match to.parse() {
        Ok(to) => stack::rollback::respond(ui_user, name, to, submitted).await,
        Err(_) => missing(ui_user, "There is no such release."),
    }
}

/// Builds the change that a path describes.
fn pending_change(
    ui_user: &UiUser,
    params: &Query,
    parts: &[&str],
) -> Result<Option<change::PendingChange>, FindError> {
    let state = ui_user.api_client.state();
    match parts {
        [kind, name, path_segment] => change::from_path(&state, [kind, name, path_segment], params),
        _ => Ok(None),
    }
}

fn missing(ui_user: &UiUser, why: &str) -> Response<Body> {
    let body = html! { p { (why) } };
    Layout::of(ui_user, "Not found").answer(StatusCode::NOT_FOUND, body)
}

fn acquire(stream_permits: &Arc<Semaphore>, role: ClientRole) -> Option<OwnedSemaphorePermit> {
    let is_allowed = role == ClientRole::Admin || stream_permits.available_permits() > RESERVED;
    is_allowed.then(|| stream_permits.clone().try_acquire_owned().ok())?
}

fn too_many_open(ui_user: &UiUser, what: &str, limit: usize) -> Response<Body> {
    let why = format!(
        "This manager has too many open {what}: the limit is {limit}, of which {RESERVED} are reserved for admins. Try again later."
    );
    let body = html! { p { (why) } };
    Layout::of(ui_user, "Temporarily unavailable").answer(StatusCode::SERVICE_UNAVAILABLE, body)
}
