//! Handshakes and certificates.

use http::Request;
use rustls::HandshakeKind;
use rustls::version::{TLS12, TLS13};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::support::*;
use crate::{Config, Route, check_certificate};

async fn start_with_tls() -> (TestProxy, Config) {
    let backend = [echo("web").await];
    let plain = Route {
        tls: false,
        ..route("plain.b.test", &backend)
    };
    let hosts = ["a.test", "*.b.test", "127.0.0.2", "127.0.0.1"];
    let mut config = config(hosts.map(|host| route(host, &backend)).into());
    config.routes[0].redirect = true;
    config.routes.push(plain);
    config.certificates = hosts.map(certificate).into();
    (TestProxy::with(limits(), config.clone()).await, config)
}

#[tokio::test]
async fn both_versions_of_tls_are_served_and_resumed() {
    let (fixture, config) = start_with_tls().await;
    for version in [&TLS12, &TLS13] {
        let connector = connector(version, "http/1.1");
        for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
            let mut client =
                RawConnection(handshake(&connector, &fixture, "a.test").await.unwrap());
            assert_eq!(client.0.get_ref().1.handshake_kind(), Some(kind));
            let response = client.round_trip(GET).await;
            assert_eq!(response.header("got-x-forwarded-proto"), "https");
            assert_eq!(response.header("got-x-forwarded-port"), "443");
            fixture.configure(config.clone());
        }
    }
}

#[tokio::test]
async fn sni_selects_the_certificate() {
    let (fixture, _) = start_with_tls().await;
    let connector = connector(&TLS13, "http/1.1");
    for name in ["x.b.test", "127.0.0.1"] {
        handshake(&connector, &fixture, name).await.unwrap();
    }
    for name in ["c.test", "x.y.b.test"] {
        let error = handshake(&connector, &fixture, name).await.unwrap_err();
        assert!(error.to_string().contains("fatal alert"), "{error}");
    }
}

#[tokio::test]
async fn http2_cannot_reach_a_route_without_tls() {
    let (fixture, _) = start_with_tls().await;
    let socket = handshake(&connector(&TLS13, "h2"), &fixture, "x.b.test").await;
    let mut client = http2(socket.unwrap()).await;
    for (host, status) in [("y.b.test", 200), ("plain.b.test", 421), ("c.test", 404)] {
        let request = Request::get(format!("https://{host}/"));
        assert_eq!(fetch(&mut client, request, "").await.status, status);
    }
}

#[tokio::test]
async fn only_a_usable_certificate_replaces_the_previous_one() {
    let (fixture, mut config) = start_with_tls().await;
    let served = async || {
        let socket = handshake(&connector(&TLS13, "h2"), &fixture, "a.test").await;
        socket.unwrap().get_ref().1.peer_certificates().unwrap()[0].clone()
    };
    let first = served().await;
    config.certificates[0].pem = "nonsense".to_owned();
    let problems = fixture.proxy.configure(config.clone());
    assert!(problems[0].starts_with("The certificate for a.test cannot be used"));
    assert_eq!(served().await, first);
    config.certificates[0] = certificate("a.test");
    fixture.configure(config);
    assert_ne!(served().await, first);
}

#[test]
fn certificates_are_checked_against_their_key_and_host() {
    let [issuer, key, leaf] = pem_blocks("*.a.test");
    let [_, other_key, _] = pem_blocks("*.a.test");
    let whole = format!("{leaf}{issuer}{key}");
    assert_eq!(check_certificate(&whole, "*.a.test"), Ok(()));
    assert_eq!(check_certificate(&whole, "X.a.test"), Ok(()));
    for (pem, host, reason) in [
        (&whole, "a.test", "not for a.test"),
        (&whole, "x.y.a.test", "not for x.y.a.test"),
        (&key, "x.a.test", "no certificate"),
        (&leaf, "x.a.test", "no unencrypted private key"),
        (&format!("{leaf}{other_key}"), "x.a.test", "belongs to none"),
    ] {
        let error = check_certificate(pem, host).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn large_bodies_pass_through_tls() {
    let (fixture, _) = start_with_tls().await;
    let socket = handshake(&connector(&TLS13, "http/1.1"), &fixture, "a.test").await;
    let (mut reader, mut writer) = tokio::io::split(socket.unwrap());
    let body = "0123456789".repeat(1_000_000);
    let request = post("Connection: close\r\nContent-Length: 10000000", &body);
    let mut response = String::new();
    let send = async {
        writer.write_all(request.as_bytes()).await?;
        writer.flush().await
    };
    let receive = reader.read_to_string(&mut response);
    with_timeout(async { tokio::try_join!(send, receive) })
        .await
        .unwrap();
    assert!(response.split_once("\r\n\r\n").unwrap().1 == body);
}
