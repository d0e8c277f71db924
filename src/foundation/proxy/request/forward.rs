//! Sending a request to a backend, and to another if that is safe.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Context;

use http::header::SET_COOKIE;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use tokio::time::{Instant, timeout};

use super::admit::ProtocolRequirements;
use super::upload::Progress;
use super::{Download, Exchange, Reply, Upload, headers};
use crate::backend::{BackendConnection, Failure, Lease};
use crate::hold::hold;
use crate::limits::{CONNECT_TIMEOUT, MAX_BACKENDS_TRIED};
use crate::proxy::Shared;
use crate::refusal::Refusal;
use crate::server::tunnel::Tunnel;
use crate::table::{Affinity, Choice, Route};
use crate::timer::Timer;

/// Besides attempts on different backends, this allows for a hold, a stale connection, and backends
/// that are removed just as they are chosen.
const MAX_ATTEMPTS: usize = MAX_BACKENDS_TRIED + 5;

pub(super) async fn forward(
    shared: &Shared,
    exchange: &mut Exchange,
    mut route: Arc<Route>,
    mut request: Request<Upload>,
    requirements: ProtocolRequirements,
) -> Result<Response<Reply>, Refusal> {
    let cookie = route.cookie.as_ref();
    let cookie = cookie.and_then(|name| Affinity::from_cookie(request.headers(), name));
    let progress = request.body().progress();
    exchange.upload.clone_from(&progress);
    // Bodies are not buffered, so only a request without one can be sent twice.
    let is_repeatable = progress.is_none() && request.method().is_idempotent();
    let mut affinity = cookie;
    let mut tried = Vec::new();
    let mut use_pool = true;
    let mut refusal = Refusal::NO_BACKEND;
    let mut now = exchange.started;

    for attempt in 0..MAX_ATTEMPTS {
        if attempt > 0 {
            let table = shared.table.load();
            let current = table.current(&route);
            route = Arc::clone(current.ok_or(Refusal::NO_ROUTE)?);
            now = Instant::now();
        }
        let (target, backend) = match route.choose(affinity, &tried, now) {
            Choice::Backend(target, backend) => (target, backend),
            Choice::Sleeping(target) => {
                exchange.count_for(target);
                Box::pin(hold(shared, &route, &target.service)).await?;
                exchange.waiting_since = Instant::now();
                affinity = Some(Affinity {
                    target: target.token,
                    backend: None,
                });
                continue;
            }
            Choice::Unavailable(target) => {
                if let Some(target) = target {
                    exchange.count_for(target);
                }
                break;
            }
        };
        exchange.count_for(target);
        let chosen = Affinity {
            target: target.token,
            backend: Some(backend.token),
        };
        affinity = Some(chosen);
        let Some(lease) = backend.endpoint.lease() else {
            continue;
        };
        if let Some(entry) = &mut exchange.log {
            entry.task.clone_from(&backend.task);
        }

        let http2 = requirements.grpc || (target.h2c && !requirements.upgrade);
        headers::convert(&mut request, http2, target.tls.is_some()).ok_or(Refusal::BAD_HOST)?;
        let pooled = use_pool.then(|| lease.pooled(http2)).flatten();
        // Only a new connection can replace a target. It takes a pooled one's place, or the pool would grow.
        let sent_target = requirements.sent_target.clone().filter(|_| !http2);
        let pooled = pooled.filter(|_| sent_target.is_none());
        let pooled = pooled
            .and_then(|mut link| (is_repeatable || lease.is_reliable(&mut link)).then_some(link));
        let was_pooled = pooled.is_some();
        let link = match pooled {
            Some(link) => Ok(link),
            None => Box::pin(lease.connect(http2, sent_target)).await,
        };
        let retry_request = match link {
            Err(reason) => {
                refusal = reason;
                Some(request)
            }
            Ok(mut link) => {
                let copy = is_repeatable.then(|| copy_head(&request));
                let sent = Instant::now();
                let poll_timeout = |timer: &mut Timer, cx: &mut Context<'_>| {
                    poll_timeout(&route, sent, progress.as_deref(), timer, cx)
                };
                let failure = match link.send(request, poll_timeout).await {
                    Ok(response) => {
                        let reply =
                            reply(response, link, lease, &route, &requirements, progress).await;
                        let status = reply.as_ref().map_or_else(|r| r.status, Response::status);
                        backend.counters.record(status);
                        let mut reply = reply?;
                        if let Some(name) = route.cookie.as_ref().filter(|_| cookie != affinity)
                            && let Some(cookie) = chosen.to_cookie(name, requirements.https)
                        {
                            reply.headers_mut().append(SET_COOKIE, cookie);
                        }
                        return Ok(reply);
                    }
                    Err(failure) => failure,
                };
                let client_error = progress.as_ref().and_then(|progress| progress.failure());
                match client_error.map_or(failure, Failure::Final) {
                    Failure::Final(reason) => {
                        if reason.status.is_server_error() {
                            lease.discard(link);
                        }
                        backend.counters.record(reason.status);
                        return Err(reason);
                    }
                    Failure::Connection(unsent) => {
                        lease.discard(link);
                        refusal = Refusal::CONNECTION_LOST;
                        unsent.map(|request| *request).or(copy)
                    }
                }
            }
        };

        // A healthy backend may close an idle connection just as it is used.
        if was_pooled {
            use_pool = false;
        } else {
            backend.endpoint.avoid();
            tried.push(backend.endpoint.address);
        }
        if !was_pooled || retry_request.is_none() {
            backend.counters.record(refusal.status);
        }
        match retry_request {
            Some(retry_request) if tried.len() < MAX_BACKENDS_TRIED => request = retry_request,
            _ => break,
        }
    }
    if !tried.is_empty() {
        shared.undelivered.fetch_add(1, Relaxed);
    }
    Err(refusal)
}

/// The values share their bytes with the original's.
fn copy_head(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::new(Upload::default());
    copy.method_mut().clone_from(request.method());
    copy.uri_mut().clone_from(request.uri());
    copy.headers_mut().clone_from(request.headers());
    copy
}

/// The timeout counts from the upload's last progress, so that it does not limit the size of a body.
fn poll_timeout(
    route: &Route,
    sent: Instant,
    progress: Option<&Progress>,
    timer: &mut Timer,
    cx: &mut Context<'_>,
) -> Option<Refusal> {
    let mut since = sent;
    let mut limit = route.timeout;
    let mut refusal = Refusal::RESPONSE_TIMEOUT;
    if let Some(upload) = progress.map(Progress::get) {
        since = since.max(upload.at);
        if !upload.is_complete {
            limit = limit.into_iter().chain(route.idle_timeout).min();
        }
        if upload.waits_for_client {
            refusal = Refusal::BODY_TIMEOUT;
        }
    }
    timer.has_passed(since + limit?, cx).then_some(refusal)
}

async fn reply(
    mut response: Response<Incoming>,
    link: BackendConnection,
    lease: Lease,
    route: &Route,
    requirements: &ProtocolRequirements,
    upload: Option<Arc<Progress>>,
) -> Result<Response<Reply>, Refusal> {
    headers::prepare_response(&mut response, requirements.upgrade)?;
    let idle_timeout = route.idle_timeout;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let (head, body) = response.into_parts();
        let download = Download::new(&head.headers, body, link, lease, upload, idle_timeout);
        return Ok(Response::from_parts(head, Reply::Backend(download)));
    }
    // The lease ends here, because an upgraded connection must not hold up a drain.
    let socket = Box::pin(timeout(CONNECT_TIMEOUT, link.into_socket())).await;
    let (backend, received) = socket.ok().flatten().ok_or(Refusal::BAD_RESPONSE)?;
    let tunnel = Tunnel {
        backend,
        received,
        idle_timeout,
    };
    Ok(response.map(|_| Reply::Upgrade(Box::new(tunnel))))
}
