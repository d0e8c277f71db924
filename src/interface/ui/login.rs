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
pub(crate) fn confirm(authenticator: &Authenticator, ui_request: &UiRequest) -> Response<Body> {
    let Some(code) = ui_request.query.get("code") else {
        return unauthenticated(ui_request, StatusCode::OK);
    };
    let Some(invitation) = authenticator.peek(code, ui_request.now()) else {
        return invalid_link();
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
    Layout::anonymous("Sign in").answer(StatusCode::OK, body)
}

/// Starts a session, by consuming a link or with a password.
pub(crate) async fn sign_in(
    authenticator: &Authenticator,
    ui_request: &UiRequest,
) -> Response<Body> {
    let Some(code) = ui_request.form.get("code") else {
        return password::submit(authenticator, ui_request).await;
    };
    if is_of_another_page(&ui_request.method, &ui_request.headers) {
        return unauthenticated(ui_request, StatusCode::FORBIDDEN);
    }
    let Some((session, invitation)) = authenticator.redeem_link(code, ui_request.now()) else {
        return invalid_link();
    };
    let name = cookie_name(ui_request);
    let lifetime = invitation.lifetime;
    cookie::set(home(), ui_request, &name, &session, lifetime)
}

/// Ends both kinds of session, so that the browser does not fall back to the other one.
pub(crate) async fn sign_out(
    authenticator: &Authenticator,
    ui_request: &UiRequest,
) -> Response<Body> {
    authenticator.end_link_session(ui_request);
    let response = password::sign_out(ui_request).await;
    cookie::clear(response, ui_request, &cookie_name(ui_request))
}

/// Returns the page for a user without a valid session.
pub(crate) fn unauthenticated(ui_request: &UiRequest, status: StatusCode) -> Response<Body> {
    if ui_request.accepts_passwords() || ui_request.has_oidc() {
        return password::form(ui_request, status, None);
    }
    let body = html! {
        p { "Run " code { "swarmr ui" } " on a manager to get a sign-in link." }
        p.next { "To sign in with a password, first run " code { "swarmr user create" } "." }
    };
    Layout::anonymous("You are not signed in").answer(status, body)
}

fn invalid_link() -> Response<Body> {
    let lifetime = age::in_words(LINK_LIFETIME);
    let body = html! {
        p { "It has already been used or is older than " (lifetime) ". Run " code { "swarmr ui" } " to get a new one." }
    };
    Layout::anonymous("Invalid sign-in link").answer(StatusCode::FORBIDDEN, body)
}

/// Rejects a form that failed the CSRF check.
pub(crate) fn csrf_failure() -> Response<Body> {
    let body = html! {
        p { "This form has expired or did not come from this manager. Go back, reload the page and try again." }
    };
    Layout::anonymous("Nothing was changed").answer(StatusCode::FORBIDDEN, body)
}
