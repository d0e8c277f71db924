//! The server loop: accepts connections and handles their requests.

mod dispatch;
mod idempotency;
mod person;
mod replay;
mod streams;
pub(crate) mod tls;
pub(crate) mod ui;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use swarmr_control::daemon::Control;
use swarmr_control::request::RequestContext;
use swarmr_control::request::caller::Caller;
use swarmr_control::request::traces::Traced;
use swarmr_engine_client::Engine;
use swarmr_http_server::connections::IDLE_DEADLINE;
use swarmr_http_server::connections::{Connections, Owner, Slot, limits};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::ACCEPT_PAUSE;
use swarmr_http_server::upload::Upload;
use swarmr_http_server::{InProcessClient, UiHandler};
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::task_socket::TaskConnection;
use swarmr_net::critical::SpawnCritical as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixListener;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use self::tls::Peer;
use self::ui::{ListenerRequests, RequestOrigin};
use crate::Body;
use crate::context::Api;
use crate::handlers::metrics;
use crate::http::headers::{add_headers, request_id};

pub(crate) use dispatch::dispatch;

/// Serves the API on `listener` until `shutdown` is cancelled, then gives in-flight requests a few
/// seconds to finish. All background tasks that it spawned have exited when it returns.
pub async fn serve(
    listener: UnixListener,
    control: Arc<dyn Control>,
    engine: EngineAddress,
    front: Arc<dyn UiHandler>,
    shutdown: CancellationToken,
) {
    let (_, none) = mpsc::channel(1);
    let tasks = TaskTracker::new();
    let request = swarmr_control::start(control, &tasks, shutdown);
    serve_with_tasks(listener, none, request, engine, front).await;
    tasks.close();
    tasks.wait().await;
}

/// Like [`serve`], but shares the background tasks of `request` with other front ends, and also
/// serves the connections that arrive on task sockets.
pub async fn serve_with_tasks(
    listener: UnixListener,
    from_tasks: mpsc::Receiver<TaskConnection>,
    request: RequestContext,
    engine: EngineAddress,
    front: Arc<dyn UiHandler>,
) {
    start(listener, from_tasks, request, engine, front).1.await;
}

/// Like [`serve_with_tasks`], and also returns a client for the other front ends.
pub fn start(
    listener: UnixListener,
    from_tasks: mpsc::Receiver<TaskConnection>,
    request: RequestContext,
    engine: EngineAddress,
    front: Arc<dyn UiHandler>,
) -> (InProcessClient, impl Future<Output = ()>) {
    let tasks = TaskTracker::new();
    let shutdown = request.shutdown.clone();
    let api = Api {
        request,
        engine: Arc::new(Engine::new(engine, tasks.clone(), shutdown.clone())),
        requests: Arc::default(),
        image_warnings: Arc::default(),
        image_descriptions: Arc::default(),
    };
    tasks.spawn_critical(metrics::follow(Arc::new(api.clone()), tasks.clone()));
    let (listener_requests, listener_receiver) = mpsc::channel(1);
    let api = Arc::new(Server {
        api,
        front,
        listener_requests,
    });
    tasks.spawn_critical(tls::follow(api.clone(), tasks.clone()));
    tasks.spawn_critical(ui::listen(api.clone(), listener_receiver, tasks.clone()));
    tasks.spawn_critical(serve_tasks(api.clone(), from_tasks, tasks.clone()));
    let client = api.in_process_client();
    (client, accept(api, listener, tasks))
}

async fn accept(api: Arc<Server>, listener: UnixListener, tasks: TaskTracker) {
    let connections = Connections::new(limits::SOCKET);
    while let Some(accepted) = api.shutdown.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => {
                let peer = stream.peer_cred().ok();
                let uid = peer.map(|peer| peer.uid());
                let process = peer.and_then(|peer| peer.pid());
                let slot = connections.admit(process.map_or(Owner::Anyone, Owner::Process));
                let api = api.clone();
                tasks.spawn(async move {
                    let person = match peer {
                        Some(peer) => person::behind(peer).await,
                        None => None,
                    };
                    let api = Arc::new(api.for_caller(Caller::Socket { uid, person }));
                    connection(api, stream, slot, RequestSource::Socket, IDLE_DEADLINE).await;
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a client connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    tasks.close();
    tasks.wait().await;
}

async fn serve_tasks(
    api: Arc<Server>,
    mut connections: mpsc::Receiver<TaskConnection>,
    tasks: TaskTracker,
) {
    let mut task_pools: BTreeMap<Arc<str>, Weak<Connections>> = BTreeMap::new();
    while let Some(Some(next)) = api.shutdown.run_until_cancelled(connections.recv()).await {
        let TaskConnection {
            task,
            stream,
            permit,
        } = next;
        task_pools.retain(|_, pool| pool.strong_count() > 0);
        let pool = task_pools.get(&task).and_then(Weak::upgrade);
        let pool = pool.unwrap_or_else(|| Connections::new(limits::TASK));
        task_pools.insert(task.clone(), Arc::downgrade(&pool));
        let slot = pool.admit(Owner::Anyone);
        let api = Arc::new(api.for_caller(Caller::Task { name: task }));
        tasks.spawn(async move {
            connection(api, stream, slot, RequestSource::Socket, IDLE_DEADLINE).await;
            drop(permit);
        });
    }
}

/// The context of the listeners and the dispatcher: the handlers' `Api`, plus the web UI.
#[derive(Debug, Clone)]
pub(crate) struct Server {
    api: Api,
    pub front: Arc<dyn UiHandler>,
    pub(crate) listener_requests: ListenerRequests,
}

impl Server {
    /// Returns the same context for another caller.
    pub(crate) fn for_caller(&self, caller: Caller) -> Self {
        let mut server = self.clone();
        server.api.request.caller = caller;
        server
    }
}

impl std::ops::Deref for Server {
    type Target = Api;

    fn deref(&self) -> &Api {
        &self.api
    }
}

/// The listener on which a request arrived.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RequestSource {
    Socket,
    /// Over TLS.
    Remote(Peer),
    /// The web UI's loopback listener, with the address of the local browser.
    Loopback(IpAddr),
    /// From the web UI, on behalf of a signed-in user.
    Page,
}

/// Serves one connection until it closes. `idle` is its idle timeout.
pub(crate) async fn connection(
    api: Arc<Server>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    slot: Slot,
    source: RequestSource,
    idle: Duration,
) {
    let limits = (idle, api.shutdown.clone());
    // Boxed, because each wrapper would copy the future, and some would double its size.
    let handler = move |request| Box::pin(answer(api, source, request));
    slot.serve_connection(stream, limits, ApiError::into_response, handler)
        .await;
}

async fn answer(
    api: Arc<Server>,
    source: RequestSource,
    request: Request<Incoming>,
) -> Response<Body> {
    let (request, unread) = Upload::lend(request);
    let id = request_id(&request, &*api.control);
    let span = tracing::info_span!(
        "request",
        id = %String::from_utf8_lossy(id.as_bytes()),
        method = %request.method(),
        path = %request.uri().path(),
    );
    let labels =
        crate::http::request_metrics::request_labels(request.method(), request.uri().path());
    let started = Instant::now();
    let begin = api.control.now();
    let write = idempotency::write_of(&request, &api);
    let idempotent_write = write.clone().ok().flatten();
    let work = async {
        let mut with_write;
        let api = match write? {
            None => &*api,
            write => {
                with_write = Server::clone(&api);
                with_write.api.request.write = write;
                &with_write
            }
        };
        // The other sources wrap `dispatch` in larger futures.
        match source {
            RequestSource::Socket => dispatch(api, request).await,
            RequestSource::Remote(peer) => Box::pin(tls::answer(api, peer, request)).await,
            RequestSource::Loopback(from) => {
                Box::pin(ui::answer(api, RequestOrigin::locally(from), request)).await
            }
            RequestSource::Page => Box::pin(ui::serve_in_process(api, request)).await,
        }
    };
    let result = AssertUnwindSafe(work)
        .catch_unwind()
        .instrument(span.clone())
        .await;
    let mut response = match result {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => {
            span.in_scope(|| {
                tracing::debug!(status = %error.status, why = %error.body.message, "refused");
            });
            error.into_response()
        }
        Err(_) => {
            span.in_scope(|| tracing::error!("a handler panicked"));
            ApiError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal error while handling this request; see the swarmr daemon's log",
            )
            .into_response()
        }
    };
    add_headers(response.headers_mut(), &*api.control, id);
    api.requests
        .note(labels, response.status(), started.elapsed());
    if let Some(write) = idempotent_write {
        idempotency::add_header(&write, response.headers_mut());
        if let Some(tracer) = &api.tracer {
            let traced = Traced {
                operation: write.id(),
                name: format!("{} {}", labels.0, labels.1),
                begin,
                end: api.control.now(),
                status: response.status(),
                proposed: write.proposed(),
            };
            tracer.follow(&api, traced);
        }
    }
    unread.settle(response.headers_mut()).await;
    response
}
