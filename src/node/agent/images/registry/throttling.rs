//! The `Retry-After` header of a registry that throttles pulls or is down for maintenance.
//!
//! The engine does not pass response headers on, so the agent repeats the manifest request once.
//! That request carries no credentials, which is why it may fall back to plain HTTP.

use std::time::Duration;

use hyper::StatusCode;
use swarmr_io::http::Target;
use swarmr_runtime::RuntimeError;
use swarmr_spec::{Nanos, image, retry_after};
use tokio::time::timeout;

/// Timeout of the manifest request, applied separately to HTTPS and HTTP. It delays the report that
/// the task was rejected.
const DEADLINE: Duration = Duration::from_secs(2);
/// Lower-case substrings of engine errors that indicate HTTP status 429 or 503.
const THROTTLED: [&str; 5] = [
    "toomanyrequests",
    "too many requests",
    "http 429",
    "service unavailable",
    "unavailable: ",
];

/// Adds the registry's `Retry-After` delay to the error of a throttled pull.
pub(super) async fn with_retry_after(reference: &str, mut error: RuntimeError) -> RuntimeError {
    if let RuntimeError::Refused(message) | RuntimeError::NoSuchImage(message) = &mut error
        && is_throttled(message)
        && retry_after::find(message).is_none()
        && let Some(delay) = requested_delay(reference).await
    {
        // Put the delay first, because long errors are truncated.
        *message = format!("{}, {message}", retry_after::note(delay));
    }
    error
}

fn is_throttled(message: &str) -> bool {
    let lower = message.to_lowercase();
    THROTTLED.iter().any(|words| lower.contains(words))
}

async fn requested_delay(reference: &str) -> Option<Nanos> {
    let location = manifest_location(reference);
    for scheme in ["https", "http"] {
        let target: Target = format!("{scheme}://{location}").parse().ok()?;
        let Ok(Ok(response)) = timeout(DEADLINE, target.head()).await else {
            continue;
        };
        let throttles = matches!(
            response.status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
        );
        return swarmr_io::retry_after::delay(&response.headers).filter(|_| throttles);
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
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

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

    #[tokio::test]
    async fn a_throttled_pull_gets_the_registrys_delay_and_other_errors_do_not() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let reference = format!("{}/app:1", listener.local_addr().unwrap());
        let registry = tokio::spawn(async move {
            let response = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 90\r\n\r\n";
            while let Ok((mut client, _)) = listener.accept().await {
                if client.read(&mut [0; 4096]).await.is_ok() {
                    let _ = client.write_all(response.as_bytes()).await;
                }
            }
        });
        for (message, expected) in [
            (
                "toomanyrequests: wait",
                "retry-after: 1m30s, toomanyrequests: wait",
            ),
            (
                "toomanyrequests: retry-after: 2s",
                "toomanyrequests: retry-after: 2s",
            ),
            ("manifest unknown", "manifest unknown"),
        ] {
            let error = RuntimeError::Refused(message.to_owned());
            assert_eq!(
                with_retry_after(&reference, error).await.to_string(),
                expected
            );
        }
        registry.abort();
    }
}
