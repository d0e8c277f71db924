//! The path of one request: authentication, routing, limits, its handler, and the audit of denials.

use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HOST, HeaderName, USER_AGENT};
use hyper::{Method, Request};
use swarmr_http_server::connections::Slot;
use swarmr_http_server::request::{discard_body, read_whole};
use swarmr_kube_model::{Registry, Status};
use swarmr_spec::ClientId;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::response::{add_warnings, from_buffered, from_status};
use super::route::{Routed, find, route};
use crate::Response;
use crate::api::Api;
use crate::auth::{Permit, Requester};
use crate::error;
use crate::handlers::{self, Call, kubelet, public, streams, watch};
use crate::pods::{is_websocket, lines_over_websocket};
use crate::request::{Format, Params, Target};
use crate::webhooks::Warnings;

/// The limit of Kubernetes' own server.
const MAX_BODY_BYTES: usize = 3 << 20;
const STREAMS: &str = "watches and streams (such as logs, exec and port-forward)";

/// The other end of a connection.
#[derive(Clone)]
pub(super) struct Peer {
    pub(super) certificate: Option<ClientId>,
    pub(super) from: IpAddr,
    /// Cancelling it cuts the connection.
    pub(super) revoked: CancellationToken,
}

pub(super) async fn answer(api: Arc<Api>, peer: Peer, request: Request<Incoming>) -> Response {
    let header = |name: HeaderName| {
        let value = request.headers().get(name).and_then(|it| it.to_str().ok());
        value.unwrap_or_default().to_owned()
    };
    let mut exchange = Exchange {
        method: request.method().clone(),
        path: request.uri().path().to_owned(),
        params: Params::parse(request.uri().query()),
        accept: header(ACCEPT),
        host: header(HOST),
        content_type: header(CONTENT_TYPE),
        user_agent: header(USER_AGENT),
        request: Some(request),
        sender: None,
        warnings: Arc::default(),
    };
    let result = AssertUnwindSafe(exchange.serve(&api, &peer))
        .catch_unwind()
        .await;
    let result = result.unwrap_or_else(|_| {
        tracing::error!(method = %exchange.method, path = exchange.path, "a handler panicked");
        let why = "internal error while handling this request; see the swarmr daemon's log";
        Err(error::internal(why.to_owned()))
    });
    let mut response = result.unwrap_or_else(|status| {
        exchange.audit(&api, &status);
        from_status(&status)
    });
    add_warnings(&mut response, exchange.warnings.take());
    if let Some(unread) = exchange.request {
        discard_body(unread, response.headers_mut()).await;
    }
    response
}

/// One request while it is being served.
struct Exchange {
    method: Method,
    path: String,
    params: Params,
    accept: String,
    host: String,
    content_type: String,
    user_agent: String,
    /// `None` once a handler has taken the body.
    request: Option<Request<Incoming>>,
    sender: Option<Requester>,
    warnings: Arc<Warnings>,
}

impl Exchange {
    async fn serve(&mut self, api: &Arc<Api>, peer: &Peer) -> Result<Response, Status> {
        let target = Target::parse(&self.method, &self.path, &mut self.params)?;
        if target.resource.is_none() && target.verb == "get" {
            if let Some(response) = public::health(api, &self.path, &mut self.params).await {
                return Ok(response);
            }
            if self.path.trim_matches('/') == "version" {
                // Clients read the version to test their token.
                let headers = self.request.as_ref().map(Request::headers);
                if let Some(headers) = headers.filter(|it| it.contains_key("authorization")) {
                    Requester::of(peer.certificate, peer.from, headers, &api.local_state())?;
                }
                return self.describe(&Registry::default()).await;
            }
        }
        let bootstrapped = api.bootstrapped().await;
        let headers = self.request.as_ref().map(Request::headers);
        let headers = headers.ok_or_else(error::unknown_path)?;
        let sender = Requester::of(peer.certificate, peer.from, headers, &api.local_state())?;
        self.sender = Some(sender.clone());
        bootstrapped?;
        let routed = route(api, &sender, &target, &mut self.params).await?;
        let Routed {
            state,
            registry,
            identity,
            target,
            list,
        } = routed;
        let Some(path) = &target.resource else {
            return match (target.verb, self.path.as_str()) {
                ("get", "/openapi/v2") => Ok(public::openapi_v2(&self.accept)),
                ("get", kubelet::METRICS | kubelet::CADVISOR) => {
                    kubelet::direct(api, &state, &identity, &self.host, &self.path).await
                }
                ("get", _) => self.describe(&registry).await,
                _ => Err(error::method_not_allowed()),
            };
        };
        let is_stream = streams::is_stream(&path.subresource);
        let accept = if is_stream { "" } else { &self.accept };
        let mut context = api.context.clone();
        context.caller = identity.caller(
            &api.rbac(&state),
            &target.attributes(),
            path.scope(),
            peer.from,
        );
        let mut call = Call {
            api,
            context,
            identity,
            client: sender.credentials.client(),
            state,
            resource: find(&registry, path)?,
            verb: target.verb,
            path,
            format: Format::negotiate(accept, &mut self.params)?,
            content_type: &self.content_type,
            user_agent: &self.user_agent,
            body: Bytes::new(),
            warnings: &self.warnings,
        };
        let permit = || Permit {
            sender: sender.clone(),
            target: target.clone(),
        };
        // An empty value also means true.
        let is_finite_log = path.subresource == "log" && self.params.all("follow").is_empty();
        if (is_stream && !is_finite_log) || target.verb == "watch" {
            let slot = self
                .request
                .as_ref()
                .and_then(|it| it.extensions().get::<Slot>());
            let admitted = slot.map(|it| it.begin_stream_of(sender.credentials.owner(), STREAMS));
            admitted.transpose().map_err(error::from_listener_error)?;
        }
        if let Some(request) = self.request.take_if(|_| is_stream) {
            let connecting = streams::connect(&call, permit(), peer.revoked.clone(), request);
            let mut response = Box::pin(connecting).await?;
            if let Some(known) = streams::parameters(&path.subresource) {
                // kubectl adds `timeout` to every request, and enforces it itself.
                for &name in known.iter().chain(&["timeout"]) {
                    self.params.all(name);
                }
                add_warnings(&mut response, self.params.warnings().collect());
            }
            return Ok(response);
        }
        let deadline = self.params.deadline()?;
        let mut response = match list {
            Some(options) if target.verb == "watch" => {
                let events = Box::pin(watch::start(&call, permit(), options, deadline)).await?;
                match self.request.take_if(|it| is_websocket(it)) {
                    Some(request) => lines_over_websocket(&api.docker, request, events)?,
                    None => events,
                }
            }
            list => {
                let is_pretty = self.params.flag("pretty")? == Some(true);
                if let Some(request) = self.request.take() {
                    let body = read_whole(request, MAX_BODY_BYTES).await;
                    call.body = body.map_err(error::from_listener_error)?;
                }
                let handling = Box::pin(handlers::handle(&call, &mut self.params, list));
                from_buffered(within(deadline, handling).await?, is_pretty)
            }
        };
        let custom = call.resource.custom.as_ref();
        let deprecation = custom.and_then(|it| it.deprecation.clone());
        let warnings = self.params.warnings().chain(deprecation);
        add_warnings(&mut response, warnings.collect());
        Ok(response)
    }

    async fn describe(&mut self, registry: &Registry) -> Result<Response, Status> {
        let deadline = self.params.deadline()?;
        if let Some(response) = public::aggregated_discovery(registry, &self.path, &self.accept) {
            return Ok(response);
        }
        let is_pretty = self.params.flag("pretty")?;
        let describing = public::describe(registry, &self.path, &mut self.params);
        let mut answer = within(deadline, describing).await?;
        answer.warnings.extend(self.params.warnings());
        Ok(from_buffered(answer, is_pretty == Some(true)))
    }

    /// Records a denial. Requests without any valid signature are only logged, because anyone can
    /// send them.
    fn audit(&self, api: &Api, status: &Status) {
        let method = &self.method;
        let path = &self.path;
        let why = &status.message;
        match &self.sender {
            Some(sender) if matches!(status.code, 401 | 403) => {
                let by = sender.credentials.name(&api.local_state());
                let from = sender.from;
                tracing::warn!(target: "swarmr::audit", client = by, %from, %method, path, "refused");
                let request = format!("{method} {path}");
                api.context.record_denial((by, from), &request, why);
            }
            _ => tracing::debug!(%method, path, code = status.code, "refused"),
        }
    }
}

async fn within<T>(
    deadline: Option<Duration>,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let Some(deadline) = deadline else {
        return work.await;
    };
    timeout(deadline, work).await.unwrap_or_else(|_| {
        let why =
            "request did not complete within requested timeout; a write may still take effect";
        Err(error::timeout(why))
    })
}
