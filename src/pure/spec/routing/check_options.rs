//! Validates the options in `options`.

use std::collections::{BTreeMap, BTreeSet};

use super::check::{is_dns_name, problem};
use super::{
    AcmeChallenge, BackendProtocol, BackendTls, CertificateSource, ForwardAuth, HeaderChanges,
    Hsts, HttpRoute, RateLimit, RedirectTarget, RouteRedirect,
};
use crate::Nanos;
use crate::remote::is_host;
use crate::validate::{Problem, is_name_char, quoted};

/// Maximum number of headers in each of a route's lists.
pub(super) const MAX_HEADERS: usize = 32;
pub(super) const MAX_HEADER_NAME_LENGTH: usize = 128;
/// Enough for a long `Content-Security-Policy`.
pub(super) const MAX_HEADER_VALUE_LENGTH: usize = 4_096;
const MAX_URL_LENGTH: usize = 2_048;
const MAX_SERVICE_NAME_LENGTH: usize = 255;
pub(super) const MAX_RATE: u32 = 1_000_000;
pub(super) const MAX_PERIOD: Nanos = Nanos::from_secs(24 * 60 * 60);
const REDIRECT_STATUSES: [u16; 5] = [301, 302, 303, 307, 308];
/// The headers that frame a message or describe one connection, which only the proxy may write.
const RESERVED_HEADERS: [&str; 9] = [
    "connection",
    "content-encoding",
    "content-length",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Accepts a token (RFC 9110, section 5.6.2).
fn is_header_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(it);
    (1..=MAX_HEADER_NAME_LENGTH).contains(&name.len()) && name.chars().all(is_allowed)
}

fn is_header_value(value: &str) -> bool {
    value.len() <= MAX_HEADER_VALUE_LENGTH
        && value.trim() == value
        && value.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
}

/// Accepts `HOST[:PORT]`.
pub(super) fn is_authority(text: &str) -> bool {
    match text.rsplit_once(':') {
        Some((host, port)) => {
            let is_port = !port.starts_with('+') && port.parse::<u16>().is_ok_and(|it| it > 0);
            is_port && !host.contains(':') && is_host(host)
        }
        None => is_host(text),
    }
}

/// Accepts an empty or absolute path, which may also have the characters in `extra`. Browsers read
/// a leading `//` as the start of a host.
fn is_url_path(path: &str, extra: &str) -> bool {
    let is_allowed = |it: char| {
        it.is_ascii_alphanumeric() || "-._~!$&'()*+,;=:@/%".contains(it) || extra.contains(it)
    };
    (path.is_empty() || path.starts_with('/'))
        && !path.starts_with("//")
        && path.len() <= MAX_URL_LENGTH
        && path.chars().all(is_allowed)
}

pub(super) fn unknown_fields(
    parent: &str,
    other: &BTreeMap<String, serde_json::Value>,
) -> Vec<Problem> {
    let report = |name: &String| {
        let expected = "a setting that this version knows";
        let fix = "remove it, or upgrade swarmr on this manager";
        problem(&format!("{parent}.{name}"), quoted(name), expected, fix)
    };
    other.keys().map(report).collect()
}

/// Validates the names of the headers that one option changes.
fn header_name_problem(field: &str, names: &[&String]) -> Option<Problem> {
    if names.len() > MAX_HEADERS {
        let got = format!("{} headers", names.len());
        let expected = format!("at most {MAX_HEADERS} headers");
        return Some(problem(field, got, &expected, "remove some"));
    }
    let mut seen = BTreeSet::new();
    names.iter().find_map(|name| {
        let report = |expected, fix| Some(problem(field, quoted(name), expected, fix));
        let lower = name.to_ascii_lowercase();
        if !is_header_name(name) {
            report("the name of a header", "use a name such as X-Frame-Options")
        } else if RESERVED_HEADERS.contains(&lower.as_str()) {
            let expected = "a header that describes neither the connection nor the body's framing";
            report(expected, "leave this header to the proxy")
        } else if !seen.insert(lower) {
            report("each header at most once", "remove one of them")
        } else {
            None
        }
    })
}

impl HeaderChanges {
    fn problems(&self, field: &str) -> Vec<Problem> {
        let mut found = unknown_fields(field, &self.other);
        let names: Vec<&String> = self.set.keys().chain(&self.remove).collect();
        found.extend(header_name_problem(field, &names));
        // The value is not quoted, because it could be a token.
        if let Some((name, _)) = self.set.iter().find(|(_, it)| !is_header_value(it)) {
            let expected = format!(
                "a header value of at most {MAX_HEADER_VALUE_LENGTH} printable ASCII characters"
            );
            let fix = "remove line breaks and surrounding spaces";
            let got = format!("the value of {}", quoted(name));
            found.push(problem(field, got, &expected, fix));
        }
        found
    }

    /// Returns whether the `Host` header of a request stays valid.
    fn keeps_host(&self) -> bool {
        let is_host_header = |name: &String| name.eq_ignore_ascii_case("host");
        let mut set = self.set.iter();
        !self.remove.iter().any(is_host_header)
            && set.all(|(name, value)| !is_host_header(name) || is_authority(value))
    }
}

impl RouteRedirect {
    fn problems(&self, route: &HttpRoute) -> Vec<Problem> {
        let mut found = unknown_fields("RedirectTo", &self.other);
        let mut report = |expected, fix| {
            let got = quoted(&self.target);
            found.push(problem("RedirectTo.Target", got, expected, fix));
        };
        let target = self.parts();
        let is_valid = !self.target.is_empty()
            && target
                .scheme
                .is_none_or(|it| matches!(it, "http" | "https"))
            && target
                .authority
                .map_or(target.scheme.is_none(), is_authority)
            && is_url_path(target.path, if self.drop_path { "?#" } else { "" });
        if !is_valid {
            report(
                "[SCHEME://]HOST[:PORT][/PATH] or /PATH to redirect to, with a query only if the request's path \
                 is dropped",
                "use a target such as redirect-to=example.com",
            );
        } else if self.is_loop(target, route) {
            report(
                "a target that the route itself does not match",
                "redirect to another host or path, or make the route exact",
            );
        }
        if !REDIRECT_STATUSES.contains(&self.status()) {
            found.push(problem(
                "RedirectTo.Status",
                self.status().to_string(),
                "the status 301, 302, 303, 307 or 308",
                "use 308 for a permanent redirect, and 307 for a temporary one",
            ));
        }
        found
    }

    /// Returns whether a request for the route's own path is sent back to that path.
    fn is_loop(&self, target: RedirectTarget<'_>, route: &HttpRoute) -> bool {
        let is_same_host = (target.authority).is_none_or(|it| it.eq_ignore_ascii_case(&route.host));
        let is_same_path = match target.path {
            "" if self.drop_path => route.path() == "/",
            "" => true,
            path if route.exact => path == route.path(),
            path => path.trim_end_matches('/') == route.prefix(),
        };
        // A route without TLS gets no requests over HTTPS.
        let leaves = target.scheme == Some("https") && route.certificate_source().is_none();
        is_same_host && is_same_path && !leaves
    }
}

impl Hsts {
    fn problems(&self, route: &HttpRoute) -> Vec<Problem> {
        let mut found = unknown_fields("Hsts", &self.other);
        if route.certificate_source().is_none() {
            let got = "HSTS without TLS".to_owned();
            let expected = "TLS on a route with hsts, because browsers ignore it over HTTP";
            found.push(problem("Hsts", got, expected, "remove hsts or tls=off"));
        }
        if let Some(age) = self.max_age.filter(|age| age.0 < 0) {
            let expected = "a duration of 0 or more";
            let fix = "use a duration such as 8760h";
            found.push(problem("Hsts.MaxAge", age.to_string(), expected, fix));
        }
        found
    }
}

impl RateLimit {
    fn problems(&self) -> Vec<Problem> {
        let mut found = unknown_fields("RateLimit", &self.other);
        let fix = "use a limit such as rate-limit=10/s,rate-burst=50";
        let counts = [
            ("RateLimit.Requests", Some(self.requests)),
            ("RateLimit.Burst", self.burst),
        ];
        for (field, count) in counts {
            if let Some(count) = count.filter(|it| !(1..=MAX_RATE).contains(it)) {
                let expected = format!("a rate and a burst of 1 to {MAX_RATE} requests");
                found.push(problem(field, count.to_string(), &expected, fix));
            }
        }
        if !(Self::PERIOD..=MAX_PERIOD).contains(&self.period()) {
            let got = self.period().to_string();
            let expected = "a period from 1s to 24h";
            found.push(problem("RateLimit.Period", got, expected, fix));
        }
        found
    }
}

impl ForwardAuth {
    fn problems(&self) -> Vec<Problem> {
        let mut found = unknown_fields("ForwardAuth", &self.other);
        let is_name = (1..=MAX_SERVICE_NAME_LENGTH).contains(&self.service.len())
            && self.service.chars().all(is_name_char);
        if !is_name || self.port == 0 || !is_url_path(&self.path, "?") {
            found.push(problem(
                "ForwardAuth",
                quoted(&self.to_string()),
                "the name of a service, a port from 1 to 65535 and an optional path",
                "use a value such as forward-auth=auth:9091/verify",
            ));
        }
        let field = "ForwardAuth.Headers";
        found.extend(header_name_problem(field, &Vec::from_iter(&self.headers)));
        if let Some(host) = (self.headers.iter()).find(|it| it.eq_ignore_ascii_case("host")) {
            let expected = "a header other than Host";
            found.push(problem(field, quoted(host), expected, "remove it"));
        }
        found
    }
}

impl BackendTls {
    fn problems(&self, route: &HttpRoute) -> Vec<Problem> {
        let mut found = unknown_fields("BackendTls", &self.other);
        if self.ca.is_some() == self.insecure {
            found.push(problem(
                "BackendTls",
                if self.insecure { "both" } else { "neither" }.to_owned(),
                "either a CA that signed the tasks' certificates, or no verification",
                "set backend-tls to ca:SECRET or insecure",
            ));
        }
        let is_named = match &self.server_name {
            Some(name) => is_dns_name(name),
            None => self.ca.is_none() || route.backend_name().is_some(),
        };
        if !is_named {
            found.push(problem(
                "BackendTls.ServerName",
                quoted(self.server_name.as_ref().unwrap_or(&route.host)),
                "a DNS name that the tasks' certificates cover",
                "set backend-name to a name such as web.internal",
            ));
        }
        found
    }
}

impl HttpRoute {
    pub(super) fn option_problems(&self) -> Vec<Problem> {
        let mut found = self.request_headers.problems("RequestHeaders");
        found.extend(self.response_headers.problems("ResponseHeaders"));
        if !self.request_headers.keeps_host() {
            let got = "a change of Host".to_owned();
            let expected = "HOST[:PORT] as the Host header, which every request needs";
            let fix = "use a header such as Host:web.internal";
            found.push(problem("RequestHeaders", got, expected, fix));
        }
        if let Some(redirect) = &self.redirect_to {
            found.extend(redirect.problems(self));
            found.extend(self.forwarding_option().map(|name| {
                let expected = format!("no {name} on a route that redirects, and forwards nothing");
                let fix = "write it as HOST[/PATH],redirect-to=TARGET";
                problem("RedirectTo", name.to_owned(), &expected, fix)
            }));
        }
        found.extend(self.hsts.iter().flat_map(|it| it.problems(self)));
        found.extend(self.rate_limit.iter().flat_map(RateLimit::problems));
        found.extend(self.forward_auth.iter().flat_map(ForwardAuth::problems));
        found.extend(self.backend_tls.iter().flat_map(|it| it.problems(self)));
        let uses_acme = self.certificate_source() == Some(CertificateSource::Acme);
        if self.challenge == AcmeChallenge::Dns && !uses_acme {
            found.push(problem(
                "Challenge",
                "dns".to_owned(),
                "a challenge only for a certificate from ACME",
                "set tls=acme, or remove the challenge",
            ));
        }
        found
    }

    /// Names a setting that has no effect unless requests are forwarded.
    fn forwarding_option(&self) -> Option<&'static str> {
        let changes_requests = self.request_headers != HeaderChanges::default();
        let options = [
            ("port", self.port != 0),
            ("protocol", self.protocol != BackendProtocol::Http),
            ("weight", self.weight.is_some()),
            ("sticky", self.sticky),
            ("strip-prefix", self.strip_prefix),
            ("basic-auth", self.basic_auth.is_some()),
            ("timeout", self.timeout.is_some()),
            ("idle-timeout", self.idle_timeout.is_some()),
            ("max-body", self.max_body_bytes.is_some()),
            ("request-header", changes_requests),
            ("compress", self.compress),
            ("forward-auth", self.forward_auth.is_some()),
            ("backend-tls", self.backend_tls.is_some()),
        ];
        let found = options.into_iter().find(|(_, is_set)| *is_set);
        found.map(|(name, _)| name)
    }
}
