//! Reconfiguring and stopping without losing a request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures::FutureExt;
use http::Request;
use http_body_util::BodyExt;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::support::*;
use crate::Proxy;
use crate::limits::Limits;

/// Clients of both versions that send POSTs, which nobody may retry, and fail on any error.
struct Load {
    response_counts: Arc<[AtomicUsize; 4]>,
    stop: CancellationToken,
    clients: JoinSet<()>,
}

impl Load {
    fn start(address: SocketAddr) -> Self {
        let mut load = Self {
            response_counts: Arc::default(),
            stop: CancellationToken::new(),
            clients: JoinSet::new(),
        };
        for index in 0..4 {
            let response_counts = Arc::clone(&load.response_counts);
            let stop = load.stop.clone();
            let count_and_continue = move || {
                response_counts[index].fetch_add(1, Relaxed);
                !stop.is_cancelled()
            };
            if index % 2 == 0 {
                load.clients
                    .spawn(http1_client(address, count_and_continue));
            } else {
                load.clients
                    .spawn(http2_client(address, count_and_continue));
            }
        }
        load
    }

    /// Waits until each client has had a few more responses.
    async fn advance(&self) {
        for response_counts in self.response_counts.iter() {
            let goal = response_counts.load(Relaxed) + 3;
            until(|| response_counts.load(Relaxed) >= goal).await;
        }
    }

    async fn finish(self) {
        self.stop.cancel();
        with_timeout(self.clients.join_all()).await;
    }
}

async fn http1_client(address: SocketAddr, count_and_continue: impl Fn() -> bool) {
    let mut client = RawConnection::connect(address).await;
    while count_and_continue() {
        let response = client.round_trip(&post("Content-Length: 2", "ab")).await;
        assert_eq!((response.status, &*response.body), (200, "ab"));
        if response.header("connection") == "close" {
            client = RawConnection::connect(address).await;
        }
    }
}

async fn http2_client(address: SocketAddr, count_and_continue: impl Fn() -> bool) {
    let mut client = http2(RawConnection::connect(address).await.0).await;
    while count_and_continue() {
        let body = http_body_util::Full::from("ab");
        let request = Request::post("http://a.test/").body(body).unwrap();
        match with_timeout(client.try_send_request(request)).await {
            Ok(response) => assert_eq!(response.collect().await.unwrap().to_bytes(), "ab"),
            Err(error) => {
                // After GOAWAY, the client itself declines to send the request.
                let is_declined = format!("{:?}", error.error()).contains("NO_ERROR, Remote");
                assert!(error.message().is_some() || is_declined, "{error:?}");
                client = http2(RawConnection::connect(address).await.0).await;
            }
        }
    }
}

#[tokio::test]
async fn a_removed_backend_is_drained_when_its_response_ends() {
    let (listener, address) = listen().await;
    let routes = vec![route("a.test", &[address])];
    let fixture = TestProxy::new(routes.clone()).await;
    let mut client = fixture.begin(GET).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend.send(OK.trim_end_matches("ok")).await;
    client.head().await;
    let is_drained = || fixture.proxy.drained().now_or_never().is_some();
    fixture.configure(config(Vec::new()));
    assert!(!is_drained());
    fixture.configure(config(routes));
    assert!(is_drained());

    fixture.configure(config(Vec::new()));
    tokio::join!(with_timeout(fixture.proxy.drained()), backend.send("ok"));
    assert_eq!(client.read_through("ok").await, "ok");
    assert_eq!(backend.read_until_closed().await, "");
}

#[tokio::test]
async fn only_the_event_streams_of_a_service_without_backends_are_closed() {
    let (listener, address) = listen().await;
    let served = |name: &str, addresses: &[SocketAddr]| {
        let mut route = route(&format!("{name}.test"), &[]);
        route.targets = vec![target(name, addresses)];
        for backend in &mut route.targets[0].backends {
            backend.task = name.to_owned();
        }
        route
    };
    let fixture = TestProxy::new(vec![served("a", &[address]), served("b", &[address])]).await;
    let open = async |host: &str, media_type: &str| {
        let mut client = fixture.begin(&GET.replace("a.test", host)).await;
        let (mut backend, _) = RawConnection::accept(&listener).await;
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: {media_type}\r\n\r\n");
        backend.send(&head).await;
        client.head().await;
        (client, backend)
    };
    let download = open("a.test", "text/csv").await;
    let replaced = open("b.test", "text/event-stream").await;
    let (mut client, mut backend) = open("a.test", "Text/Event-Stream; charset=utf-8").await;

    let successor = echo("b").await;
    fixture.configure(config(vec![served("a", &[]), served("b", &[successor])]));
    assert_eq!(client.read_until_closed().await, "");
    assert_eq!(backend.read_until_closed().await, "");
    for (mut client, mut backend) in [download, replaced] {
        backend.send("more").await;
        client.read_through("more").await;
    }
    with_timeout(fixture.proxy.drained()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacing_backends_under_load_loses_no_request() {
    // Each backend is a proxy too, because dropping one's future closes its connections at once.
    let application = vec![route("a.test", &[echo("web").await])];
    let mut old = TestProxy::new(application.clone()).await;
    let fixture = TestProxy::new(vec![route("a.test", &[old.http])]).await;
    let load = Load::start(fixture.http);
    for round in 0..20 {
        load.advance().await;
        let new = TestProxy::new(application.clone()).await;
        let mut route = route("a.test", &[new.http]);
        route.targets[0].h2c = round % 2 == 0;
        fixture.configure(config(vec![route]));
        with_timeout(fixture.proxy.drained()).await;
        std::mem::replace(&mut old, new).serving.abort();
    }
    load.finish().await;
    assert_eq!(fixture.proxy.stats().targets[0].errors, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handing_the_listener_to_another_proxy_loses_no_request() {
    let config = config(vec![route("a.test", &[echo("web").await])]);
    let (listener, address) = listen().await;
    let listener = listener.into_std().unwrap();
    let start = || {
        let proxy = Proxy::new();
        let stop = CancellationToken::new();
        proxy.configure(config.clone());
        let listener = TcpListener::from_std(listener.try_clone().unwrap()).unwrap();
        let guard = stop.clone().drop_guard();
        let serve = async move { proxy.serve(listener, false, stop).await };
        (guard, tokio::spawn(serve))
    };
    let mut current = start();
    let load = Load::start(address);
    for _ in 0..10 {
        load.advance().await;
        let (guard, serving) = std::mem::replace(&mut current, start());
        drop(guard);
        with_timeout(serving).await.unwrap();
    }
    load.advance().await;
    load.finish().await;
}

#[tokio::test]
async fn a_stopping_proxy_announces_the_close_or_waits_before_it() {
    let limits = Limits {
        stop_delay: SHORT * 5,
        ..limits()
    };
    let fixture = TestProxy::with(limits, config(Vec::new())).await;
    let mut used = fixture.begin(GET).await;
    let mut unused = fixture.begin(GET).await;
    assert_eq!(used.message().await.header("connection"), "");
    unused.message().await;
    fixture.stop.cancel();
    assert_eq!(used.round_trip(GET).await.header("connection"), "close");
    assert_eq!(used.read_until_closed().await, "");
    assert_eq!(unused.read_until_closed().await, "");
    drop((used, unused));
    with_timeout(fixture.serving).await.unwrap();
}
