//! Tests of the connection pool.

use super::*;

const MAX: usize = 1 << 20;

fn pool(endpoint: &Endpoint) -> Pool {
    Pool::new(endpoint, PoolOptions::default())
}

async fn request(pool: &Pool, node: &str) -> Result<Bytes, CallError> {
    let deadline = Duration::from_secs(2);
    pool.call(node, ECHO, Bytes::from_static(b"?"), deadline, MAX)
        .await
}

#[tokio::test]
async fn callers_share_one_connection_and_one_dial() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let pool = pool(&client);
    pool.set_address("m1", address(&server));
    let calls = (0..50).map(|_| pool.call("m1", ECHO, Bytes::from_static(b"?"), WAIT_LIMIT, MAX));
    for response in futures::future::join_all(calls).await {
        assert_eq!(response.unwrap(), "?");
    }
    assert_eq!(client.stats().connections, 1);
    assert_eq!(server.stats().connections, 1);
}

#[tokio::test]
async fn each_protocol_has_its_own_connection() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("m2", Role::Manager);
    let pool = pool(&client);
    pool.set_address("m1", address(&server));
    let one = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    let two = pool.get("m1", CONTROL, WAIT_LIMIT).await.unwrap();
    assert_eq!((one.alpn(), two.alpn()), (ECHO, CONTROL));
    assert_eq!(client.stats().connections, 2);
}

#[tokio::test]
async fn an_unused_connection_closes_once_nobody_holds_it_and_is_dialled_again() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("m2", Role::Manager);
    let pool = pool(&client);
    pool.set_address("m1", address(&server));
    let held = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    pool.get("m1", CONTROL, WAIT_LIMIT).await.unwrap();
    pool.drop_unused(CONTROL, Duration::from_secs(3_600));
    pool.drop_unused(ECHO, Duration::ZERO);
    assert_eq!(held.lost(), None);
    assert_eq!(client.stats().connections, 2);
    drop(held);
    assert_eq!(client.stats().connections, 1);
    assert_eq!(request(&pool, "m1").await.unwrap(), "?");
    assert_eq!(client.stats().connections, 2);
}

#[tokio::test]
async fn a_dropped_connection_is_dialled_again_and_stays_open_for_its_holders() {
    let (_server, pool) = pool_for(echo_routes());
    let held = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    pool.drop_connection("m1", CONTROL);
    pool.drop_connection("m3", ECHO);
    assert_eq!(request(&pool, "m1").await.unwrap(), "?");
    assert_eq!(pool.door().stats().connections, 1);
    pool.drop_connection("m1", ECHO);
    assert_eq!(request(&pool, "m1").await.unwrap(), "?");
    assert_eq!(pool.door().stats().connections, 2);
    assert_eq!(held.lost(), None);
}

#[tokio::test]
async fn a_node_without_an_address_is_an_error_at_once() {
    let cluster = Cluster::new("c1");
    let client = cluster.endpoint("w1", Role::Worker);
    let error = request(&pool(&client), "m1").await.unwrap_err();
    let expected = DialError::NoAddress {
        node_id: "m1".to_owned(),
    };
    assert_eq!(error, CallError::NoConnection(expected));
}

#[tokio::test]
async fn a_node_that_moved_is_called_at_its_new_address() {
    let cluster = Cluster::new("c1");
    let old = cluster.serving_manager("m1");
    let new = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let pool = pool(&client);
    pool.set_address("m1", address(&old));
    let before = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    pool.set_address("m1", address(&new));
    let after = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    assert_eq!(before.peer().addr, address(&old));
    assert_eq!(after.peer().addr, address(&new));
}

#[tokio::test]
async fn a_connection_that_was_closed_is_replaced() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let pool = pool(&client);
    pool.set_address("m1", address(&server));
    let first = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    server.disconnect("w1");
    WAIT.within("the event is reported", first.closed()).await;
    assert_eq!(request(&pool, "m1").await.unwrap(), "?");
}

#[tokio::test]
async fn refusals_reach_every_caller() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let pool = pool(&client);
    pool.set_address("m1", address(&server));
    let gets = (0..10).map(|_| pool.get("m1", CONTROL, WAIT_LIMIT));
    for result in futures::future::join_all(gets).await {
        let error = result.unwrap_err();
        assert!(
            matches!(
                error,
                DialError::Refused {
                    code: RefusalCode::ManagerRequired,
                    ..
                }
            ),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn call_to_a_dead_node_fails_at_the_callers_deadline() {
    let cluster = Cluster::new("c1");
    let client = cluster.endpoint("w1", Role::Worker);
    let silent_socket = std::net::UdpSocket::bind(loopback()).unwrap();
    let pool = pool(&client);
    pool.set_address("m1", silent_socket.local_addr().unwrap());
    let deadline = Duration::from_millis(50);
    let pending_call = pool.call("m1", ECHO, Bytes::new(), deadline, MAX);
    let error = WAIT.within("the deadline", pending_call).await.unwrap_err();
    assert!(
        matches!(
            error,
            CallError::NoConnection(DialError::Unreachable { .. })
        ),
        "{error:?}"
    );
    assert!(error.was_not_carried_out());
}

#[tokio::test]
async fn pool_reconnects_to_a_peer_restarted_on_the_same_port() {
    assert_reconnects_after_restart(Killable::start).await;
}

#[tokio::test]
async fn pool_reconnects_after_the_first_restart_of_a_joined_peer() {
    assert_reconnects_after_restart(Killable::join).await;
}

async fn assert_reconnects_after_restart(start: fn(NodeIdentity, Limits) -> Killable) {
    let cluster = Cluster::new("c1");
    let identity = cluster.identity("m1", Role::Manager);
    let first = start(identity.clone(), long_idle_limits());
    let client = endpoint_with(cluster.identity("w1", Role::Worker), long_idle_limits());
    let pool = pool(&client);
    pool.set_address("m1", first.address);
    let old = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    let address = first.address;
    first.kill();
    let error = request(&pool, "m1").await.unwrap_err();
    // The variant depends on when the client notices that the server is gone.
    assert!(
        matches!(
            error,
            CallError::Timeout { .. }
                | CallError::Lost(_)
                | CallError::NotSent(_)
                | CallError::NoConnection(_)
        ),
        "{error:?}"
    );

    let _second = rebind(identity, address).await;
    let retrying = async {
        while request(&pool, "m1").await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    WAIT.within("an answer", retrying).await;
    // The connection ended by a stateless reset, not a timeout, although the killed peer could not
    // close it.
    assert_eq!(old.lost(), Some(ConnectionLost::Reset));
}

/// Returns limits with an idle timeout so long that only a reset can end a connection during a
/// test.
fn long_idle_limits() -> Limits {
    Limits {
        idle_timeout: Duration::from_secs(300),
        keep_alive: Duration::from_millis(50),
        ..Limits::default()
    }
}

/// Binds the address again, retrying until the old runtime's last task has released the socket.
async fn rebind(identity: NodeIdentity, address: SocketAddr) -> Endpoint {
    let binding = async {
        loop {
            let credentials = Credentials::new(identity.clone()).unwrap();
            match Endpoint::bind_with(address, credentials, long_idle_limits()) {
                Ok(endpoint) => return endpoint,
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    let endpoint = WAIT.within("the port is free", binding).await;
    endpoint.serve(echo_routes()).unwrap();
    endpoint
}

/// Starts a server with `router`, and returns it with a pool that knows it as `m1`.
fn pool_for(router: Router) -> (Endpoint, Pool) {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    server.serve(router).unwrap();
    let pool = pool(&cluster.endpoint("m2", Role::Manager));
    pool.set_address("m1", address(&server));
    (server, pool)
}

async fn lasting_call(pool: &Pool, request: Bytes) -> Result<Bytes, CallError> {
    pool.call_on_lasting_stream("m1", ECHO, request, WAIT_LIMIT, MAX)
        .await
}

#[tokio::test]
async fn calls_of_all_sizes_share_a_lasting_stream() {
    let (_server, pool) = pool_for(echo_routes());
    for size in [0, 1, 5, 65_536, 1 << 20, 3] {
        let request: Bytes = (0..size).map(|n: u32| n as u8).collect();
        assert_eq!(lasting_call(&pool, request.clone()).await, Ok(request));
    }
    let connection = pool.get("m1", ECHO, WAIT_LIMIT).await.unwrap();
    let (next, _) = connection.open_bi().await.unwrap();
    assert_eq!(next.id().index(), 1);
}

#[tokio::test]
async fn a_slow_call_on_a_lasting_stream_neither_delays_nor_answers_the_next() {
    let release = Arc::new(tokio::sync::Notify::new());
    let released = Arc::clone(&release);
    let router = Router::new().route(ECHO, Access::Node, move |connection| {
        let released = Arc::clone(&released);
        let handler = move |_, request: Bytes| {
            let released = Arc::clone(&released);
            async move {
                if request == "slow" {
                    released.notified().await;
                }
                request
            }
        };
        async move {
            serve_calls(connection, 8, MAX, handler).await;
        }
    });
    let (_server, pool) = pool_for(router);
    assert_eq!(lasting_call(&pool, "first".into()).await.unwrap(), "first");
    let mut slow = Box::pin(lasting_call(&pool, "slow".into()));
    assert!(futures::poll!(&mut slow).is_pending());
    assert_eq!(lasting_call(&pool, "fast".into()).await.unwrap(), "fast");
    drop(slow);
    release.notify_one();
    for request in ["next", "last"] {
        assert_eq!(lasting_call(&pool, request.into()).await.unwrap(), request);
    }
}

#[tokio::test]
async fn lasting_calls_work_with_a_server_that_ends_each_stream_after_one_call() {
    for is_end_late in [false, true] {
        let router = Router::new().route(ECHO, Access::Node, move |connection| async move {
            while let Ok(mut stream) = connection.accept_framed(MAX).await {
                let request = stream.recv().await.unwrap().unwrap();
                stream.send(request).await.unwrap();
                if is_end_late {
                    // The client has already sent its next request when the stream ends.
                    let _ = stream.recv().await;
                }
            }
        });
        let (_server, pool) = pool_for(router);
        for request in ["one", "two", "three"] {
            assert_eq!(lasting_call(&pool, request.into()).await.unwrap(), request);
        }
    }
}
