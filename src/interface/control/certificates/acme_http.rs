//! Lets the ACME client use the daemon's outbound HTTP, with its proxy settings and deadlines.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::header::{CONTENT_TYPE, RETRY_AFTER};
use hyper::{Method, Request};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use swarmr_io::http::{Roots, exchange};
use swarmr_io::retry_after;
use swarmr_spec::Nanos;
use swarmr_spec::routing::Routing;
use tokio::sync::watch;

const DEADLINE: Duration = Duration::from_secs(30);
/// The start of an error, by which `status` chooses its advice.
pub(crate) const SERVER_UNREACHABLE: &str = "cannot reach the ACME server";

#[derive(Clone)]
pub(super) struct AcmeHttp {
    roots: Option<Roots>,
    /// The ACME client's errors do not include the response's headers.
    retry_after: Arc<watch::Sender<Option<Nanos>>>,
}

impl AcmeHttp {
    pub(super) fn new(routing: &Routing) -> anyhow::Result<Self> {
        let roots = routing
            .acme_root
            .as_deref()
            .map(Roots::from_pem)
            .transpose();
        Ok(Self {
            roots: roots
                .map_err(|reason| anyhow!("cannot use the cluster's --acme-root: {reason}"))?,
            retry_after: Arc::default(),
        })
    }

    /// Returns the delay that the server requested in its last response.
    pub(super) fn retry_after(&self) -> Option<Nanos> {
        *self.retry_after.borrow()
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> anyhow::Result<BytesResponse> {
        let (head, body) = request.into_parts();
        let server = head.uri.authority().map_or("", |it| it.as_str()).to_owned();
        if head.uri.scheme_str() != Some("https") {
            bail!("the ACME server referred to {server} without HTTPS");
        }
        let is_post = head.method == Method::POST;
        let Ok(body) = body.collect().await;
        let request = Request::from_parts(head, body.to_bytes());
        let response = exchange(request, self.roots.as_ref(), DEADLINE).await;
        let response =
            response.map_err(|error| anyhow!("{SERVER_UNREACHABLE} {server}: {error}"))?;
        let (mut parts, body) = response.into_parts();
        let delay = retry_after::delay(&parts.headers);
        if delay.is_none() {
            // The client would overflow on a huge number.
            parts.headers.remove(RETRY_AFTER);
        }
        self.retry_after.send_replace(delay);
        // The client decodes every failure as JSON, which would hide the status of a gateway's page.
        let kind = parts
            .headers
            .get(CONTENT_TYPE)
            .and_then(|it| it.to_str().ok());
        let is_problem = is_post && kind.is_some_and(|it| it.contains("json"));
        if parts.status.is_success() || is_problem {
            Ok(BytesResponse {
                parts,
                body: Box::new(body),
            })
        } else {
            Err(anyhow!(
                "the ACME server {server} returned {}",
                parts.status
            ))
        }
    }
}

impl HttpClient for AcmeHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let response = self.clone().send(request);
        Box::pin(async { response.await.map_err(|reason| Error::Other(reason.into())) })
    }
}
