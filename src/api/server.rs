//! Accepting connections and answering their requests.

mod dispatch;

use std::convert::Infallible;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

pub(super) use super::asked::Asked;
use super::caller::Caller;
use super::control::{Control, ProposeError, Standing, Unavailable};
use super::engine::{Engine, EngineAddress};
use super::error::ApiError;
use super::events::EventHub;
use super::front::{Came, Doorbell, Front};
use super::headers::{add_headers, request_id};
use super::images::PendingWarnings;
use super::intent::Intent;
use super::metrics::{self, Requests};
use super::patience::{Answering, Patient};
use super::remote::Guest;
use super::task_socket::TaskConnection;
use super::traces::{Traced, Tracer};
use super::upload::Upload;
use super::{Body, alerts, events, front, refusals, remote, webhooks};
use crate::access;
use crate::spec::NodeId;
use crate::state::origin::Refusal;
use crate::state::{Op, Reply, State};

pub(super) use dispatch::{dispatch, handle};

/// Clients at once; more wait.
const MAX_CONNECTIONS: usize = 1024;
/// A connection may be idle for so long between requests.
pub(super) const IDLE_DEADLINE: Duration = Duration::from_secs(300);
/// Docker's own deadline for a request to the managers.
const MANAGER_DEADLINE: Duration = Duration::from_secs(20);
/// For requests that are being answered when the server stops.
const DRAIN_DEADLINE: Duration = Duration::from_secs(5);
/// After an accept that failed: it will be for lack of file descriptors.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the API on `listener` until `shutdown`, then lets requests finish for a moment.
/// Everything that it starts has ended when it returns.
pub async fn serve(
    listener: UnixListener,
    control: Arc<dyn Control>,
    engine: EngineAddress,
    front: Arc<dyn Front>,
    shutdown: CancellationToken,
) {
    let (_, none) = mpsc::channel(1);
    serve_with_tasks(listener, none, control, engine, front, shutdown).await;
}

/// Like [`serve`], and also answers the connections that arrive on task sockets.
pub async fn serve_with_tasks(
    listener: UnixListener,
    from_tasks: mpsc::Receiver<TaskConnection>,
    control: Arc<dyn Control>,
    engine: EngineAddress,
    front: Arc<dyn Front>,
    shutdown: CancellationToken,
) {
    let tasks = TaskTracker::new();
    let events = Arc::new(EventHub::default());
    tasks.spawn(events::follow(
        events.clone(),
        control.clone(),
        shutdown.clone(),
    ));
    let (refusals, refused) = mpsc::channel(refusals::QUEUE);
    tasks.spawn(refusals::tell(refused, control.clone(), shutdown.clone()));
    tasks.spawn(alerts::follow(control.clone(), shutdown.clone()));
    let traces = control.traces();
    let (doorbell, rings) = mpsc::channel(1);
    let api = Arc::new(Api {
        engine: Arc::new(Engine::new(engine, tasks.clone(), shutdown.clone())),
        control,
        events,
        caller: Caller::Socket { uid: None },
        intent: None,
        is_stale: false,
        refusals,
        front,
        doorbell,
        requests: Arc::default(),
        image_warnings: Arc::default(),
        tracer: traces.map(|target| Tracer::new(target, tasks.clone())),
        shutdown: shutdown.clone(),
    });
    tasks.spawn(remote::follow(api.clone(), tasks.clone()));
    tasks.spawn(metrics::follow(api.clone(), tasks.clone()));
    tasks.spawn(webhooks::follow(api.clone()));
    tasks.spawn(front::listen(api.clone(), rings, tasks.clone()));
    tasks.spawn(answer_tasks(api.clone(), from_tasks, tasks.clone()));
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let accepted = async {
            // The semaphore is never closed, so there is always a place in the end.
            let place = places.clone().acquire_owned().await.ok()?;
            Some((place, listener.accept().await))
        };
        let (place, accepted) = tokio::select! {
            accepted = accepted => match accepted {
                Some(accepted) => accepted,
                None => break,
            },
            () = shutdown.cancelled() => break,
        };
        match accepted {
            Ok((stream, _)) => {
                let uid = stream.peer_cred().ok().map(|credentials| credentials.uid());
                let api = Arc::new(api.for_caller(Caller::Socket { uid }));
                let connection = connection(api, stream, Entrance::Socket, IDLE_DEADLINE);
                tasks.spawn(async move {
                    connection.await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a client");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    tasks.close();
    tasks.wait().await;
}

async fn answer_tasks(
    api: Arc<Api>,
    mut connections: mpsc::Receiver<TaskConnection>,
    tasks: TaskTracker,
) {
    while let Some(Some(next)) = api.shutdown.run_until_cancelled(connections.recv()).await {
        let TaskConnection {
            task,
            stream,
            permit,
        } = next;
        let api = Arc::new(api.for_caller(Caller::Task { name: task }));
        tasks.spawn(async move {
            connection(api, stream, Entrance::Socket, IDLE_DEADLINE).await;
            drop(permit);
        });
    }
}

/// What handlers work with.
#[derive(Debug, Clone)]
pub(super) struct Api {
    pub(super) control: Arc<dyn Control>,
    pub(super) engine: Arc<Engine>,
    pub(super) events: Arc<EventHub>,
    pub(super) caller: Caller,
    /// Of a request that asks for a change.
    pub(super) intent: Option<Arc<Intent>>,
    /// Whether this manager's own state will do.
    pub(super) is_stale: bool,
    /// For the audit trail.
    pub(super) refusals: mpsc::Sender<Refusal>,
    /// For browsers.
    pub(super) front: Arc<dyn Front>,
    pub(super) doorbell: Doorbell,
    /// Those that were answered, counted.
    pub(super) requests: Arc<Requests>,
    pub(super) image_warnings: Arc<PendingWarnings>,
    /// Who is told how long changes take, if anybody is.
    pub(super) tracer: Option<Tracer>,
    pub(super) shutdown: CancellationToken,
}

impl Api {
    /// The same for somebody else.
    pub(super) fn for_caller(&self, caller: Caller) -> Self {
        Self {
            caller,
            ..self.clone()
        }
    }

    /// A state that holds every write acknowledged before now, unless the client wants to wait for nobody.
    pub(super) async fn read(&self) -> Result<Arc<State>, Unavailable> {
        if self.is_stale && self.control.standing().is_manager() {
            let state = self.control.local_state();
            if state.cluster().is_some() {
                return Ok(state);
            }
        }
        timeout(MANAGER_DEADLINE, self.control.read())
            .await
            .unwrap_or_else(|_| {
                Err(Unavailable::NoQuorum(format!(
                    "the managers did not answer within {} s",
                    MANAGER_DEADLINE.as_secs()
                )))
            })
    }

    /// Whether the caller may make a change.
    pub(super) fn judge(&self, op: &Op) -> Result<(), ApiError> {
        let judge = || access::proposal(self.caller.role(), op, &self.control.local_state());
        self.caller.check(judge)
    }

    /// Proposes a change, if the caller may make it; a refusal is an error.
    pub(super) async fn propose(&self, op: Op) -> Result<Reply, ApiError> {
        self.judge(&op)?;
        // Every route that leads here has one.
        let intent = self.intent.as_ref().ok_or_else(ApiError::page_not_found)?;
        let origin = self.here().map(|here| intent.origin(&self.caller, here));
        let begin = self.control.now();
        let proposed = timeout(MANAGER_DEADLINE, self.control.propose(op, origin))
            .await
            .unwrap_or_else(|_| {
                Err(ProposeError::Unknown(format!(
                    "the managers did not answer within {} s",
                    MANAGER_DEADLINE.as_secs()
                )))
            });
        intent.note_proposal(begin, self.control.now());
        match proposed {
            Ok(Reply::Rejected(rejected)) => Err(intent.refused(rejected)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(intent.failed(error)),
        }
    }

    /// This node's id, if the caller's container operations extend to other nodes. A task's do not:
    /// tools such as Portainer run an agent on each node and join the lists themselves.
    pub(super) fn here_if_cluster_wide(&self) -> Option<NodeId> {
        self.here()
            .filter(|_| !matches!(self.caller, Caller::Task { .. }))
    }

    /// This node's id, if it has one.
    pub(super) fn here(&self) -> Option<NodeId> {
        match self.control.standing() {
            Standing::Member { node, .. } => Some(node),
            Standing::Inactive | Standing::Pending | Standing::Locked | Standing::Twin { .. } => {
                None
            }
        }
    }
}

/// By which way a request comes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Entrance {
    Socket,
    /// Over TLS.
    Elsewhere(Guest),
    /// From a browser of this machine, at that address.
    Loopback(IpAddr),
    /// From the page, for somebody who is there.
    Page,
}

/// Answers on one connection until it ends. `idle` is how long it may say nothing.
pub(super) async fn connection(
    api: Arc<Api>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    entrance: Entrance,
    idle: Duration,
) {
    let shutdown = api.shutdown.clone();
    let answering = Answering::default();
    let stream = Patient::new(stream, answering.clone());
    let service = service_fn(move |request| {
        let answer = answer(api.clone(), entrance, request);
        answering.clone().during(answer)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(DRAIN_DEADLINE, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a client's connection ended");
    }
}

async fn answer(
    api: Arc<Api>,
    entrance: Entrance,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    let (request, unread) = Upload::lend(request);
    let id = request_id(&request, &*api.control);
    let span = tracing::info_span!(
        "request",
        id = %String::from_utf8_lossy(id.as_bytes()),
        method = %request.method(),
        path = %request.uri().path(),
    );
    let asked = metrics::asked(request.method(), request.uri().path());
    let (began, begin) = (Instant::now(), api.control.now());
    let intent = Intent::of(&request, &*api.control).map(|intent| intent.map(Arc::new));
    let known = intent.clone().ok().flatten();
    let work = async {
        let changing;
        let api = match intent? {
            None => &*api,
            intent => {
                let api = Api::clone(&api);
                changing = Api { intent, ..api };
                &changing
            }
        };
        match entrance {
            Entrance::Socket => dispatch(api, request).await,
            Entrance::Elsewhere(guest) => remote::answer(api, guest, request).await,
            Entrance::Loopback(from) => front::answer(api, Came::locally(from), request).await,
            Entrance::Page => front::answer_insider(api, request).await,
        }
    };
    let worked = AssertUnwindSafe(work)
        .catch_unwind()
        .instrument(span.clone())
        .await;
    let mut response = match worked {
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
                "swarmr failed to answer this request; its log says why",
            )
            .into_response()
        }
    };
    add_headers(response.headers_mut(), &api.control.standing(), id);
    api.requests.note(asked, response.status(), began.elapsed());
    if let Some(intent) = known {
        intent.add_header(response.headers_mut());
        if let Some(tracer) = &api.tracer {
            let traced = Traced {
                operation: intent.id(),
                name: format!("{} {}", asked.0, asked.1),
                begin,
                end: api.control.now(),
                status: response.status(),
                proposed: intent.proposed(),
            };
            tracer.follow(&api, traced);
        }
    }
    unread.settle(response.headers_mut()).await;
    Ok(response)
}
