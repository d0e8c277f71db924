//! The subresource `proxy`, which relays an HTTP request to a port of a pod.

use std::time::Duration;

use futures::TryStreamExt as _;
use http_body_util::BodyStream;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, LOCATION, UPGRADE};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use swarmr_http_server::hop::end_to_end;
use swarmr_http_server::whole;
use swarmr_io::http1;
use swarmr_io::pipe::{Pipe, couple};
use swarmr_io::unverified_tls;
use swarmr_kube_model::Status;
use swarmr_kube_model::k8s;
use swarmr_spec::extension::PortRef;
use swarmr_spec::service::Protocol;
use tokio::time::timeout;

use super::engine::Ports;
use super::{PodRequest, StreamGuard};
use crate::Response;

/// Deadline for the pod to begin its response.
const DEADLINE: Duration = Duration::from_secs(300);
/// The WebSocket protocol in whose name a browser sends its token.
const TOKEN_PROTOCOL: &[u8] = b"bearer.authorization.k8s.io";

/// `rest` is the path and the query for the pod, as the client has encoded them.
pub(crate) async fn proxy(
    pod: PodRequest,
    scheme: &str,
    port: &str,
    rest: &str,
    mut request: Request<Incoming>,
) -> Result<Response, Status> {
    let is_tls = scheme == "https";
    let port = port_of(&pod, port, is_tls)?;
    pod.require_node()?;
    let guard = StreamGuard::of(&request);
    let original = request.uri().clone();
    let path = rest.split('?').next().unwrap_or_default();
    let prefix = original.path().strip_suffix(path).unwrap_or_default();
    let upgrades = request.headers().contains_key(UPGRADE);
    if path.is_empty() && !prefix.ends_with('/') && request.method() == Method::GET && !upgrades {
        // Relative links in the pod's page need the slash.
        return Ok(redirect(&format!("{prefix}/{rest}")));
    }
    let client = upgrades.then(|| hyper::upgrade::on(&mut request));
    let address = pod
        .task
        .attachments
        .first()
        .map(|it| it.address.to_string());
    let host = address.unwrap_or_else(|| "localhost".to_owned());
    let authority = format!("{host}:{port}");
    let (mut parts, body) = request.into_parts();
    parts.uri = target(rest)?;
    parts.headers = without_credentials(end_to_end(parts.headers, upgrades));
    set(&mut parts.headers, "host", &authority);
    set(&mut parts.headers, "x-forwarded-uri", original.path());
    parts.extensions.clear();

    let connected = Ports::new(&pod, false).connect(port).await;
    let mut stream: Pipe = Box::new(connected.map_err(|error| match error.code {
        403 => error,
        _ => unreachable(error.message),
    })?);
    if is_tls {
        let secured = timeout(DEADLINE, unverified_tls::connect(stream, &host)).await;
        stream = Box::new(secured.map_err(unreachable)?.map_err(unreachable)?);
    }
    let spawn = |connection| guard.clone().spawn(&pod.docker, connection);
    let sent = timeout(
        DEADLINE,
        http1::send(stream, Request::from_parts(parts, body), spawn),
    )
    .await;
    let (mut pod_response, ()) = sent.map_err(unreachable)?.map_err(unreachable)?;

    let has_switched = pod_response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if has_switched {
        let client = client.ok_or_else(|| unreachable("the pod switched protocols unasked"))?;
        let server = hyper::upgrade::on(&mut pod_response);
        guard.clone().spawn(&pod.docker, async move {
            if let Ok((client, server)) = tokio::try_join!(client, server) {
                drop(couple(TokioIo::new(client), TokioIo::new(server)).await);
            }
        });
    }
    let (parts, body) = pod_response.into_parts();
    let mut response = Response::new(if has_switched {
        whole(bytes::Bytes::new())
    } else {
        guard.body(BodyStream::new(body).map_err(Into::into))
    });
    *response.status_mut() = parts.status;
    *response.headers_mut() = end_to_end(parts.headers, has_switched);
    let location = response.headers().get(LOCATION);
    let location = location.and_then(|it| through_proxy(it.to_str().ok()?, &authority, prefix));
    if let Some(location) = location {
        set(response.headers_mut(), "location", &location);
    }
    Ok(response)
}

/// Resolves a number or a name. The default is the first port that the pod declares.
fn port_of(pod: &PodRequest, port: &str, is_tls: bool) -> Result<u16, Status> {
    let spec = pod.spec()?;
    if port.is_empty() {
        let template = spec.workload().map(|it| serde_json::from_str(&it.template));
        let template: serde_json::Value = template.and_then(Result::ok).unwrap_or_default();
        let containers = k8s::PodTemplateSpec::new(&template).spec().containers();
        let declared = containers.flat_map(|it| it.ports()).next();
        let declared = declared.and_then(|it| k8s::checked::<u16>(it.container_port()));
        let published = spec.ports().first().map(|it| it.target_port);
        return Ok(declared
            .or(published)
            .unwrap_or(if is_tls { 443 } else { 80 }));
    }
    let named = || spec.resolve_port(&PortRef::Name(port.to_owned()), Protocol::Tcp);
    let found = port.parse().ok().filter(|it| *it > 0).or_else(named);
    found.ok_or_else(|| Status::bad_request(format!("pod {} has no port {port:?}", pod.name)))
}

fn target(rest: &str) -> Result<Uri, Status> {
    let target = format!("/{}", rest.strip_prefix('/').unwrap_or(rest)).parse();
    target.map_err(|error| Status::bad_request(format!("invalid path for the pod: {error}")))
}

/// Removes the headers with which the client has authenticated to the API.
fn without_credentials(mut headers: HeaderMap) -> HeaderMap {
    let names = headers.iter().filter_map(|(name, value)| {
        let has_token = value
            .as_bytes()
            .windows(TOKEN_PROTOCOL.len())
            .any(|it| it == TOKEN_PROTOCOL);
        let is_credential = *name == AUTHORIZATION || name.as_str().starts_with("impersonate-");
        (is_credential || has_token).then(|| name.clone())
    });
    for name in Vec::from_iter(names) {
        headers.remove(name);
    }
    headers
}

/// Maps the target of a redirect within the pod to the path that leads there through the API.
fn through_proxy(location: &str, authority: &str, prefix: &str) -> Option<String> {
    let path = match location
        .split_once("://")
        .filter(|_| !location.starts_with('/'))
    {
        Some((_, rest)) => rest.strip_prefix(authority)?,
        None => location,
    };
    let prefix = prefix.trim_end_matches('/');
    let is_inside = path.starts_with('/') && !path.starts_with("//");
    if path.starts_with(prefix) {
        is_inside.then(|| path.to_owned())
    } else {
        is_inside.then(|| format!("{prefix}{path}"))
    }
}

fn redirect(location: &str) -> Response {
    let mut response = Response::new(whole(bytes::Bytes::new()));
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    set(response.headers_mut(), "location", location);
    response
}

fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

fn unreachable(why: impl std::fmt::Display) -> Status {
    let message = format!("error trying to reach service: {why}");
    Status::new(503, "ServiceUnavailable", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pod_gets_no_credentials() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", "Bearer a"),
            ("impersonate-user", "b"),
            (
                "sec-websocket-protocol",
                "base64url.bearer.authorization.k8s.io.YQ, chat",
            ),
            ("accept", "*/*"),
        ] {
            set(&mut headers, name, value);
        }
        let kept = without_credentials(headers);
        assert_eq!(
            Vec::from_iter(kept.keys().map(|it| it.as_str())),
            ["accept"]
        );
    }

    #[test]
    fn redirects_within_the_pod_stay_behind_the_proxy() {
        for (location, expected) in [
            ("/login?to=http://a", Some("/p/proxy/login?to=http://a")),
            ("http://10.0.0.5:80/a", Some("/p/proxy/a")),
            ("/p/proxy/a", Some("/p/proxy/a")),
            ("http://10.0.0.5:8080/a", None),
            ("//other.test/a", None),
            ("relative", None),
        ] {
            let mapped = through_proxy(location, "10.0.0.5:80", "/p/proxy");
            assert_eq!(mapped.as_deref(), expected, "{location}");
        }
    }

    #[test]
    fn the_target_is_always_a_path() {
        for (rest, expected) in [
            ("", "/"),
            ("?a=b", "/?a=b"),
            ("/a%2Fb/", "/a%2Fb/"),
            ("a", "/a"),
        ] {
            assert_eq!(target(rest).unwrap().to_string(), expected);
        }
    }
}
