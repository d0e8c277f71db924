//! Redirects to HTTPS, and to another host or path.

use bytes::Bytes;
use http::header::LOCATION;
use http::{Response, StatusCode, Uri};

use crate::host::Host;
use crate::path::{Path, Prefix};
use crate::refusal::{Refusal, text};
use crate::table::Redirect;

/// The parts of the URL that a client has requested.
pub(super) struct Requested<'a> {
    pub(super) https: bool,
    pub(super) host: &'a Host<'a>,
    pub(super) uri: &'a Uri,
    pub(super) path: &'a Path<'a>,
}

impl Requested<'_> {
    pub(super) fn scheme(&self) -> &'static str {
        if self.https { "https" } else { "http" }
    }
}

pub(super) fn to_https(requested: &Requested<'_>, port: u16) -> Result<Response<Bytes>, Refusal> {
    let authority = requested.host.with_port(Some(port).filter(|&it| it != 443));
    let location = format!("https://{authority}{}", requested.uri.path());
    let location = with_query(location, requested.uri);
    let body = "This route is served over HTTPS.\n";
    respond(StatusCode::PERMANENT_REDIRECT, location, body)
}

/// The location always has a host, so that no path of a request can be taken for one.
pub(super) fn to_target(
    requested: &Requested<'_>,
    redirect: &Redirect,
    prefix: &Prefix,
) -> Result<Response<Bytes>, Refusal> {
    let target = &redirect.target;
    let scheme = target.scheme.as_deref().unwrap_or(requested.scheme());
    let own_port = requested.host.port.filter(|_| target.scheme.is_none());
    let authority = match (&target.authority, own_port) {
        (Some(host), Some(port)) if !host.contains(':') => format!("{host}:{port}"),
        (Some(authority), _) => authority.clone(),
        (None, port) => requested.host.with_port(port),
    };
    let rest = requested.path.after(prefix);
    let path = match target.path.as_str() {
        "" if target.drop_path => "/".to_owned(),
        "" => requested.uri.path().to_owned(),
        path if target.drop_path || prefix.is_exact() || rest.is_empty() => path.to_owned(),
        path => format!("{}{rest}", path.trim_end_matches('/')),
    };
    let mut location = format!("{scheme}://{authority}{path}");
    if !target.drop_path {
        location = with_query(location, requested.uri);
    }
    respond(redirect.status, location, "This route has moved.\n")
}

/// Appends the query of `uri`, if it has one.
pub(super) fn with_query(mut start: String, uri: &Uri) -> String {
    if let Some(query) = uri.query() {
        start.push('?');
        start.push_str(query);
    }
    start
}

fn respond(
    status: StatusCode,
    location: String,
    body: &'static str,
) -> Result<Response<Bytes>, Refusal> {
    let mut response = text(status, Bytes::from_static(body.as_bytes()));
    let location = location.try_into().map_err(|_| Refusal::BAD_PATH)?;
    response.headers_mut().insert(LOCATION, location);
    Ok(response)
}
