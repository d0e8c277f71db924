//! A route's further options, in the form that requests read.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};

use super::Route;
use super::affinity::token;
use crate::config;
use crate::rate_limit::Rate;

pub(crate) struct Options {
    pub(crate) redirect_to: Option<Redirect>,
    pub(crate) request_headers: HeaderChanges,
    pub(crate) response_headers: HeaderChanges,
    pub(crate) hsts: Option<HeaderValue>,
    pub(crate) compress: bool,
    pub(crate) rate: Option<Rate>,
    pub(crate) auth: Option<ForwardAuth>,
}

pub(crate) struct Redirect {
    pub(crate) status: StatusCode,
    pub(crate) target: config::Redirect,
}

pub(crate) struct ForwardAuth {
    /// Has the host and path of the protected route, and the authentication service as its target.
    pub(crate) route: Arc<Route>,
    pub(crate) uri: Uri,
    pub(crate) headers: Vec<HeaderName>,
}

pub(crate) struct HeaderChanges {
    /// The names of the headers to set or remove.
    names: Vec<HeaderName>,
    set: Vec<(HeaderName, HeaderValue)>,
}

impl Options {
    /// `None` if an option is invalid. `auth_route` leads to the authentication service, if there is one.
    pub(super) fn parse(route: &config::Route, auth_route: Option<Route>) -> Option<Self> {
        let options = &route.options;
        let mut parsed = Self {
            redirect_to: None,
            request_headers: HeaderChanges::parse(&options.request_headers)?,
            response_headers: HeaderChanges::parse(&options.response_headers)?,
            hsts: None,
            compress: options.compress,
            rate: None,
            auth: None,
        };
        if let Some(target) = options.redirect_to.clone() {
            let status = StatusCode::from_u16(target.status).ok();
            let status = status.filter(StatusCode::is_redirection)?;
            parsed.redirect_to = Some(Redirect { status, target });
        }
        if let Some(value) = &options.hsts {
            parsed.hsts = Some(value.parse().ok()?);
        }
        if let Some(limit) = options.rate_limit {
            let id = format!("{} {} {} {limit:?}", route.host, route.path, route.exact);
            parsed.rate = Some(Rate::new(token(&id), limit)?);
        }
        if let Some(auth) = &options.forward_auth {
            parsed.auth = Some(ForwardAuth {
                route: Arc::new(auth_route?),
                uri: Uri::from(auth.path.parse::<http::uri::PathAndQuery>().ok()?),
                headers: header_names(&auth.headers)?,
            });
        }
        Some(parsed)
    }
}

fn header_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Option<Vec<HeaderName>> {
    names.into_iter().map(|name| name.parse().ok()).collect()
}

impl HeaderChanges {
    fn parse(changes: &config::HeaderChanges) -> Option<Self> {
        let mut set = Vec::new();
        for (name, value) in &changes.set {
            set.push((name.parse().ok()?, value.parse().ok()?));
        }
        let names = header_names(changes.set.keys().chain(&changes.remove))?;
        Some(Self { names, set })
    }

    pub(crate) fn apply(&self, headers: &mut HeaderMap) {
        remove_all_spellings(headers, &self.names);
        for (name, value) in &self.set {
            headers.insert(name, value.clone());
        }
    }
}

/// CGI and its descendants give `X-User`, `X_User` and `X.User` the same name.
pub(crate) fn remove_all_spellings(headers: &mut HeaderMap, names: &[HeaderName]) {
    let is_same = |a: &str, b: &str| {
        let normal = |byte: u8| {
            if byte.is_ascii_alphanumeric() {
                byte
            } else {
                b'-'
            }
        };
        a.len() == b.len() && a.bytes().map(normal).eq(b.bytes().map(normal))
    };
    let is_listed =
        |found: &&HeaderName| names.iter().any(|it| is_same(it.as_str(), found.as_str()));
    let found: Vec<HeaderName> = headers.keys().filter(is_listed).cloned().collect();
    for name in found {
        headers.remove(name);
    }
}
