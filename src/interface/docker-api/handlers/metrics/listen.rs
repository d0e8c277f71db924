//! A plain HTTP listener that serves only `/metrics`, at a configured address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use swarmr_http_server::connections::{Connections, Owner, Slot, limits};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::request::ACCEPT_PAUSE;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::Body;
use crate::context::Api;

const ACTIVITY: &str = "listening for requests for metrics";
/// Idle timeout. Prometheus keeps its connection open between scrapes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Delay before binding again if the port is in use.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long a response is cached, so that unauthenticated clients cannot keep a manager busy.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// The cached responses, without and with per-task metrics.
type ResponseCache = [Mutex<Option<(Instant, Bytes)>>; 2];

/// Serves metrics until the server shuts down, if an address is configured.
pub(crate) async fn follow(api: Arc<Api>, tasks: TaskTracker) {
    let Some(address) = api.control.metrics_address() else {
        return;
    };
    let listening = async {
        loop {
            match TcpListener::bind(address).await {
                Ok(listener) => {
                    tracing::info!(%address, "serving /metrics");
                    api.control.conditions().record_attempt(ACTIVITY, None);
                    return accept(&api, &tasks, listener).await;
                }
                Err(error) => {
                    tracing::warn!(%address, %error, "cannot serve /metrics on this address");
                    api.control
                        .conditions()
                        .record_attempt(ACTIVITY, Some(&format!("{address}: {error}")));
                    sleep(BIND_RETRY_DELAY).await;
                }
            }
        }
    };
    tokio::select! {
        () = api.shutdown.cancelled() => {}
        () = listening => {}
    }
}

async fn accept(api: &Arc<Api>, tasks: &TaskTracker, listener: TcpListener) {
    let connections = Connections::new(limits::METRICS);
    let cache = Arc::<ResponseCache>::default();
    loop {
        let accepted: io::Result<(TcpStream, SocketAddr)> = listener.accept().await;
        let Ok((stream, from)) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let slot = connections.admit(Owner::Address(from.ip()));
        let api = api.clone();
        let cache = cache.clone();
        tasks.spawn(async move { serve(&api, &cache, stream, &slot).await });
    }
}

async fn serve(api: &Api, cache: &ResponseCache, stream: TcpStream, slot: &Slot) {
    let service = service_fn(|request| {
        let respond = slot
            .clone()
            .serve(request, ApiError::into_response, |request| {
                respond(api, cache, request)
            });
        async move { Ok::<_, !>(respond.await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .serve_connection(TokioIo::new(slot.track(stream)), service);
    tokio::select! {
        () = api.shutdown.cancelled() => {}
        () = slot.expired() => {}
        // Errors are ignored, because the client scrapes again.
        _ = connection => {}
    }
}

async fn respond(api: &Api, cache: &ResponseCache, request: Request<Incoming>) -> Response<Body> {
    if request.method() != Method::GET || request.uri().path() != "/metrics" {
        let mut response = Response::new(reply::whole("this port serves only GET /metrics\n"));
        *response.status_mut() = StatusCode::NOT_FOUND;
        return response;
    }
    let by_task = Query::parse(request.uri().query()).loose_flag("tasks");
    let [service_cache, task_cache] = cache;
    let last = if by_task { task_cache } else { service_cache };
    // Concurrent requests wait here and share the result.
    let mut last = last.lock().await;
    let (at, text) = match last.take().filter(|(at, _)| at.elapsed() < CACHE_TTL) {
        Some(cache) => cache,
        None => {
            let text = super::text(api, by_task).await.into();
            (Instant::now(), text)
        }
    };
    *last = Some((at, text.clone()));
    super::response(text)
}
