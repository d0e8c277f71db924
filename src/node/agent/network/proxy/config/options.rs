//! Converts the options of a route to the proxy's.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_proxy::config::{
    BackendTls, ForwardAuth, HeaderChanges, Options, RateLimit, Redirect, Route, Target,
};
use swarmr_spec::Nanos;
use swarmr_spec::routing::{self, HttpRoute, RouteRedirect};
use swarmr_spec::secret::SecretPayload;
use swarmr_state::assignment::Assignment;

pub(super) struct Secrets<'a> {
    values: BTreeMap<&'a str, &'a SecretPayload>,
    /// The hosts that have a certificate.
    certified: BTreeSet<&'a str>,
}

impl<'a> Secrets<'a> {
    pub(super) fn new(assignment: &'a Assignment) -> Self {
        let routing = &assignment.routing;
        Self {
            values: BTreeMap::from_iter(routing.passwords.iter().map(|(name, it)| (&**name, it))),
            certified: routing.certificates.iter().map(|it| &*it.host).collect(),
        }
    }

    /// A missing secret is empty, which admits no user and no certificate.
    fn text(&self, name: &str) -> String {
        self.values.get(name).map(|it| text(it)).unwrap_or_default()
    }
}

pub(super) fn text(payload: &SecretPayload) -> String {
    String::from_utf8_lossy(payload.expose()).into_owned()
}

/// Returns the route without its targets. `auth` is its authentication service, if that was found.
pub(super) fn options(route: &HttpRoute, auth: Option<Target>, secrets: &Secrets<'_>) -> Route {
    let host = route.host();
    // By default, clients are not sent to HTTPS before it works, unless they would send a password.
    let may_redirect = route.redirect == Some(true)
        || route.redirects_for_password()
        || secrets.certified.contains(&*host);
    let mut allow = route.allow.clone();
    allow.sort();
    Route {
        path: route.path().to_owned(),
        exact: route.exact,
        targets: Vec::new(),
        sticky: route.sticky,
        strip_prefix: route.strip_prefix,
        passwords: route.basic_auth.as_deref().map(|name| secrets.text(name)),
        allow,
        timeout: route.timeout().map(Nanos::to_std),
        idle_timeout: route.idle_timeout().map(Nanos::to_std),
        max_body_bytes: route.max_body_bytes,
        tls: route.certificate_source().is_some(),
        redirect: route.redirects() && may_redirect,
        host,
        maintenance: false,
        options: Options {
            redirect_to: route.redirect_to.as_ref().map(redirect),
            request_headers: header_changes(&route.request_headers),
            response_headers: header_changes(&route.response_headers),
            hsts: route.hsts.as_ref().map(|it| it.header_value()),
            compress: route.compress,
            rate_limit: route.rate_limit.as_ref().map(|it| RateLimit {
                requests: it.requests,
                period: it.period().to_std(),
                burst: it.burst(),
            }),
            forward_auth: route.forward_auth.as_ref().map(|it| ForwardAuth {
                // A target without backends refuses every request.
                target: auth.unwrap_or_default(),
                path: it.path().to_owned(),
                headers: it.headers.clone(),
            }),
        },
    }
}

pub(super) fn backend_tls(route: &HttpRoute, secrets: &Secrets<'_>) -> Option<BackendTls> {
    let insecure = route.backend_tls.as_ref()?.insecure;
    let roots = route.backend_ca().map(|name| secrets.text(name));
    Some(BackendTls {
        insecure: insecure && roots.is_none(),
        roots: roots.unwrap_or_default(),
        server_name: route.backend_name(),
    })
}

fn redirect(redirect: &RouteRedirect) -> Redirect {
    let parts = redirect.parts();
    Redirect {
        status: redirect.status(),
        scheme: parts.scheme.map(str::to_owned),
        authority: parts.authority.map(str::to_owned),
        path: parts.path.to_owned(),
        drop_path: redirect.drop_path,
    }
}

fn header_changes(changes: &routing::HeaderChanges) -> HeaderChanges {
    HeaderChanges {
        set: changes.set.clone(),
        remove: changes.remove.clone(),
    }
}
