//! What the engine does not say about a registry: the kind of an error, the delay that the registry asks
//! for, and whether a tag has moved.
//!
//! Registries get only HEAD requests from here, which Docker Hub does not count as pulls. Credentials go
//! only to Docker Hub and over TLS, so the other requests may fall back to plain HTTP.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, HeaderValue};
use hyper::http::response::Parts;
use hyper::{Request, StatusCode};
use serde_json::Value;
use swarmr_spec::{Digest, Nanos, image};
use tokio::time::timeout;

use crate::http::{Target, exchange};

pub const DOCKER_HUB: &str = "docker.io";
/// Deadline for each request.
const DEADLINE: Duration = Duration::from_secs(2);
const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json";

// Engines answer most failures of a registry with status 500, so only their text tells them apart.
const DENIED: [&str; 4] = ["unauthorized", "denied", "authentication", "no basic auth"];
const UNKNOWN_NAME: [&str; 4] = [
    "manifest unknown",
    "name unknown",
    "not known to registry",
    "not found",
];
const THROTTLED: [&str; 5] = [
    "toomanyrequests",
    "too many requests",
    "http 429",
    "service unavailable",
    "unavailable: ",
];
const SERVER_ERROR: [&str; 3] = ["status: 5", "http 5", "unexpected status from"];
const NO_ROUTE: [&str; 3] = ["lookup ", "network is unreachable", "proxyconnect"];
const INTERRUPTED: [&str; 7] = [
    "connection refused",
    "connection reset",
    "no route to host",
    "timeout",
    "deadline exceeded",
    "did not respond",
    ": eof",
];

/// The reason why a registry has not described an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The credentials are missing or wrong. Docker Hub also says so of a repository that does not exist.
    Denied,
    UnknownName,
    /// The registry has answered with 429 or 5xx.
    Busy,
    /// The connection was refused, broke or timed out.
    Interrupted,
    /// For example, this machine has no way to the registry, or does not trust its certificate.
    Other,
}

impl Failure {
    /// Classifies an engine's error message.
    pub fn of(message: &str) -> Self {
        let has = |phrases: &[&str]| has_phrase(message, phrases);
        if has(&NO_ROUTE) {
            Self::Other
        } else if has(&THROTTLED) {
            Self::Busy
        } else if has(&DENIED) {
            Self::Denied
        } else if has(&UNKNOWN_NAME) {
            Self::UnknownName
        } else if has(&SERVER_ERROR) {
            Self::Busy
        } else if has(&INTERRUPTED) {
            Self::Interrupted
        } else {
            Self::Other
        }
    }
}

fn has_phrase(message: &str, phrases: &[&str]) -> bool {
    let lower = message.to_lowercase();
    phrases.iter().any(|phrase| lower.contains(phrase))
}

/// Returns whether an engine's error stands for HTTP status 429 or 503.
pub fn is_throttled(message: &str) -> bool {
    has_phrase(message, &THROTTLED)
}

/// Returns the `Retry-After` delay of a registry that throttles the requests for an image.
pub async fn requested_delay(reference: &str) -> Option<Nanos> {
    let response = match image::registry(reference) {
        DOCKER_HUB => head_on_hub(reference, None).await?,
        _ => head(&manifest_location(reference)).await?,
    };
    let throttles = matches!(
        response.status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
    );
    crate::retry_after::delay(&response.headers).filter(|_| throttles)
}

/// Returns whether this machine reaches the registry of `reference`.
pub async fn responds(reference: &str) -> bool {
    let location = manifest_location(reference);
    let host = location.split('/').next().unwrap_or_default();
    let response = head(&format!("{host}/v2/")).await;
    response.is_some_and(|it| matches!(it.status, StatusCode::OK | StatusCode::UNAUTHORIZED))
}

/// Returns the present digest of an image on Docker Hub. `basic_auth` is `USER:PASSWORD` in base64.
pub async fn digest_on_hub(reference: &str, basic_auth: Option<&str>) -> Option<Digest> {
    if image::registry(reference) != DOCKER_HUB {
        return None;
    }
    let response = head_on_hub(reference, basic_auth).await?;
    let digest = response.headers.get("docker-content-digest");
    let digest = digest.filter(|_| response.status.is_success())?;
    digest.to_str().ok()?.parse().ok()
}

/// Docker Hub wants a token even for anonymous requests.
async fn head_on_hub(reference: &str, basic_auth: Option<&str>) -> Option<Parts> {
    let location = manifest_location(reference);
    let (_, path) = location.split_once("/v2/")?;
    let (repository, _) = path.rsplit_once("/manifests/")?;
    let mut request = Request::get(format!(
        "https://auth.docker.io/token?service=registry.docker.io&scope=repository:{repository}:pull"
    ));
    if let Some(basic_auth) = basic_auth {
        request = request.header(AUTHORIZATION, authorization("Basic", basic_auth)?);
    }
    let request = request.body(Bytes::new()).ok()?;
    let response = exchange(request, None, DEADLINE).await.ok()?;
    let granted: Value = serde_json::from_slice(response.body()).ok()?;
    let bearer = authorization("Bearer", granted.get("token")?.as_str()?)?;
    let request = Request::head(format!("https://{location}"))
        .header(AUTHORIZATION, bearer)
        .header(ACCEPT, MANIFEST_TYPES)
        .body(Bytes::new())
        .ok()?;
    let response = exchange(request, None, DEADLINE).await.ok()?;
    Some(response.into_parts().0)
}

fn authorization(scheme: &str, credentials: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::try_from(format!("{scheme} {credentials}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// `location` is a URL without its scheme.
async fn head(location: &str) -> Option<Parts> {
    for scheme in ["https", "http"] {
        let target: Target = format!("{scheme}://{location}").parse().ok()?;
        if let Ok(Ok(response)) = timeout(DEADLINE, target.head()).await {
            return Some(response);
        }
    }
    None
}

/// The URL of an image's manifest, without the scheme.
fn manifest_location(reference: &str) -> String {
    let registry = image::registry(reference);
    let name = image::familiar(reference);
    let name = name.strip_prefix(&format!("{registry}/")).unwrap_or(&name);
    let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
    let version = reference.split_once('@').map_or(tag, |(_, digest)| digest);
    let (host, namespace) = match registry {
        "docker.io" if repository.contains('/') => ("registry-1.docker.io", ""),
        "docker.io" => ("registry-1.docker.io", "library/"),
        host => (host, ""),
    };
    format!("{host}/v2/{namespace}{repository}/manifests/{version}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifest_is_located_as_the_engine_does() {
        for (reference, expected) in [
            (
                "app",
                "registry-1.docker.io/v2/library/app/manifests/latest",
            ),
            ("team/app:2", "registry-1.docker.io/v2/team/app/manifests/2"),
            (
                "r.example:5000/a/b",
                "r.example:5000/v2/a/b/manifests/latest",
            ),
            (
                "r.example/a:1@sha256:ab",
                "r.example/v2/a/manifests/sha256:ab",
            ),
        ] {
            assert_eq!(manifest_location(reference), expected);
        }
    }

    #[test]
    fn the_errors_of_engines_are_told_apart() {
        for (message, expected) in [
            ("toomanyrequests: slow down", Failure::Busy),
            (
                "received unexpected HTTP status: 502 Bad Gateway",
                Failure::Busy,
            ),
            (
                "denied: Your authorization token has expired",
                Failure::Denied,
            ),
            ("manifest unknown: manifest unknown", Failure::UnknownName),
            (
                "dial tcp 127.0.0.1:5000: connect: connection refused",
                Failure::Interrupted,
            ),
            (
                "registry a.b did not respond within 45 s",
                Failure::Interrupted,
            ),
            (
                "dial tcp: lookup a.b on [::1]:53: read: connection refused",
                Failure::Other,
            ),
            (
                "x509: certificate signed by unknown authority",
                Failure::Other,
            ),
        ] {
            assert_eq!(Failure::of(message), expected, "{message}");
        }
    }
}
