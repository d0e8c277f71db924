//! An HTTP health check, which passes with a status from 200 to 399.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;

use hyper::header::{ACCEPT, CONNECTION, HOST, HeaderValue, LOCATION, USER_AGENT};
use hyper::http::response::Parts;
use hyper::{Request, StatusCode, Uri};
use tokio_util::task::AbortOnDropHandle;

use crate::http1;
use crate::pipe::Pipe;
use crate::unverified_tls;

const REDIRECTS_MAX: usize = 10;
/// The resource that a check requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    pub address: SocketAddr,
    pub tls: bool,
    /// The path and the query.
    pub path: String,
}

/// Follows redirects only to the location's IP address, as the kubelet does. Any other passes the check.
pub async fn check<Connecting: Future<Output = Result<Pipe, String>>>(
    location: Location,
    headers: &BTreeMap<String, String>,
    connect: impl Fn(u16) -> Connecting,
) -> Result<(), String> {
    let status = follow(location, headers, None, connect).await?;
    if (200..400).contains(&status.as_u16()) {
        Ok(())
    } else {
        Err(format!("HTTP status {status}"))
    }
}

/// Like [`check`], but returns the status, and also follows redirects to the `host` among the `headers`.
pub async fn status<Connecting: Future<Output = Result<Pipe, String>>>(
    location: Location,
    headers: &BTreeMap<String, String>,
    connect: impl Fn(u16) -> Connecting,
) -> Result<StatusCode, String> {
    let host = headers.get("host").map(String::as_str);
    follow(location, headers, host, connect).await
}

/// Requests `location` over a connection that `connect` opens to the given port. `host` is its public
/// name. An empty `Accept` or `User-Agent` among the `headers` removes that header.
async fn follow<Connecting: Future<Output = Result<Pipe, String>>>(
    mut location: Location,
    headers: &BTreeMap<String, String>,
    host: Option<&str>,
    connect: impl Fn(u16) -> Connecting,
) -> Result<StatusCode, String> {
    if !location.path.starts_with('/') {
        location.path.insert(0, '/');
    }
    let mut public_redirect = None;
    for _ in 0..=REDIRECTS_MAX {
        let stream = connect(location.address.port()).await?;
        let response = get(stream, &location, headers).await;
        let response = response.map_err(|error| error.to_string())?;
        let target = response.headers.get(LOCATION);
        let target = target.filter(|_| response.status.is_redirection());
        let Some(target) = target.and_then(|target| target.to_str().ok()) else {
            return Ok(response.status);
        };
        if let Some(next) = location.redirected(target) {
            location = next;
        } else if let Some(path) = host.and_then(|host| location.path_on(host, target)) {
            location.path = path;
            public_redirect = Some(response.status);
        } else {
            return Ok(response.status);
        }
    }
    // A client may leave such a loop, because the proxy gives it HTTPS or another service.
    public_redirect.ok_or_else(|| format!("more than {REDIRECTS_MAX} redirects"))
}

impl Location {
    fn resolve(&self, target: &str) -> Option<Uri> {
        let target = target.split('#').next()?;
        let scheme = if self.tls { "https" } else { "http" };
        let origin = format!("{scheme}://{}", self.address);
        let path = self.path.split('?').next()?;
        let absolute = match target.as_bytes() {
            _ if target.split(['/', '?']).next()?.ends_with(':') => target.to_owned(),
            [b'/', b'/', ..] => format!("{scheme}:{target}"),
            [b'/', ..] => format!("{origin}{target}"),
            [] | [b'?', ..] => format!("{origin}{path}{target}"),
            _ => format!("{origin}{}/{target}", path.rsplit_once('/')?.0),
        };
        absolute.parse().ok()
    }

    /// Returns the path and the query of a redirect's target, if it is on `host`.
    fn path_on(&self, host: &str, target: &str) -> Option<String> {
        let url = self.resolve(target)?;
        let name = match url.port_u16() {
            Some(80 | 443) => url.host()?,
            _ => url.authority()?.as_str(),
        };
        let path = url.path_and_query()?.to_string();
        name.eq_ignore_ascii_case(host).then_some(path)
    }

    /// Resolves a redirect's target. Returns `None` if it is on another host.
    pub(super) fn redirected(&self, target: &str) -> Option<Self> {
        let url = self.resolve(target)?;
        let (tls, port) = match url.scheme_str()? {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return None,
        };
        let host = url.host()?.trim_matches(['[', ']']).parse().ok()?;
        let address = SocketAddr::new(host, url.port_u16().unwrap_or(port));
        let path = url.path_and_query()?.to_string();
        (host == self.address.ip()).then_some(Self { address, tls, path })
    }
}

async fn get(
    mut stream: Pipe,
    location: &Location,
    headers: &BTreeMap<String, String>,
) -> Result<Parts, Box<dyn Error + Send + Sync>> {
    let mut request = Request::get(&location.path);
    for (name, value) in headers {
        request = request.header(name, value);
    }
    let mut request = request.body(String::new())?;
    for (name, value) in [
        (HOST, location.address.to_string().as_str()),
        (USER_AGENT, super::USER_AGENT),
        (ACCEPT, "*/*"),
        (CONNECTION, "close"),
    ] {
        let value = HeaderValue::from_str(value)?;
        request.headers_mut().entry(name).or_insert(value);
    }
    for name in [ACCEPT, USER_AGENT] {
        if request
            .headers()
            .get(&name)
            .is_some_and(HeaderValue::is_empty)
        {
            request.headers_mut().remove(name);
        }
    }
    if location.tls {
        let host = location.address.ip().to_string();
        stream = Box::new(unverified_tls::connect(stream, &host).await?);
    }
    let spawn = |connection| AbortOnDropHandle::new(tokio::spawn(connection));
    let (response, _connection) = http1::send(stream, request, spawn).await?;
    Ok(response.into_parts().0)
}
