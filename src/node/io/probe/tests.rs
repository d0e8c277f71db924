use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::TlsAcceptor;

use super::http::Location;
use super::{grpc, http};
use crate::pipe::Pipe;

fn location(path: &str, tls: bool) -> Location {
    Location {
        address: "127.0.0.1:8080".parse().unwrap(),
        tls,
        path: path.to_owned(),
    }
}

async fn respond(request: Request<Incoming>) -> Result<Response<String>, hyper::http::Error> {
    let redirect = |target| Response::builder().status(302).header("location", target);
    let response = match request.uri().path() {
        "/to-broken" => redirect("/500"),
        "/away" => redirect("http://other.test/500"),
        "/loop" => redirect("loop"),
        "/login" => redirect("https://App.test/500"),
        "/secure" => redirect("https://app.test/secure"),
        "/named" if request.headers()["host"] == "app.test" => Response::builder(),
        "/plain" if !request.headers().contains_key("accept") => Response::builder(),
        path => Response::builder().status(path[1..].parse().unwrap_or(404)),
    };
    response.body(String::new())
}

fn acceptor() -> TlsAcceptor {
    let generated = rcgen::generate_simple_self_signed(["other.test".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![generated.cert.der().clone()], key.into());
    Arc::new(config.unwrap()).into()
}

async fn get(location: Location, headers: &[(&str, &str)]) -> Result<(), String> {
    let headers = headers
        .iter()
        .map(|(name, it)| ((*name).into(), (*it).into()));
    let headers: BTreeMap<String, String> = headers.collect();
    let tls = location.tls;
    let connect = |_| async move {
        let (client, server) = tokio::io::duplex(1 << 16);
        tokio::spawn(async move {
            let server: Pipe = if tls {
                Box::new(acceptor().accept(server).await.unwrap())
            } else {
                Box::new(server)
            };
            let builder = http1::Builder::new();
            let serving = builder.serve_connection(TokioIo::new(server), service_fn(respond));
            serving.await
        });
        Ok(Box::new(client) as Pipe)
    };
    http::check(location, &headers, connect).await
}

#[tokio::test]
async fn an_empty_accept_header_is_not_sent() {
    assert!(get(location("/plain", false), &[]).await.is_err());
    assert_eq!(
        get(location("/plain", false), &[("Accept", "")]).await,
        Ok(())
    );
}

#[tokio::test]
async fn http_passes_from_200_to_399_after_local_redirects() {
    for (path, expected) in [
        ("/200", Ok(())),
        ("204?full=1", Ok(())),
        ("/304", Ok(())),
        ("/away", Ok(())),
        ("/400", Err("HTTP status 400 Bad Request")),
        ("/503", Err("HTTP status 503 Service Unavailable")),
        ("/to-broken", Err("HTTP status 500 Internal Server Error")),
        ("/loop", Err("more than 10 redirects")),
        ("/named", Err("HTTP status 404 Not Found")),
    ] {
        let result = get(location(path, false), &[]).await;
        assert_eq!(result, expected.map_err(str::to_owned), "{path}");
    }
    let named = get(location("/named", false), &[("Host", "app.test")]);
    assert_eq!(named.await, Ok(()));
    assert_eq!(get(location("/200", true), &[]).await, Ok(()));
}

#[tokio::test]
async fn only_a_route_follows_redirects_to_its_host() {
    let headers = BTreeMap::from([("host".to_owned(), "app.test".to_owned())]);
    let connect = |port: u16| async move {
        assert_eq!(port, 8080);
        let (client, server) = tokio::io::duplex(1 << 16);
        tokio::spawn(async move {
            let builder = http1::Builder::new();
            let serving = builder.serve_connection(TokioIo::new(server), service_fn(respond));
            serving.await
        });
        Ok(Box::new(client) as Pipe)
    };
    for (path, expected) in [("/login", 500), ("/away", 302), ("/secure", 302)] {
        let status = http::status(location(path, false), &headers, connect).await;
        assert_eq!(status.unwrap().as_u16(), expected, "{path}");
    }
    let probe = get(location("/login", false), &[("host", "app.test")]);
    assert_eq!(probe.await, Ok(()));
}

#[test]
fn redirects_are_resolved_against_the_request() {
    let from = location("/a/b?c", false);
    for (target, path) in [
        ("/x#part", "/x"),
        ("x?next=http://y", "/a/x?next=http://y"),
        ("?d", "/a/b?d"),
        ("//127.0.0.1:8080/x", "/x"),
    ] {
        assert_eq!(from.redirected(target), Some(location(path, false)));
    }
    let secure = from.redirected("https://127.0.0.1/x").unwrap();
    assert_eq!((secure.tls, secure.address.port()), (true, 443));
    for target in [
        "http://127.0.0.2:8080/",
        "//other.test/",
        "ftp://127.0.0.1/",
    ] {
        assert_eq!(from.redirected(target), None, "{target}");
    }
}

async fn health(service: &str) -> Result<(), String> {
    let handler = async |request: Request<Incoming>| {
        assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
        assert_eq!(request.headers()["content-type"], "application/grpc");
        let request_body = request.collect().await.unwrap().to_bytes();
        let (body, code): (&[u8], _) = match &request_body[7..] {
            b"" => (&[0, 0, 0, 0, 2, 8, 1], 0),
            b"db" => (&[0, 0, 0, 0, 2, 8, 2], 0),
            _ => (&[], 5),
        };
        let mut status = HeaderMap::new();
        status.insert("grpc-status", code.into());
        let trailers = (code == 0).then(|| Ok(status.clone()));
        let body = Full::new(Bytes::from_static(body));
        let mut response = Response::new(body.with_trailers(std::future::ready(trailers)));
        if code != 0 {
            *response.headers_mut() = status;
        }
        Ok::<_, !>(response)
    };
    let (client, server) = tokio::io::duplex(1 << 16);
    let builder = http2::Builder::new(TokioExecutor::new());
    tokio::spawn(builder.serve_connection(TokioIo::new(server), service_fn(handler)));
    grpc::check(
        Box::new(client),
        location("/", false).address,
        service,
        super::USER_AGENT,
    )
    .await
}

#[tokio::test]
async fn grpc_passes_only_if_the_service_is_serving() {
    assert_eq!(health("").await, Ok(()));
    let stopped = health("db").await.unwrap_err();
    assert_eq!(stopped, "gRPC health status NOT_SERVING");
    let unknown = health("other").await.unwrap_err();
    assert!(unknown.contains("does not know the service"), "{unknown}");
}

#[test]
fn grpc_messages_follow_the_protobuf_encoding() {
    assert_eq!(grpc::request_body("db").unwrap(), b"\0\0\0\0\x04\x0a\x02db");
    let long = grpc::request_body(&"a".repeat(150)).unwrap();
    assert_eq!(long[..8], [0, 0, 0, 0, 153, 0x0a, 0x96, 0x01]);
    for (body, status) in [
        (&[0, 0, 0, 0, 0][..], Some(0)),
        (&[0, 0, 0, 0, 3, 8, 0x96, 1], Some(150)),
        (&[0, 0, 0, 0, 7, 0x12, 1, 9, 8, 1, 0x18, 2], Some(1)),
        (&[0, 0, 0, 0, 2, 0x12, 9], None),
        (&[0, 0, 0, 0, 2, 8, 0x80], None),
        (&[0, 0, 0, 0, 9, 8, 1], None),
        (&[1, 0, 0, 0, 2, 8, 1], None),
        (&[], None),
    ] {
        assert_eq!(grpc::serving_status(body), status, "{body:?}");
    }
}
