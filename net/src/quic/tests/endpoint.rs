//! Tests of binding, dialling and closing an endpoint.

use super::*;

#[tokio::test]
async fn endpoint_can_call_itself() {
    let cluster = Cluster::new("c1");
    let endpoint = cluster.serving_manager("m1");
    let connection = endpoint
        .connect(address(&endpoint), "m1", CONTROL, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(call_text(&connection, "me").await.unwrap(), "me");
}

#[tokio::test]
async fn wildcard_endpoint_serves_and_dials() {
    let cluster = Cluster::new("c1");
    let wildcard = "0.0.0.0:0".parse().unwrap();
    let credentials = Credentials::new(cluster.identity("m1", Role::Manager)).unwrap();
    let server = Endpoint::bind(wildcard, credentials).unwrap();
    server.serve(echo_routes()).unwrap();
    let port = address(&server).port();
    let client = cluster.endpoint("w1", Role::Worker);
    client.serve(echo_routes()).unwrap();
    let outbound = client
        .connect(format!("127.0.0.1:{port}"), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(call_text(&outbound, "there").await.unwrap(), "there");
    let back = server
        .connect(address(&client), "w1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(call_text(&back, "back").await.unwrap(), "back");
}

#[tokio::test]
async fn host_names_are_resolved_and_invalid_addresses_reported() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let port = address(&server).port();
    let named = client
        .connect(format!("localhost:{port}"), "m1", ECHO, WAIT_LIMIT)
        .await;
    assert!(named.is_ok(), "{named:?}");
    for bad in ["no-port", "127.0.0.1:99999", ""] {
        let error = client
            .connect(bad, "m1", ECHO, WAIT_LIMIT)
            .await
            .unwrap_err();
        assert!(
            matches!(&error, DialError::Unreachable { address, .. } if address == bad),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn absent_peer_is_reported_within_the_deadline() {
    let cluster = Cluster::new("c1");
    let client = cluster.endpoint("w1", Role::Worker);
    let silent_socket = std::net::UdpSocket::bind(loopback()).unwrap();
    let target = silent_socket.local_addr().unwrap();
    let dialling = client.connect(target, "m1", ECHO, Duration::from_millis(50));
    let error = WAIT.within("the deadline", dialling).await.unwrap_err();
    assert!(
        matches!(&error, DialError::Unreachable { reason, .. } if reason.contains(&target.port().to_string())),
        "{error:?}"
    );
}

#[tokio::test]
async fn closing_notifies_peers_stops_handlers_and_frees_the_port() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let port = address(&server);
    let client = cluster.endpoint("w1", Role::Worker);
    let connection = client.connect(port, "m1", ECHO, WAIT_LIMIT).await.unwrap();
    WAIT.within("the close", server.close(Duration::from_secs(5)))
        .await;
    let lost = WAIT
        .within("the event is reported", connection.closed())
        .await;
    assert!(
        matches!(&lost, ConnectionLost::ByPeer(refusal) if refusal.code == RefusalCode::ShuttingDown),
        "{lost:?}"
    );
    let error = server
        .connect(address(&client), "w1", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert_eq!(error, DialError::Closed);
    drop(server);
    WAIT.until("the port is free", || {
        std::net::UdpSocket::bind(port).is_ok()
    })
    .await;
}

#[tokio::test]
async fn stuck_handler_is_dropped_when_the_endpoint_closes() {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    let alive = Arc::new(());
    let captured = Arc::clone(&alive);
    let router = Router::new().route(ECHO, Access::Node, move |connection| {
        let captured = Arc::clone(&captured);
        async move {
            std::future::pending::<()>().await;
            drop((captured, connection));
        }
    });
    server.serve(router).unwrap();
    let client = cluster.endpoint("w1", Role::Worker);
    let _connection = client
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    WAIT.until("the handler runs", || Arc::strong_count(&alive) == 3)
        .await;
    WAIT.within("the close", server.close(Duration::from_millis(50)))
        .await;
    assert_eq!(Arc::strong_count(&alive), 1);
}

#[tokio::test]
async fn handler_does_not_keep_the_endpoint_alive() {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    let port = address(&server);
    let captured = server.clone();
    let router = Router::new().route(ECHO, Access::Node, move |connection| {
        let captured = captured.clone();
        async move { drop((captured, connection)) }
    });
    server.serve(router).unwrap();
    WAIT.within("the close", server.close(WAIT_LIMIT)).await;
    drop(server);
    WAIT.until("the port is free", || {
        std::net::UdpSocket::bind(port).is_ok()
    })
    .await;
}

#[tokio::test]
async fn draining_connection_does_not_hold_the_port() {
    let cluster = Cluster::new("c1");
    // A connection drains for several round trips, and this estimate stays until the peer responds.
    let limits = Limits {
        initial_rtt: WAIT_LIMIT,
        ..Limits::default()
    };
    let endpoint = endpoint_with(cluster.identity("w1", Role::Worker), limits);
    let port = address(&endpoint);
    let silent = std::net::UdpSocket::bind(loopback()).unwrap();
    let peer = silent.local_addr().unwrap();
    let dial = endpoint.connect(peer, "m1", ECHO, Duration::from_millis(20));
    assert!(dial.await.is_err());
    endpoint.close(Duration::from_millis(20)).await;
    assert_eq!(endpoint.shared().endpoint.open_connections(), 1);
    drop(endpoint);
    WAIT.until("the port is free", || {
        std::net::UdpSocket::bind(port).is_ok()
    })
    .await;
}

#[tokio::test]
async fn dropping_the_last_handle_closes_the_endpoint() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let port = address(&server);
    let client = cluster.endpoint("w1", Role::Worker);
    let connection = client.connect(port, "m1", ECHO, WAIT_LIMIT).await.unwrap();
    drop(server);
    WAIT.within("the event is reported", connection.closed())
        .await;
    WAIT.until("the port is free", || {
        std::net::UdpSocket::bind(port).is_ok()
    })
    .await;
}

#[tokio::test]
async fn routes_can_be_replaced_while_connections_stay() {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    server
        .serve(Router::new().route(ECHO, Access::Node, echo))
        .unwrap();
    let client = cluster.endpoint("m2", Role::Manager);
    let connect = |alpn| client.connect(address(&server), "m1", alpn, WAIT_LIMIT);
    let before = connect(ECHO).await.unwrap();
    let error = connect(CONTROL).await.unwrap_err();
    assert!(
        matches!(
            error,
            DialError::Refused {
                code: RefusalCode::UnknownProtocol,
                ..
            }
        ),
        "{error:?}"
    );
    server
        .serve(Router::new().route(CONTROL, Access::Manager, echo))
        .unwrap();
    assert!(connect(CONTROL).await.is_ok());
    let error = connect(ECHO).await.unwrap_err();
    assert!(
        matches!(
            error,
            DialError::Refused {
                code: RefusalCode::UnknownProtocol,
                ..
            }
        ),
        "{error:?}"
    );
    assert_eq!(call_text(&before, "still").await.unwrap(), "still");
}

#[tokio::test]
async fn a_port_in_use_is_named() {
    let taken = std::net::UdpSocket::bind(loopback()).unwrap();
    let address = taken.local_addr().unwrap();
    let error = Endpoint::bind_anonymous(address).unwrap_err();
    assert!(error.to_string().contains(&address.to_string()));
    assert_eq!(error.source.kind(), std::io::ErrorKind::AddrInUse);
}

#[tokio::test]
async fn unresponsive_peer_is_lost_after_the_idle_timeout() {
    let cluster = Cluster::new("c1");
    let limits = Limits {
        keep_alive: Duration::from_millis(50),
        idle_timeout: Duration::from_millis(300),
        ..Limits::default()
    };
    let server = Killable::start(cluster.identity("m1", Role::Manager), Limits::default());
    let client = endpoint_with(cluster.identity("w1", Role::Worker), limits);
    let connection = client
        .connect(server.address, "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    server.kill();
    let lost = WAIT.within("the loss", connection.closed()).await;
    assert_eq!(lost, ConnectionLost::Silent);
}
