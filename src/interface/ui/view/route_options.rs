//! Describes in words what a route does besides forwarding, such as redirects and rate limits.

use maud::{Html, html};
use swarmr_spec::routing::{
    BackendTls, ForwardAuth, HeaderChanges, HttpRoute, RateLimit, RouteRedirect,
};
use swarmr_state::State;

use crate::parts::{Tone, facts, links, service_link, state};

/// Returns `None` if the route has no such option.
pub(super) fn describe(cluster: &State, route: &HttpRoute) -> Option<Html> {
    let options = [
        ("Redirect", route.redirect_to.as_ref().map(redirect)),
        ("Rate limit", route.rate_limit.as_ref().map(rate_limit)),
        (
            "Authentication",
            route
                .forward_auth
                .as_ref()
                .map(|it| forward_auth(cluster, it)),
        ),
        ("Request headers", headers(&route.request_headers)),
        ("Response headers", headers(&route.response_headers)),
        (
            "HSTS",
            route
                .hsts
                .as_ref()
                .map(|it| html! { code { (it.header_value()) } }),
        ),
        (
            "Compression",
            route
                .compress
                .then(|| html! { "for clients that accept it" }),
        ),
        (
            "TLS to backends",
            route.backend_tls.as_ref().map(|it| backend_tls(route, it)),
        ),
        (
            "Certificate challenge",
            route.uses_dns_challenge().then(|| html! { "DNS-01" }),
        ),
    ];
    let options = options.into_iter();
    let options = Vec::from_iter(options.filter_map(|(name, value)| Some((name, value?))));
    (!options.is_empty()).then(|| facts(&options))
}

fn redirect(redirect: &RouteRedirect) -> Html {
    html! {
        (redirect.status()) " to " code { (redirect.target) }
        @if redirect.drop_path { ", without" } @else { ", with" } " the path and query"
    }
}

fn rate_limit(limit: &RateLimit) -> Html {
    html! { (limit) " for each client address and node, in bursts of up to " (limit.burst()) }
}

fn forward_auth(cluster: &State, auth: &ForwardAuth) -> Html {
    html! {
        "asks "
        @if cluster.find_service(&auth.service).is_ok() { (service_link(&auth.service)) }
        @else { (auth.service) }
        " on port " (auth.port) " at " code { (auth.path()) }
        @if !auth.headers.is_empty() { ", and passes on " (auth.headers.join(", ")) }
    }
}

fn headers(changes: &HeaderChanges) -> Option<Html> {
    (!changes.set.is_empty() || !changes.remove.is_empty()).then(|| {
        html! {
            @for (name, value) in &changes.set { div { "sets " code { (name) ": " (value) } } }
            @for name in &changes.remove { div { "removes " code { (name) } } }
        }
    })
}

fn backend_tls(route: &HttpRoute, tls: &BackendTls) -> Html {
    html! {
        @match &tls.ca {
            Some(secret) => {
                "verified against " (links([secret.as_str()], "secrets"))
                @if let Some(name) = route.backend_name() { " for " (name) }
            }
            None => (state(Tone::Busy, "not verified")),
        }
    }
}
