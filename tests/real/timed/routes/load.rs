//! A steady stream of requests on persistent HTTP/1.1 and HTTP/2 connections.

use std::error::Error as _;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use testhosts::Hosts;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

pub(super) const HOST: &str = "web.test";
const REQUESTS_PER_SECOND: u32 = 1000;
const CONNECTIONS: u32 = 24;
const DEADLINE: Duration = Duration::from_secs(20);

type Body = Full<Bytes>;

#[derive(Default)]
struct Outcomes {
    answered: usize,
    failures: Vec<String>,
}

/// Runs `work` under load, and fails if any request does. `root` is the certificates' CA.
pub(super) fn check_no_request_lost(
    hosts: &Hosts,
    root: &str,
    what: &str,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(root.as_bytes())?)?;
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
    let mut config = config.with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let tls = TlsConnector::from(Arc::new(config));
    let nodes: Vec<_> = hosts.iter().map(|host| host.address()).collect();
    let outcomes = Mutex::new(Outcomes::default());
    let stop = CancellationToken::new();
    let begun = Instant::now();
    let generate = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let clients = (0..CONNECTIONS as usize).map(|number| {
            let tls = (number % 2 == 1).then_some(&tls);
            client(nodes[number / 2 % nodes.len()], tls, &outcomes, &stop)
        });
        let runtime = runtime.enable_all().build()?;
        runtime.block_on(futures::future::join_all(clients));
        Ok(())
    };
    std::thread::scope(|scope| {
        let load = scope.spawn(|| hosts.client().inside(generate));
        let guard = stop.clone().drop_guard();
        let done = work();
        drop(guard);
        load.join().unwrap().and(done)
    })?;
    let Outcomes { answered, failures } = outcomes.into_inner().unwrap();
    let rate = answered as f64 / begun.elapsed().as_secs_f64();
    println!("{what}: {answered} requests answered, {rate:.0} a second");
    let first = &failures[..failures.len().min(10)];
    ensure!(
        first.is_empty(),
        "{what}: {} lost: {first:#?}",
        failures.len()
    );
    ensure!(answered > 0, "{what}: no request was sent");
    Ok(())
}

/// Uses HTTP/2 over TLS if `tls` is given, and otherwise HTTP/1.1.
async fn client(
    node: Ipv4Addr,
    tls: Option<&TlsConnector>,
    outcomes: &Mutex<Outcomes>,
    stop: &CancellationToken,
) {
    let mut ticks =
        tokio::time::interval(Duration::from_secs(1) * CONNECTIONS / REQUESTS_PER_SECOND);
    let mut connection = None;
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let result = tokio::time::timeout(DEADLINE, exchange(&mut connection, node, tls)).await;
        let mut outcomes = outcomes.lock().unwrap();
        match result.unwrap_or_else(|late| Err(late.into())) {
            Ok(()) => outcomes.answered += 1,
            Err(error) => {
                let protocol = tls.map_or("HTTP/1.1", |_| "HTTP/2");
                outcomes
                    .failures
                    .push(format!("{protocol} {node}: {error:#}"));
            }
        }
    }
}

async fn exchange(
    connection: &mut Option<Connection>,
    node: Ipv4Addr,
    tls: Option<&TlsConnector>,
) -> Result<()> {
    let reused = match connection {
        Some(connection) => connection.send().await?,
        None => None,
    };
    let response = match reused {
        Some(response) => Some(response),
        None => {
            let fresh = Connection::open(node, tls).await?;
            connection.insert(fresh).send().await?
        }
    };
    let Some(response) = response else {
        anyhow::bail!("a new connection accepted no request");
    };
    let status = response.status();
    let body = response.into_body().collect().await?.to_bytes();
    ensure!(
        status == 200 && body.starts_with(b"version="),
        "{status} {body:?}"
    );
    Ok(())
}

enum Connection {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

impl Connection {
    async fn open(node: Ipv4Addr, tls: Option<&TlsConnector>) -> Result<Self> {
        let stream = TcpStream::connect((node, tls.map_or(80, |_| 443))).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = tls else {
            let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection);
            return Ok(Self::Http1(sender));
        };
        let stream = TokioIo::new(tls.connect(ServerName::try_from(HOST)?, stream).await?);
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        Ok(Self::Http2(sender))
    }

    /// Sends a POST, which the proxy may not repeat. Returns `None` if the connection has ended and
    /// the protocol guarantees that the request was not processed.
    async fn send(&mut self) -> Result<Option<Response<Incoming>>> {
        let body = Body::from("order");
        let sent = match self {
            Self::Http1(sender) => {
                if sender.ready().await.is_err() {
                    return Ok(None);
                }
                let request = Request::post("/").header("host", HOST).body(body)?;
                sender.try_send_request(request).await
            }
            Self::Http2(sender) => {
                let request = Request::post(format!("https://{HOST}/")).body(body)?;
                sender.try_send_request(request).await
            }
        };
        match sent {
            Ok(response) => Ok(Some(response)),
            Err(error) if error.message().is_some() || follows_goaway(error.error()) => Ok(None),
            Err(error) => Err(error.into_error().into()),
        }
    }
}

/// Returns whether a request came after the last one that the server's GOAWAY accepted.
fn follows_goaway(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|it| it.downcast_ref::<h2::Error>());
    cause.is_some_and(|it| it.is_go_away() && it.reason() == Some(h2::Reason::NO_ERROR))
}
