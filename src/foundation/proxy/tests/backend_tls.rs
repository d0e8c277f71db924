//! Backends that speak HTTPS.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use super::protocols::{SWITCH, UPGRADE};
use super::support::*;
use crate::config::BackendTls;
use crate::{Route, check_roots};

fn acceptor(name: &str) -> TlsAcceptor {
    let [issuer, key, leaf] = pem_blocks(name);
    let chain = [leaf, issuer].map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain.into(), key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config).into()
}

/// Like [`echo`], with a certificate for inner.test.
async fn secure_echo() -> SocketAddr {
    let (listener, address) = listen().await;
    let acceptor = acceptor("inner.test");
    tokio::spawn(async move {
        while let Ok((socket, peer)) = listener.accept().await {
            if let Ok(socket) = acceptor.accept(socket).await {
                tokio::spawn(serve_echo("web", socket, peer));
            }
        }
    });
    address
}

/// Without `roots`, the route does not verify.
fn secure_route(host: &str, backend: SocketAddr, roots: Option<String>, name: &str) -> Route {
    let mut route = route(host, &[backend]);
    route.targets[0].tls = Some(BackendTls {
        insecure: roots.is_none(),
        roots: roots.unwrap_or_default(),
        server_name: Some(name.to_owned()),
    });
    route
}

#[tokio::test]
async fn the_issuer_and_the_name_are_verified_even_if_another_route_has_a_connection() {
    let backend = secure_echo().await;
    let other_root = rcgen::generate_simple_self_signed(["inner.test".to_owned()]).unwrap();
    let mut http2 = secure_route("h2.test", backend, Some(root_pem()), "inner.test");
    http2.targets[0].h2c = true;
    let fixture = TestProxy::new(vec![
        secure_route("insecure.test", backend, None, "other.test"),
        secure_route("right.test", backend, Some(root_pem()), "inner.test"),
        secure_route("name.test", backend, Some(root_pem()), "other.test"),
        secure_route(
            "root.test",
            backend,
            Some(other_root.cert.pem()),
            "inner.test",
        ),
        secure_route("plain.test", echo("web").await, None, "inner.test"),
        http2,
    ])
    .await;
    for (host, target) in [
        ("insecure.test", "/"),
        ("right.test", "/"),
        ("h2.test", "https://h2.test/"),
    ] {
        assert_eq!(fixture.get(host, "/", "").await.header("target"), target);
    }
    for (host, error) in [
        ("name.test", "swarmr; error=tls_certificate_error"),
        ("root.test", "swarmr; error=tls_certificate_error"),
        ("plain.test", "swarmr; error=tls_protocol_error"),
    ] {
        let response = fixture.get(host, "/", "").await;
        assert_eq!(
            (response.status, &*response.header("proxy-status")),
            (502, error)
        );
    }
}

#[tokio::test]
async fn a_route_without_usable_roots_is_reported_and_closed() {
    assert!(check_roots(&root_pem()).is_ok() && check_roots("text").is_err());
    let route = secure_route(
        "a.test",
        echo("web").await,
        Some(String::new()),
        "inner.test",
    );
    let fixture = TestProxy::new(Vec::new()).await;
    let problems = fixture.proxy.configure(config(vec![route]));
    assert!(problems[0].contains("no certificate"), "{problems:?}");
    assert_eq!(fixture.raw(GET).await.status, 503);
}

#[tokio::test]
async fn upgrades_and_bodies_that_end_with_the_connection_work_over_tls() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![secure_route("a.test", address, None, "inner.test")]).await;
    let acceptor = acceptor("inner.test");
    let accept = async || {
        let socket = with_timeout(listener.accept()).await.unwrap().0;
        let mut backend = RawConnection(with_timeout(acceptor.accept(socket)).await.unwrap());
        backend.head().await;
        backend
    };
    let mut client = fixture.begin(UPGRADE).await;
    let mut backend = accept().await;
    backend.send(SWITCH).await;
    assert_eq!(client.head().await.status, 101);
    client.send("ping.").await;
    assert_eq!(backend.read_through(".").await, "ping.");

    let mut client = fixture.begin(GET).await;
    accept().await.send("HTTP/1.0 200 OK\r\n\r\nend").await;
    client.read_through("end\r\n0\r\n\r\n").await;
}
