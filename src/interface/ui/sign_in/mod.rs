//! Sign-in with a name and a password. `oidc` has that through a provider.

mod attempts;
pub(crate) mod cookie;
pub(crate) mod oidc;

use std::time::{Duration, Instant};

use hyper::header::RETRY_AFTER;
use hyper::{Method, Response, StatusCode};
use maud::html;
use swarmr_http_server::{Body, PAGE, SignInError, UiRequest};
use swarmr_spec::Nanos;

pub(crate) use self::attempts::Attempts;
use crate::auth::{Authenticator, new_secret, session_id};
use crate::layout::{Layout, home};
use crate::parts::path;
use crate::reply;

const SESSION_LIFETIME: Nanos = Nanos::from_secs(7 * 24 * 3600);

/// Renders the form, with the reason why the last attempt failed.
pub(crate) fn form(
    ui_request: &UiRequest,
    status: StatusCode,
    error: Option<&str>,
) -> Response<Body> {
    let name = error.and(ui_request.form.get("name")).unwrap_or_default();
    let body = html! {
        @if let Some(error) = error { p.refusal role="alert" { (error) } }
        @if ui_request.has_oidc() { (oidc::link(ui_request)) }
        @if ui_request.accepts_passwords() {
            form.fields method="post" action=(path(&["login"])) {
                input type="hidden" name="next" value=(destination(ui_request));
                div.field {
                    label for="name" { "Name" }
                    input #name name="name" value=(name) autocomplete="username" autocapitalize="none"
                        spellcheck="false" required autofocus[name.is_empty()];
                }
                div.field {
                    label for="password" { "Password" }
                    input #password type="password" name="password" autocomplete="current-password"
                        required autofocus[!name.is_empty()];
                }
                button.main { "Sign in" }
            }
        }
        p.next { "Or run " code { "swarmr ui" } " on a manager to get a sign-in link." }
    };
    Layout::anonymous("Sign in").answer(status, body)
}

/// Handles the submitted form.
pub(crate) async fn submit(
    authenticator: &Authenticator,
    ui_request: &UiRequest,
) -> Response<Body> {
    let refuse = |status, why: &str| form(ui_request, status, Some(why));
    if let Err(why) = ui_request.check_sign_in() {
        return refuse(StatusCode::FORBIDDEN, &format!("Cannot sign in: {why}."));
    }
    if ui_request.requires_oidc() {
        return refuse(
            StatusCode::FORBIDDEN,
            "This cluster requires single sign-on.",
        );
    }
    let field = |name: &str| ui_request.form.get(name).unwrap_or_default();
    let name = field("name").trim();
    let password = field("password");
    let attempt = match authenticator
        .attempts
        .begin(name, ui_request.came.from, Instant::now())
    {
        Ok(attempt) => attempt,
        Err(wait) => return too_many_attempts(ui_request, wait),
    };
    let secret = new_secret();
    let started = ui_request.start_session(name, password, session_id(&secret), SESSION_LIFETIME);
    match started.await {
        Ok(()) => authenticator.attempts.succeeded(attempt),
        Err(SignInError::Incorrect) => {
            return refuse(StatusCode::UNAUTHORIZED, "Wrong name or password.");
        }
        Err(SignInError::Unavailable(why)) => {
            authenticator.attempts.cancel(attempt);
            let why = format!("Cannot sign in at the moment: {why}");
            return refuse(StatusCode::SERVICE_UNAVAILABLE, &why);
        }
    }
    // The session of a link would take precedence.
    authenticator.end_link_session(ui_request);
    let response = reply::redirect(destination(ui_request));
    let name = ui_request.user_cookie_name();
    cookie::set(response, ui_request, &name, &secret, SESSION_LIFETIME)
}

/// Ends a named user's session, if the browser has one. If that fails, the browser keeps its cookie,
/// so that the user can try again.
pub(crate) async fn sign_out(ui_request: &UiRequest) -> Response<Body> {
    let name = ui_request.user_cookie_name();
    let Some(secret) = ui_request.cookie(&name) else {
        return home();
    };
    let Err(error) = ui_request.end_session(session_id(secret)).await else {
        return cookie::clear(home(), ui_request, &name);
    };
    let body = html! {
        p.refusal role="alert" { "Cannot end the session: " (error) }
        p { "Try again later, or delete this site's cookies to sign out of this browser." }
    };
    Layout::anonymous("You are still signed in").answer(StatusCode::SERVICE_UNAVAILABLE, body)
}

fn too_many_attempts(ui_request: &UiRequest, wait: Duration) -> Response<Body> {
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    let why = format!("Too many failed attempts. Try again in {seconds} s.");
    let mut response = form(ui_request, StatusCode::TOO_MANY_REQUESTS, Some(&why));
    response.headers_mut().insert(RETRY_AFTER, seconds.into());
    response
}

/// Returns the page to show after signing in: the one that the user asked for.
fn destination(ui_request: &UiRequest) -> &str {
    let requested = if ui_request.method == Method::GET {
        Some(ui_request.target.as_str())
    } else {
        ui_request.form.get("next")
    };
    requested.filter(|target| is_view(target)).unwrap_or(PAGE)
}

/// Returns whether a redirect to `target` stays within the web UI, and leaves the sign-in page.
fn is_view(target: &str) -> bool {
    let rest = target.strip_prefix(PAGE);
    rest.is_some_and(|rest| rest.starts_with(['/', '?']) && !rest.starts_with("/login"))
        && target.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_in_redirects_only_to_ui_pages() {
        assert!(is_view("/page/services/web?span=day"));
        for target in [
            "//other.test/page/",
            "https://other.test/page/",
            "/pages",
            "/page/login",
            "/page/a\r\nb",
        ] {
            assert!(!is_view(target), "{target}");
        }
    }
}
