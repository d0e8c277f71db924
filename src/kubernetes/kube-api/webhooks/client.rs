//! One HTTPS request to the server of a webhook.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{ACCEPT, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Request, Uri};
use serde_json::Value;
use swarmr_io::pipe::Pipe;
use swarmr_io::{http1, tls_bundle};
use swarmr_kube_model::webhook::{Endpoint, Location};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::api::Api;
use crate::pods::connect_to_pod;
use crate::service_pods;

/// A response may be this much larger than twice its request.
const RESPONSE_MARGIN_BYTES: usize = 4 << 20;
/// The part of an error page that a message quotes.
const QUOTED_CHARACTERS: usize = 200;
/// How many pods are tried if connections are refused.
const CONNECTION_ATTEMPTS: usize = 3;

/// Posts a review, and returns the body of a successful response.
pub(super) async fn post(
    api: &Api,
    endpoint: &Endpoint,
    review: &Value,
    timeout_seconds: u64,
) -> Result<Bytes> {
    let url = format!("{}?timeout={timeout_seconds}s", endpoint.url());
    let sending = Box::pin(send(api, endpoint, &url, review.to_string()));
    let sent = timeout(Duration::from_secs(timeout_seconds), sending).await;
    // Tools retry on Go's wording of a timeout.
    let sent = sent.unwrap_or_else(|_| Err(anyhow!("context deadline exceeded")));
    sent.with_context(|| format!("Post {url:?}"))
}

async fn send(api: &Api, endpoint: &Endpoint, url: &str, body: String) -> Result<Bytes> {
    let url: Uri = url.parse()?;
    let authority = url.authority().context("the URL has no host")?;
    let host = authority.host().trim_matches(['[', ']']);
    let stream = match &endpoint.location {
        Location::Url(_) => {
            let stream = TcpStream::connect((host, url.port_u16().unwrap_or(443))).await?;
            stream.set_nodelay(true)?;
            Box::new(stream)
        }
        Location::Service {
            namespace,
            name,
            port,
            ..
        } => connect_to_service(api, namespace, name, *port).await?,
    };
    let stream = tls_bundle::connect(stream, host, &endpoint.ca_bundle).await;
    let stream = stream.context("tls")?;

    let limit = 2 * body.len() + RESPONSE_MARGIN_BYTES;
    let target = format!("{}?{}", url.path(), url.query().unwrap_or_default());
    let request = Request::post(target)
        .header(HOST, authority.as_str())
        .header(ACCEPT, "application/json, */*")
        .header(CONTENT_TYPE, "application/json")
        .header(USER_AGENT, "kube-apiserver-admission")
        .body(Full::new(Bytes::from(body)))?;
    let spawn = |connection| AbortOnDropHandle::new(api.tasks.spawn(connection));
    let (response, _connection) = http1::send(stream, request, spawn).await?;
    let status = response.status();
    let body = Limited::new(response.into_body(), limit).collect().await;
    let body = body.map_err(anyhow::Error::from_boxed)?.to_bytes();
    ensure!(
        status.is_success(),
        "the server answered {status}: {}",
        quote(&body)
    );
    Ok(body)
}

fn quote(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    text.trim().chars().take(QUOTED_CHARACTERS).collect()
}

/// Managers need not be on the pods' network, so this goes through the pod's node.
async fn connect_to_service(api: &Api, namespace: &str, name: &str, port: u16) -> Result<Pipe> {
    let state = api.local_state();
    let backends = service_pods::ready(&state, namespace, name, &port.to_string())?;
    let mut error = anyhow!("no endpoints available for service {name:?}");
    for backend in backends.iter().take(CONNECTION_ATTEMPTS) {
        let Some(task) = swarmr_kube_view::pod_task(&state, namespace, &backend.pod) else {
            continue;
        };
        let docker = api.docker.for_caller(api.context.caller.clone());
        match connect_to_pod(&docker, task.id, backend.port).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(status) => error = status.into(),
        }
    }
    Err(error)
}
