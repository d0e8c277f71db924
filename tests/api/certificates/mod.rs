//! The certificate issuer, with the cluster's CA and against a mock ACME server.

mod acme_server;

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::json;
use swarmr_control::daemon::Control as _;
use swarmr_protocol::load::{NodeLoad, ProxyStatus};
use swarmr_spec::routing::{LABEL, Routing};
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::command::RaiseLevel;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::routing::{IssueFailure, IssuedCertificate};
use swarmr_state::{ClusterVersion, Op};

use self::acme_server::{AcmeServer, TOKEN};
use super::harness::{Server, WAIT, service};

const HOST: &str = "shop.test";

/// Upgrades all nodes, and the cluster to the level that routes and webhook formats need.
pub(super) fn upgrade(server: &Server) {
    let state = server.control.state();
    let nodes = state.nodes().map(|node| {
        let mut description = node.description.clone();
        description.release = Some(Release::of_this_program());
        (node.id, description)
    });
    server.control.apply(Op::RaiseLevel(Box::new(RaiseLevel {
        level: ClusterVersion::THIRD,
        seen: state.index(),
        nodes: nodes.collect(),
    })));
}

fn set_routing(server: &Server, edit: impl FnOnce(&mut Routing)) {
    let state = server.control.state();
    let cluster = state.cluster().unwrap();
    let mut spec = cluster.spec.clone();
    edit(
        spec.swarmr
            .get_or_insert_default()
            .routing
            .get_or_insert_default(),
    );
    server.control.apply(Op::UpdateCluster {
        version: cluster.meta.version,
        spec: Box::new(spec),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    });
}

fn use_directory(server: &Server, acme: &AcmeServer) {
    set_routing(server, |routing| {
        routing.acme_directory = Some(acme.directory.clone());
        routing.acme_root = Some(acme.root.clone());
    });
}

/// Makes a node report that its proxy has the assignment of this log index.
fn report_proxy(server: &Server, node: NodeId, index: u64) {
    let load = NodeLoad {
        proxy: Some(ProxyStatus {
            index,
            problems: Vec::new(),
        }),
        ..NodeLoad::default()
    };
    server.control.loads.lock().unwrap().insert(node, load);
}

/// Starts a manager that uses `acme`, and whose proxy is always up to date.
fn manager(acme: &AcmeServer) -> Server {
    manager_with_workers(acme, &[])
}

fn manager_with_workers(acme: &AcmeServer, workers: &[NodeId]) -> Server {
    let server = Server::manager();
    for worker in workers {
        server.control.add_worker(*worker, "worker");
    }
    upgrade(&server);
    use_directory(&server, acme);
    report_proxy(
        &server,
        server.control.consensus().leader.unwrap(),
        u64::MAX,
    );
    server
}

async fn add_route(server: &Server, host: &str, tls: &str) {
    let mut spec = service(&host.replace('.', "-"), "nginx");
    spec["Labels"] = json!({LABEL: format!("{host}=80,tls={tls}")});
    server.post("/services/create", &spec).await.expect(201);
}

async fn issued(server: &Server, host: &str) -> IssuedCertificate {
    WAIT.poll(|| {
        server
            .control
            .state()
            .route_certificate(host)?
            .issued
            .clone()
    })
    .await
}

async fn failure(server: &Server) -> IssueFailure {
    WAIT.poll(|| {
        server
            .control
            .state()
            .route_certificate(HOST)?
            .failure
            .clone()
    })
    .await
}

#[tokio::test]
async fn private_names_get_certificates_while_acme_waits_for_a_proxy() {
    let server = Server::manager();
    let acme = AcmeServer::start().await;
    upgrade(&server);
    use_directory(&server, &acme);
    add_route(&server, HOST, "acme").await;
    for host in ["a.localhost", "b.localhost"] {
        add_route(&server, host, "auto").await;
        let pem = issued(&server, host).await.pem();
        let pem = std::str::from_utf8(pem.expose()).unwrap();
        assert_eq!(swarmr_proxy::check_certificate(pem, host), Ok(()));
    }
    assert!(server.control.state().route_authority().is_some());
    assert_eq!(acme.lock().requests, 0);
}

#[tokio::test]
async fn validation_waits_for_every_proxy_and_survives_rejected_nonces() {
    let acme = AcmeServer::start().await;
    acme.lock().bad_nonces = 4;
    let worker = NodeId::from_bits(77);
    let server = manager_with_workers(&acme, &[worker]);
    report_proxy(&server, worker, 0);
    add_route(&server, HOST, "acme").await;
    let challenge = WAIT
        .poll(|| server.control.state().route_challenge(HOST).cloned())
        .await;
    assert_eq!(challenge.token, TOKEN);
    assert!(challenge.answer.starts_with("t0ken."), "{challenge:?}");
    let index = server.control.state().index();
    let requests = acme.lock().requests;

    // Another certificate is issued in the meantime, so the order had the time to go on.
    add_route(&server, "a.localhost", "auto").await;
    issued(&server, "a.localhost").await;
    assert_eq!(acme.lock().requests, requests);
    report_proxy(&server, worker, index);
    assert_eq!(issued(&server, HOST).await.issuer, acme.directory);
    assert_eq!(server.control.state().route_challenge(HOST), None);
    let acme_state = acme.lock();
    assert_eq!(
        (
            acme_state.accounts.len(),
            acme_state.orders,
            acme_state.validations
        ),
        (1, 1, 1)
    );
}

#[tokio::test]
async fn a_new_leader_renews_with_the_same_account() {
    let acme = AcmeServer::start().await;
    acme.lock().lifetime = Duration::from_secs(9);
    let old = manager(&acme);
    add_route(&old, HOST, "acme").await;
    let first = issued(&old, HOST).await;
    acme.lock().lifetime = Duration::from_secs(3600);
    let new = manager(&acme);
    let orders = acme.lock().orders;
    new.control.take_over(&old.control);
    old.stop().await;
    set_routing(&new, |routing| {
        routing.acme_email = Some("ops@shop.test".to_owned())
    });
    let second = WAIT.poll(|| {
        let issued = new.control.state().route_certificate(HOST)?.issued.clone();
        issued.filter(|it| *it != first)
    });
    let second = second.await;
    assert!(second.not_before - first.not_before >= Nanos::from_secs(6));
    assert_ne!(second.key, first.key);
    let acme_state = acme.lock();
    assert_eq!(acme_state.accounts, [json!(["mailto:ops@shop.test"])]);
    assert_eq!(acme_state.orders, orders + 1);
}

async fn reissued(server: &Server, previous: &IssuedCertificate) -> IssuedCertificate {
    WAIT.poll(|| {
        let issued = server
            .control
            .state()
            .route_certificate(HOST)?
            .issued
            .clone();
        issued.filter(|it| it != previous)
    })
    .await
}

#[tokio::test]
async fn renewal_information_brings_a_renewal_forward() {
    let acme = AcmeServer::start().await;
    acme.lock().wants_renewal = true;
    let server = manager(&acme);
    server.control.raise_level();
    add_route(&server, HOST, "acme").await;
    let first = issued(&server, HOST).await;
    assert_eq!(acme.lock().order["replaces"], json!(null));
    assert_ne!(reissued(&server, &first).await.key, first.key);
    let acme_state = acme.lock();
    assert!(
        acme_state.order["replaces"].is_string(),
        "{}",
        acme_state.order
    );
    assert!(acme_state.revoked.is_empty());
}

#[tokio::test]
async fn an_emergency_rotation_replaces_the_account_and_revokes_certificates() {
    let acme = AcmeServer::start().await;
    let server = manager(&acme);
    server.control.raise_level();
    add_route(&server, HOST, "acme").await;
    let first = issued(&server, HOST).await;
    server.control.rotate_in_emergency();

    assert_ne!(reissued(&server, &first).await.key, first.key);
    let revoked = WAIT.poll(|| acme.lock().revoked.pop()).await;
    let leaf = CertificateDer::from_pem_slice(first.chain.as_bytes()).unwrap();
    assert_eq!(revoked, leaf.as_ref());
    let acme_state = acme.lock();
    assert_eq!(
        (acme_state.deactivations, acme_state.accounts.len()),
        (1, 2)
    );
}

#[tokio::test]
async fn a_failed_validation_is_reported_with_its_reason() {
    let acme = AcmeServer::start().await;
    acme.lock().fails_validation = true;
    let server = manager(&acme);
    add_route(&server, HOST, "acme").await;
    let message = "the ACME server reported connection: as the test asked";
    assert_eq!(failure(&server).await.message, message);
    let status = server.get("/swarmr/v1/status").await.expect(200).json();
    let what = format!("cannot obtain the certificate of {HOST}: {message}");
    assert!(status["problems"].to_string().contains(&what), "{status}");
}

#[tokio::test]
async fn a_rate_limit_is_respected_until_the_directory_changes() {
    let limited = AcmeServer::start().await;
    let other = AcmeServer::start().await;
    limited.lock().refuses_order = Some("rateLimited");
    let server = manager(&limited);
    let start = server.control.now();
    add_route(&server, HOST, "acme").await;
    let failure = failure(&server).await;
    assert!(failure.message.contains("rateLimited"), "{failure:?}");
    assert!(
        failure.retry_at - start >= Nanos::from_secs(86_400),
        "{failure:?}"
    );
    use_directory(&server, &other);
    assert_eq!(issued(&server, HOST).await.issuer, other.directory);
    assert_eq!((limited.lock().orders, other.lock().accounts.len()), (0, 1));
}

#[tokio::test]
async fn an_account_that_the_server_has_lost_is_registered_again() {
    let acme = AcmeServer::start().await;
    acme.lock().refuses_order = Some("accountDoesNotExist");
    let server = manager(&acme);
    add_route(&server, HOST, "acme").await;
    issued(&server, HOST).await;
    assert_eq!(acme.lock().accounts.len(), 2);
    let state = server.control.state();
    let stored = state.acme_account().unwrap().credentials.expose();
    assert!(String::from_utf8_lossy(stored).contains("/account/2"));
}

#[tokio::test]
async fn a_certificate_is_removed_when_it_is_due_and_has_no_route() {
    let acme = AcmeServer::start().await;
    acme.lock().lifetime = Duration::from_secs(9);
    let server = manager(&acme);
    add_route(&server, HOST, "acme").await;
    let certificate = issued(&server, HOST).await;
    server
        .http_request("DELETE", "/services/shop-test", "")
        .await
        .expect(200);
    WAIT.poll(|| {
        server
            .control
            .state()
            .route_certificate(HOST)
            .is_none()
            .then_some(())
    })
    .await;
    assert!(server.control.now() - certificate.not_before >= Nanos::from_secs(6));
}
