//! Sign-in with a link that `swarmr ui` prints. Opening the link only shows a confirmation, so
//! that link previews and scanners cannot consume it.

use hyper::header::{HeaderValue, SET_COOKIE};
use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::format::age;
use swarmr_docker_api::{Body, PAGE, UiRequest, is_of_another_page};

use crate::auth::{Authenticator, LINK_LIFETIME, cookie_name};
use crate::layout::{Layout, home};
use crate::parts::path;

/// Shows what a link grants.
pub(crate) fn confirm(gate: &Authenticator, visit: &UiRequest) -> Response<Body> {
    let code = visit.query.get("code").unwrap_or_default();
    let Some(invitation) = gate.peek(code, visit.now()) else {
        return used();
    };
    let lifetime = age::in_words(invitation.lifetime).to_lowercase();
    let body = html! {
        p { "This link signs you in as " strong { (invitation.role) } " for " (lifetime) "." }
        form method="post" action=(path(&["login"])) {
            input type="hidden" name="code" value=(code);
            button.main autofocus { "Sign in" }
        }
    };
    Layout::for_strangers("swarmr").answer(StatusCode::OK, body)
}

/// Consumes a link and starts a session.
pub(crate) fn sign_in(gate: &Authenticator, visit: &UiRequest) -> Response<Body> {
    if is_of_another_page(&visit.method, &visit.headers) {
        return unauthenticated(StatusCode::FORBIDDEN);
    }
    let code = visit.form.get("code").unwrap_or_default();
    let Some((session, invitation)) = gate.enter(code, visit.now()) else {
        return used();
    };
    let seconds = invitation.lifetime.0 / 1_000_000_000;
    with_cookie(visit, &session, seconds)
}

pub(crate) fn sign_out(gate: &Authenticator, visit: &UiRequest) -> Response<Body> {
    gate.leave(visit);
    with_cookie(visit, "", 0)
}

/// Returns the page for a user without a valid session.
pub(crate) fn unauthenticated(status: StatusCode) -> Response<Body> {
    let body = html! {
        p { "Run " code { "swarmr ui" } " on a manager to get a sign-in link." }
    };
    Layout::for_strangers("You are not signed in").answer(status, body)
}

fn used() -> Response<Body> {
    let lifetime = age::in_words(LINK_LIFETIME);
    let body = html! {
        p { "It has already been used or is older than " (lifetime) ". Run " code { "swarmr ui" } " to get a new one." }
    };
    Layout::for_strangers("Invalid sign-in link").answer(StatusCode::FORBIDDEN, body)
}

/// Sets the session cookie. It is restricted to the web UI's path, hidden from scripts, and not
/// sent with cross-site requests.
fn with_cookie(visit: &UiRequest, session: &str, seconds: i64) -> Response<Body> {
    let (name, is_secure) = (cookie_name(visit), visit.came.is_secure);
    let secure = if is_secure { "; Secure" } else { "" };
    let cookie = format!(
        "{name}={session}; Path={PAGE}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"
    );
    let mut response = home();
    if let Ok(cookie) = HeaderValue::from_str(&cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

/// Rejects a form that failed the CSRF check.
pub(crate) fn forged() -> Response<Body> {
    let body = html! {
        p { "This form has expired or did not come from this manager. Go back, reload the page and try again." }
    };
    Layout::for_strangers("Nothing was changed").answer(StatusCode::FORBIDDEN, body)
}
