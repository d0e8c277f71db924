//! Tests of joining with only a token.

use super::*;
use crate::identity::Token;

/// A stand-in for a manager's join handler.
async fn sign(cluster: &Cluster, token: &Token, request: Bytes) -> Bytes {
    let text = String::from_utf8(request.to_vec()).unwrap();
    let (presented, csr) = text.split_once('\n').unwrap();
    if !Token::parse(presented).is_ok_and(|presented| presented.same_secret(token)) {
        return Bytes::new();
    }
    let day = Duration::from_secs(24 * 3600);
    let now = SystemTime::now();
    let chain = cluster
        .ca
        .issue(csr, "new-node", Role::Worker, cluster.id, day, now)
        .unwrap();
    Bytes::from(chain)
}

#[tokio::test]
async fn a_node_joins_with_a_token_and_is_a_member_at_once() {
    let cluster = Arc::new(Cluster::new("c1"));
    let token = Token::generate(cluster.ca.digest());
    let server = cluster.endpoint("m1", Role::Manager);
    let signer = Arc::clone(&cluster);
    let secret = token.clone();
    let router = echo_routes().route(OPEN, Access::Anonymous, move |connection| {
        let signer = Arc::clone(&signer);
        let secret = secret.clone();
        async move {
            let handler = move |_peer, request| {
                let signer = Arc::clone(&signer);
                let secret = secret.clone();
                async move { sign(&signer, &secret, request).await }
            };
            serve_calls(connection, 1, 4096, handler).await;
        }
    });
    server.serve(router).unwrap();

    let joiner = Endpoint::bind_anonymous(loopback()).unwrap();
    let connection = joiner
        .connect_pinned(address(&server), *token.digest(), OPEN, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(connection.peer().node_id(), Some("m1"));
    let key = NodeKey::generate().unwrap();
    let request = Bytes::from(format!("{token}\n{}", key.csr().unwrap()));
    let chain = call(&connection, request, WAIT_LIMIT, 1 << 16)
        .await
        .unwrap();
    let chain = String::from_utf8(chain.to_vec()).unwrap();
    let identity = NodeIdentity::from_pem(&chain, key, cluster.ca.root_pem()).unwrap();
    assert!(identity.trusts(token.digest()));
    joiner.adopt(identity).unwrap();
    joiner.serve(echo_routes()).unwrap();

    let out = joiner
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await;
    assert_eq!(
        call_text(&out.unwrap(), "as a member").await.unwrap(),
        "as a member"
    );
    let back = server
        .connect(address(&joiner), "new-node", ECHO, WAIT_LIMIT)
        .await;
    assert_eq!(
        call_text(&back.unwrap(), "dialled back").await.unwrap(),
        "dialled back"
    );
}

#[tokio::test]
async fn a_manager_under_another_root_than_the_tokens_is_refused() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let joiner = Endpoint::bind_anonymous(loopback()).unwrap();
    for bit in [0, 100, 255] {
        let mut digest = cluster.ca.digest();
        digest[bit / 8] ^= 1 << (bit % 8);
        let error = joiner
            .connect_pinned(address(&server), digest, OPEN, WAIT_LIMIT)
            .await
            .unwrap_err();
        assert!(matches!(error, DialError::WrongRoot { .. }), "{error:?}");
    }
    assert_eq!(server.stats().connections, 0);
}

#[tokio::test]
async fn presenting_the_pinned_root_without_chaining_to_it_is_rejected() {
    let real = Cluster::new("c1");
    let fake = Cluster::new("c1");
    let impostor = fake.identity("m1", Role::Manager);
    let chain = format!("{}{}", impostor.chain_pem(), real.ca.root_pem());
    let impostor =
        NodeIdentity::from_pem(&chain, impostor.key().clone(), fake.ca.root_pem()).unwrap();
    let server = endpoint_with(impostor, Limits::default());
    server.serve(echo_routes()).unwrap();
    let joiner = Endpoint::bind_anonymous(loopback()).unwrap();
    let error = joiner
        .connect_pinned(address(&server), real.ca.digest(), OPEN, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(matches!(error, DialError::NotTrusted { .. }), "{error:?}");
}

#[tokio::test]
async fn worker_cannot_impersonate_a_manager_during_join() {
    let cluster = Cluster::new("c1");
    let worker = cluster.endpoint("w1", Role::Worker);
    worker.serve(echo_routes()).unwrap();
    let joiner = Endpoint::bind_anonymous(loopback()).unwrap();
    let error = joiner
        .connect_pinned(address(&worker), cluster.ca.digest(), OPEN, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(matches!(error, DialError::NotManager { .. }), "{error:?}");
}

#[tokio::test]
async fn endpoint_without_identity_neither_dials_members_nor_accepts() {
    let cluster = Cluster::new("c1");
    let server = cluster.serving_manager("m1");
    let anonymous = Endpoint::bind_anonymous(loopback()).unwrap();
    anonymous.serve(echo_routes()).unwrap();
    let error = anonymous
        .connect(address(&server), "m1", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert_eq!(error, DialError::NoIdentity);
    let error = server
        .connect(address(&anonymous), "x", ECHO, WAIT_LIMIT)
        .await
        .unwrap_err();
    assert!(
        matches!(error, DialError::NotTrustedThere { .. }),
        "{error:?}"
    );
}
