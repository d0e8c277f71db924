//! Tests of authentication and per-protocol authorization.

use super::*;

#[tokio::test]
async fn connect_verifies_the_expected_node_id() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let connection = client
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    let peer = connection.peer();
    assert_eq!(peer.node_id(), Some("m1"));
    assert_eq!(peer.identity.as_ref().unwrap().role, Role::Manager);
    assert_eq!(peer.addr, address(&server));
    assert_eq!(call_text(&connection, "hello").await.unwrap(), "hello");
}

#[tokio::test]
async fn server_sees_the_client_identity() {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    let echo_identity = |peer: Arc<Peer>, _request| async move {
        Bytes::from(peer.node_id().unwrap_or("nobody").to_owned())
    };
    let router = Router::new().route(ECHO, Access::Anonymous, move |connection| async move {
        serve_calls(connection, 4, 100, echo_identity).await;
    });
    server.serve(router).unwrap();
    let client = cluster.endpoint("w1", Role::Worker);
    let known = client
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(call_text(&known, "who am I").await.unwrap(), "w1");
    let unknown = client
        .connect_pinned(address(&server), cluster.ca.digest(), ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(call_text(&unknown, "who am I").await.unwrap(), "nobody");
}

#[tokio::test]
async fn unexpected_node_id_is_rejected() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let error = client
        .connect(address(&server), "m2", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert_eq!(
        error,
        DialError::WrongNode {
            address: address(&server).to_string(),
            expected: "m2".to_owned(),
            got: "m1".to_owned()
        }
    );
}

#[tokio::test]
async fn a_worker_cannot_reach_a_manager_route_and_its_handler_never_runs() {
    let cluster = Cluster::new("c1");
    let server = cluster.endpoint("m1", Role::Manager);
    let (router, runs) = with_counting_route(Router::new(), CONTROL, Access::Manager);
    server.serve(router).unwrap();

    let worker = cluster.endpoint("w1", Role::Worker);
    let error = worker
        .connect(address(&server), "m1", CONTROL, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, DialError::Refused { code: RefusalCode::ManagerRequired, text, .. } if text.contains("worker")),
        "{error:?}"
    );
    assert_eq!(runs.load(Ordering::SeqCst), 0);

    let manager = cluster.endpoint("m2", Role::Manager);
    let connection = manager
        .connect(address(&server), "m1", CONTROL, WAIT_LIMIT)
        .await
        .unwrap();
    WAIT.until("the handler runs", || runs.load(Ordering::SeqCst) == 1)
        .await;
    drop(connection);
}

#[tokio::test]
async fn without_a_certificate_only_anonymous_routes_are_open() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let foreign = Endpoint::bind_anonymous(loopback()).unwrap();
    let digest = cluster.ca.digest();
    for alpn in [ECHO, CONTROL] {
        let error = foreign
            .connect_pinned(address(&server), digest, alpn, WAIT_LIMIT)
            .await
            .unwrap_err();
        assert!(
            matches!(
                error,
                DialError::Refused {
                    code: RefusalCode::CertificateRequired,
                    ..
                }
            ),
            "{alpn}: {error:?}"
        );
    }
    let connection = foreign
        .connect_pinned(address(&server), digest, OPEN, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(call_text(&connection, "hello").await.unwrap(), "hello");
    assert_eq!(server.stats().anonymous, 1);
}

#[tokio::test]
async fn nodes_of_two_clusters_refuse_each_other() {
    let ours = Cluster::new("c1");
    let theirs = Cluster::new("c2");
    let server = ours.serving_manager("m1");
    let foreign = theirs.endpoint("m1", Role::Manager);
    let error = foreign
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(matches!(error, DialError::NotTrusted { .. }), "{error:?}");

    // A client that trusts the server's root is still refused by the server.
    let both = format!("{}{}", theirs.ca.root_pem(), ours.ca.root_pem());
    let identity = theirs.identity_trusting("m1", Role::Manager, &both);
    let trusting = endpoint_with(identity, Limits::default());
    for alpn in [OPEN, ECHO, CONTROL] {
        let error = trusting
            .connect(address(&server), "m1", alpn, WAIT_LIMIT)
            .await
            .unwrap_err();
        assert!(
            matches!(
                error,
                DialError::NotTrusted { .. } | DialError::NotTrustedThere { .. }
            ),
            "{alpn}: {error:?}"
        );
    }
    assert_eq!(server.stats().connections, 0);
}

#[tokio::test]
async fn a_certificate_of_the_same_cluster_id_but_another_root_is_refused() {
    let ours = Cluster::new("c1");
    let theirs = Cluster::new("c1");
    let server = ours.serving_manager("m1");
    let both = format!("{}{}", theirs.ca.root_pem(), ours.ca.root_pem());
    let identity = theirs.identity_trusting("m2", Role::Manager, &both);
    let forger = endpoint_with(identity, Limits::default());
    let error = forger
        .connect(address(&server), "m1", OPEN, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(error, DialError::NotTrustedThere { .. }),
        "{error:?}"
    );
}

#[tokio::test]
async fn dialing_any_manager_rejects_workers() {
    let cluster = Cluster::new("c1");
    let manager = cluster.serving_manager("m1");
    let worker = cluster.endpoint("w1", Role::Worker);
    worker.serve(echo_routes()).unwrap();
    let client = cluster.endpoint("w2", Role::Worker);
    let connection = client
        .connect_any_manager(address(&manager), ECHO, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(connection.peer().node_id(), Some("m1"));
    let error = client
        .connect_any_manager(address(&worker), ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, DialError::NotManager { got, .. } if got == "w1"),
        "{error:?}"
    );
}

#[tokio::test]
async fn unsupported_protocol_is_reported() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let client = cluster.endpoint("w1", Role::Worker);
    let error = client
        .connect(address(&server), "m1", "test-unknown/1", WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, DialError::Refused { code: RefusalCode::UnknownProtocol, text, .. } if text.contains("test-unknown/1")),
        "{error:?}"
    );
}

#[tokio::test]
async fn an_expired_certificate_is_refused_in_both_directions() {
    let cluster = Cluster::new("c1");
    let key = NodeKey::generate().unwrap();
    let day = Duration::from_secs(24 * 3600);
    let chain = cluster
        .ca
        .issue(
            &key.csr().unwrap(),
            "old",
            Role::Worker,
            "c1",
            Duration::from_secs(1),
            SystemTime::now() - day / 2,
        )
        .unwrap();
    let expired = NodeIdentity::from_pem(&chain, key, cluster.ca.root_pem()).unwrap();
    let old = endpoint_with(expired, Limits::default());
    old.serve(echo_routes()).unwrap();
    let server = cluster.serving_manager("m1");
    let error = old
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(error, DialError::NotTrustedThere { .. }),
        "{error:?}"
    );
    let error = server
        .connect(address(&old), "old", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, DialError::NotTrusted { reason, .. } if reason.contains("expired")),
        "{error:?}"
    );
}
