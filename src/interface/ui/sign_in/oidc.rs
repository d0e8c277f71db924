//! Sign-in through the OpenID Connect provider, for the browser itself or for `swarmr login`.
//!
//! While the browser is at the provider, a cookie holds the attempt's secret and the query with which
//! it began. That query has either `next`, or the CLI's `port`, `reply` and public `key`.

use hyper::header::{HeaderValue, REFRESH};
use hyper::{Response, StatusCode};
use maud::{Html, html};
use swarmr_api_types::format::namespace::grants;
use swarmr_api_types::oidc::START_PATH;
use swarmr_api_types::uri::{decode, encode};
use swarmr_control::oidc::{Callback, OidcError, SESSION_LIFETIME};
use swarmr_http_server::{Body, PAGE, Query, UiRequest};
use swarmr_spec::Nanos;

use super::{cookie, destination, is_view};
use crate::auth::{Authenticator, new_secret, session_id};
use crate::layout::Layout;
use crate::reply;

/// Maximum number of sign-ins that wait for the provider at once. Strangers can begin them.
pub(crate) const WAITING_MAX: usize = 32;
const COOKIE: &str = "swarmr-oidc";
const ATTEMPT_LIFETIME: Nanos = Nanos::from_secs(600);
/// A longer query might not fit into the cookie once it is encoded.
const QUERY_BYTES_MAX: usize = 1200;

/// The `swarmr login` that waits for the browser.
struct Cli {
    port: u16,
    /// Proves to the CLI that an answer is to its own link.
    reply: String,
    public_key: Vec<u8>,
}

impl Cli {
    fn parse(query: &Query) -> Option<Self> {
        Some(Self {
            port: query.get("port")?.parse().ok()?,
            reply: query.get("reply")?.to_owned(),
            public_key: hex::decode(query.get("key")?).ok()?,
        })
    }
}

/// A link, because the content security policy keeps a form from leading to another site.
pub(super) fn link(ui_request: &UiRequest) -> Html {
    let next = encode(destination(ui_request));
    html! { p { a.button.main href={ (START_PATH) "?next=" (next) } { "Sign in with single sign-on" } } }
}

/// Sends the browser to the provider.
pub(crate) async fn start(authenticator: &Authenticator, ui_request: &UiRequest) -> Response<Body> {
    if let Err(why) = ui_request.check_sign_in() {
        return refusal(StatusCode::FORBIDDEN, &why.to_string());
    }
    let Ok(_permit) = authenticator.waiting.try_acquire() else {
        return busy();
    };
    let secret = new_secret();
    let attempt = ui_request.oidc_attempt(&secret);
    let asks_consent = ui_request.query.get("consent").is_some();
    let url = match ui_request.begin_oidc(&attempt, asks_consent).await {
        Ok(url) => url,
        Err(error) => return failure(ui_request, &error),
    };
    let query = ui_request.target.split_once('?').map(|(_, query)| query);
    let query = query.filter(|it| it.len() <= QUERY_BYTES_MAX);
    let value = format!("{secret}.{}", encode(query.unwrap_or_default()));
    let response = reply::redirect(&url);
    cookie::set_for_return(response, ui_request, COOKIE, &value, ATTEMPT_LIFETIME)
}

/// Handles the browser's return from the provider.
pub(crate) async fn finish(
    authenticator: &Authenticator,
    ui_request: &UiRequest,
) -> Response<Body> {
    let state = ui_request.query.get("state").unwrap_or_default();
    let begun = ui_request.cookie(COOKIE).and_then(|it| it.split_once('.'));
    let begun = begun.map(|(secret, query)| (ui_request.oidc_attempt(secret), query));
    let Some((attempt, query)) = begun.filter(|(attempt, _)| attempt.has_state(state)) else {
        let why = "this sign-in has expired, or was begun in another browser or tab";
        return refusal(StatusCode::FORBIDDEN, why);
    };
    let response = if let Some(code) = ui_request.query.get("code") {
        let callback = Callback {
            attempt,
            code: code.to_owned(),
            from: ui_request.came.from,
        };
        redeem(authenticator, ui_request, &callback, &decode(query, false)).await
    } else {
        let words = ["error", "error_description"].map(|name| ui_request.query.get(name));
        let words = Vec::from_iter(words.into_iter().flatten()).join(": ");
        refusal(
            StatusCode::FORBIDDEN,
            &format!("the provider answered {words:?}"),
        )
    };
    cookie::clear(response, ui_request, COOKIE)
}

async fn redeem(
    authenticator: &Authenticator,
    ui_request: &UiRequest,
    callback: &Callback,
    first_query: &str,
) -> Response<Body> {
    let Ok(_permit) = authenticator.waiting.try_acquire() else {
        return busy();
    };
    let query = Query::parse(Some(first_query));
    let outcome = if let Some(cli) = Cli::parse(&query) {
        for_cli(ui_request, callback, &cli).await
    } else {
        let next = query.get("next").filter(|it| is_view(it)).unwrap_or(PAGE);
        for_browser(authenticator, ui_request, callback, next).await
    };
    match outcome {
        Ok(response) => response,
        // Some providers issue a refresh token only after a prompt for consent, and others may
        // forbid that prompt.
        Err(OidcError::NoRefreshToken) if query.get("consent").is_none() => {
            let again = format!("{START_PATH}?{first_query}&consent=1");
            reply::redirect(&again)
        }
        Err(error) => failure(ui_request, &error),
    }
}

async fn for_browser(
    authenticator: &Authenticator,
    ui_request: &UiRequest,
    callback: &Callback,
    next: &str,
) -> Result<Response<Body>, OidcError> {
    let secret = new_secret();
    ui_request
        .sign_in_browser(callback, session_id(&secret))
        .await?;
    // The session of a link would take precedence.
    authenticator.end_link_session(ui_request);
    // A redirect would still count as the provider's request, and so lack the session's cookie.
    let body = html! { p { a href=(next) { "Continue" } } };
    let mut response = Layout::anonymous("You are signed in").answer(StatusCode::OK, body);
    if let Ok(refresh) = HeaderValue::from_str(&format!("0; url={next}")) {
        response.headers_mut().insert(REFRESH, refresh);
    }
    let name = ui_request.user_cookie_name();
    Ok(cookie::set(
        response,
        ui_request,
        &name,
        &secret,
        SESSION_LIFETIME,
    ))
}

/// The certificate reaches only the browser's own computer, and only after a click. A link from a
/// stranger therefore gives the stranger nothing.
async fn for_cli(
    ui_request: &UiRequest,
    callback: &Callback,
    cli: &Cli,
) -> Result<Response<Body>, OidcError> {
    let login = ui_request.sign_in_cli(callback, &cli.public_key).await?;
    let json = serde_json::json!(login).to_string();
    let Cli { port, reply, .. } = cli;
    let target = format!(
        "http://127.0.0.1:{port}/{}?{}",
        encode(reply),
        encode(&json)
    );
    let body = html! {
        p {
            "If you have just run " code { "swarmr login" } " on this computer, continue to sign it in as "
            strong { (login.name) } " ("
            @if login.namespaces.is_cluster_wide() { (login.role) } @else { (grants(&login.namespaces)) }
            ")."
        }
        p { a.button.main href=(target) { "Continue" } }
    };
    Ok(Layout::anonymous("Sign in on the command line").answer(StatusCode::OK, body))
}

/// Like a wrong password, a failure stays out of the replicated audit log.
fn failure(ui_request: &UiRequest, error: &OidcError) -> Response<Body> {
    let why = error.to_string();
    tracing::warn!(target: "swarmr::audit", from = %ui_request.came.from, ?why, "sign-in failed");
    let status = match error {
        OidcError::Unavailable(_) | OidcError::Write(_) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::FORBIDDEN,
    };
    refusal(status, &why)
}

fn busy() -> Response<Body> {
    let why = "too many sign-ins are waiting for the provider";
    refusal(StatusCode::SERVICE_UNAVAILABLE, why)
}

fn refusal(status: StatusCode, why: &str) -> Response<Body> {
    let body = html! {
        p.refusal role="alert" { "Cannot sign in: " (why) "." }
        p { a href=(PAGE) { "Try again" } }
        p.next { "Or run " code { "swarmr ui" } " on a manager to get a sign-in link." }
    };
    Layout::anonymous("You are not signed in").answer(status, body)
}
