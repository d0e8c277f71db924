//! Tests with QUIC endpoints on loopback.

mod access;
mod endpoint;
mod flood;
mod framed;
mod join;
mod live;
mod pool;
mod rpc;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use test_support::WaitLimit;

use super::*;
use crate::identity::{Ca, NodeIdentity, NodeKey, Role};

const ECHO: &str = "test-echo/1";
const CONTROL: &str = "test-control/1";
const OPEN: &str = "test-open/1";

/// A generous timeout for loaded hosts. Passing tests never wait for it.
const WAIT_LIMIT: Duration = Duration::from_secs(20);
const WAIT: WaitLimit = WaitLimit(WAIT_LIMIT);

struct Cluster {
    ca: Ca,
    id: &'static str,
}

impl Cluster {
    fn new(id: &'static str) -> Self {
        let ca = Ca::create(id, SystemTime::now()).unwrap();
        Self { ca, id }
    }

    fn identity(&self, node: &str, role: Role) -> NodeIdentity {
        self.identity_trusting(node, role, self.ca.root_pem())
    }

    fn identity_trusting(&self, node: &str, role: Role, roots_pem: &str) -> NodeIdentity {
        let key = NodeKey::generate().unwrap();
        let csr = key.csr().unwrap();
        let day = Duration::from_secs(24 * 3600);
        let chain = self
            .ca
            .issue(&csr, node, role, self.id, day, SystemTime::now())
            .unwrap();
        NodeIdentity::from_pem(&chain, key, roots_pem).unwrap()
    }

    fn endpoint(&self, node: &str, role: Role) -> Endpoint {
        endpoint_with(self.identity(node, role), Limits::default())
    }

    /// Starts a manager that echoes calls on all three routes.
    fn serving_manager(&self, node: &str) -> Endpoint {
        let endpoint = self.endpoint(node, Role::Manager);
        endpoint.serve(echo_routes()).unwrap();
        endpoint
    }
}

fn endpoint_with(identity: NodeIdentity, limits: Limits) -> Endpoint {
    let credentials = Credentials::new(identity).unwrap();
    Endpoint::bind_with(loopback(), credentials, limits).unwrap()
}

fn loopback() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

fn address(endpoint: &Endpoint) -> SocketAddr {
    endpoint.local_addr().unwrap()
}

async fn echo(connection: Connection) {
    serve_calls(connection, 16, 1 << 20, |_peer, request| async { request }).await;
}

fn echo_routes() -> Router {
    Router::new()
        .route(OPEN, Access::Anonymous, echo)
        .route(ECHO, Access::Node, echo)
        .route(CONTROL, Access::Manager, echo)
}

async fn call_text(connection: &Connection, request: &'static str) -> Result<Bytes, CallError> {
    call(
        connection,
        Bytes::from_static(request.as_bytes()),
        WAIT_LIMIT,
        1 << 20,
    )
    .await
}

/// Adds a route that counts how often its handler runs.
fn with_counting_route(
    router: Router,
    alpn: &'static str,
    access: Access,
) -> (Router, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    let router = router.route(alpn, access, move |connection: Connection| {
        counter.fetch_add(1, Ordering::SeqCst);
        async move {
            connection.closed().await;
        }
    });
    (router, count)
}

/// A manager in its own runtime, which can be killed without closing its connections.
struct Killable {
    runtime: tokio::runtime::Runtime,
    address: SocketAddr,
    endpoint: Endpoint,
}

impl Killable {
    fn start(identity: NodeIdentity, limits: Limits) -> Self {
        Self::run(|| endpoint_with(identity, limits))
    }

    /// Starts a manager that has no identity yet when its socket is bound.
    fn join(identity: NodeIdentity, limits: Limits) -> Self {
        Self::run(|| {
            let endpoint =
                Endpoint::bind_with(loopback(), Credentials::anonymous(), limits).unwrap();
            endpoint.adopt(identity).unwrap();
            endpoint
        })
    }

    fn run(open: impl FnOnce() -> Endpoint) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let endpoint = {
            let _inside = runtime.enter();
            let endpoint = open();
            endpoint.serve(echo_routes()).unwrap();
            endpoint
        };
        Self {
            runtime,
            address: address(&endpoint),
            endpoint,
        }
    }

    /// Stops the runtime first, so that the endpoint's close packets are never sent.
    fn kill(self) {
        let runtime = self.runtime;
        let ended = std::thread::spawn(move || runtime.shutdown_timeout(WAIT_LIMIT)).join();
        assert!(ended.is_ok());
        drop(self.endpoint);
    }
}
