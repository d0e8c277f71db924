//! Signing in and out. Opening a link that `swarmr ui` prints only shows a confirmation, so that
//! link previews and scanners cannot consume it. Passwords are handled in `sign_in`.

use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::format::age;
use swarmr_api_types::format::namespace::grants;
use swarmr_http_server::{Body, UiRequest, is_of_another_page};

use crate::auth::{Authenticator, LINK_LIFETIME, cookie_name};
use crate::layout::{Layout, home};
use crate::parts::path;
use crate::sign_in::{self as password, cookie};

/// Shows what a link grants or, without a code, the form for a password.
pub(crate) fn confirm(gate: &Authenticator, visit: &UiRequest) -> Response<Body> {
    let Some(code) = visit.query.get("code") else {
        return unauthenticated(visit, StatusCode::OK);
    };
    let Some(invitation) = gate.peek(code, visit.now()) else {
        return used();
    };
    let lifetime = age::in_words(invitation.lifetime).to_lowercase();
    let body = html! {
        p { "This link signs you in as " strong { (invitation.role) } " for " (lifetime) "." }
        @if !invitation.namespaces.is_cluster_wide() {
            p { "It is limited to these namespaces: " (grants(&invitation.namespaces)) "." }
        }
        form method="post" action=(path(&["login"])) {
            input type="hidden" name="code" value=(code);
            button.main autofocus { "Sign in" }
        }
    };
    Layout::for_strangers("swarmr").answer(StatusCode::OK, body)
}

/// Starts a session, by consuming a link or with a password.
pub(crate) async fn sign_in(gate: &Authenticator, visit: &UiRequest) -> Response<Body> {
    let Some(code) = visit.form.get("code") else {
        return password::submit(gate, visit).await;
    };
    if is_of_another_page(&visit.method, &visit.headers) {
        return unauthenticated(visit, StatusCode::FORBIDDEN);
    }
    let Some((session, invitation)) = gate.enter(code, visit.now()) else {
        return used();
    };
    let name = cookie_name(visit);
    let lifetime = invitation.lifetime;
    cookie::set(home(), visit, &name, &session, lifetime)
}

/// Ends both kinds of session, so that the browser does not fall back to the other one.
pub(crate) async fn sign_out(gate: &Authenticator, visit: &UiRequest) -> Response<Body> {
    gate.leave(visit);
    let response = password::sign_out(visit).await;
    cookie::clear(response, visit, &cookie_name(visit))
}

/// Returns the page for a user without a valid session.
pub(crate) fn unauthenticated(visit: &UiRequest, status: StatusCode) -> Response<Body> {
    if visit.has_users() {
        return password::form(visit, status, None);
    }
    let body = html! {
        p { "Run " code { "swarmr ui" } " on a manager to get a sign-in link." }
        p.next { "To sign in with a password, first run " code { "swarmr user create" } "." }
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

/// Rejects a form that failed the CSRF check.
pub(crate) fn forged() -> Response<Body> {
    let body = html! {
        p { "This form has expired or did not come from this manager. Go back, reload the page and try again." }
    };
    Layout::for_strangers("Nothing was changed").answer(StatusCode::FORBIDDEN, body)
}
