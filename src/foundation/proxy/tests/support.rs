//! A proxy on two loopback ports, backends, and clients.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use test_support::WaitLimit;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::sync::CancellationToken;

use crate::limits::Limits;
use crate::{Backend, Certificate, Config, Proxy, Route, Target};

pub(super) const SHORT: Duration = Duration::from_millis(100);
const WAIT: WaitLimit = WaitLimit(Duration::from_secs(12));

/// Fails the test instead of letting it hang.
pub(super) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    WAIT.within("the proxy responds", future).await
}

pub(super) async fn until(condition: impl Fn() -> bool) {
    WAIT.until("the proxy changes", condition).await;
}

pub(super) fn limits() -> Limits {
    Limits {
        tick: Duration::from_millis(10),
        ..Limits::default()
    }
}

pub(super) fn target(service: &str, addresses: &[SocketAddr]) -> Target {
    let backend = |address: &SocketAddr| Backend {
        task: format!("task{}", address.port()),
        address: *address,
        weight: 1,
    };
    Target {
        service: service.to_owned(),
        weight: 1,
        backends: addresses.iter().map(backend).collect(),
        ..Target::default()
    }
}

/// `host_and_path` is a host and, optionally, a path.
pub(super) fn route(host_and_path: &str, addresses: &[SocketAddr]) -> Route {
    let (host, path) = host_and_path.split_once('/').unwrap_or((host_and_path, ""));
    Route {
        host: host.to_owned(),
        path: format!("/{path}"),
        targets: vec![target("web", addresses)],
        timeout: Some(Duration::from_secs(60)),
        idle_timeout: Some(Duration::from_secs(3600)),
        tls: true,
        ..Route::default()
    }
}

pub(super) fn config(routes: Vec<Route>) -> Config {
    Config {
        http_port: 80,
        https_port: 443,
        routes,
        ..Config::default()
    }
}

pub(super) struct TestProxy {
    pub(super) proxy: Proxy,
    pub(super) http: SocketAddr,
    pub(super) https: SocketAddr,
    pub(super) stop: CancellationToken,
    pub(super) serving: JoinHandle<()>,
}

impl TestProxy {
    pub(super) async fn new(routes: Vec<Route>) -> Self {
        Self::with(limits(), config(routes)).await
    }

    pub(super) async fn with(limits: Limits, config: Config) -> Self {
        let (plain, http) = listen().await;
        let (tls, https) = listen().await;
        let proxy = Proxy::with_limits(limits);
        let stop = CancellationToken::new();
        assert_eq!(proxy.configure(config), [""; 0]);
        let served = proxy.clone();
        let token = stop.clone();
        let serving = tokio::spawn(async move {
            let plain = served.serve(plain, false, token.clone());
            tokio::join!(plain, served.serve(tls, true, token));
        });
        Self {
            proxy,
            http,
            https,
            stop,
            serving,
        }
    }

    pub(super) fn configure(&self, config: Config) {
        assert_eq!(self.proxy.configure(config), [""; 0]);
    }

    /// Sends the bytes on a new connection, and reads one response.
    pub(super) async fn raw(&self, request: &str) -> Message {
        self.begin(request).await.message().await
    }

    pub(super) async fn begin(&self, request: &str) -> RawConnection {
        let mut connection = RawConnection::connect(self.http).await;
        connection.send(request).await;
        connection
    }

    pub(super) async fn get(&self, host: &str, path: &str, headers: &str) -> Message {
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n");
        self.raw(&request).await
    }

    pub(super) async fn http2(&self) -> SendRequest<Full<Bytes>> {
        http2(RawConnection::connect(self.http).await.0).await
    }
}

pub(super) const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

/// A request to a.test.
pub(super) fn post(headers: &str, body: &str) -> String {
    format!("POST / HTTP/1.1\r\nHost: a.test\r\n{headers}\r\n\r\n{body}")
}

pub(super) async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// An address that refuses connections for as long as the socket is kept.
pub(super) fn refusing_socket() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// A backend for both versions of HTTP. It returns the request's body, and the request's headers with
/// the prefix `got-`.
pub(super) async fn echo(name: &'static str) -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        while let Ok((socket, peer)) = listener.accept().await {
            socket.set_nodelay(true).unwrap();
            tokio::spawn(serve_echo(name, socket, peer));
        }
    });
    address
}

pub(super) async fn serve_echo<T>(name: &'static str, socket: T, peer: SocketAddr)
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service = service_fn(move |request: Request<Incoming>| async move {
        let mut response = Response::builder()
            .header("backend", name)
            .header("peer", peer.to_string())
            .header("target", request.uri().to_string())
            .header("version", format!("{:?}", request.version()));
        for (name, value) in request.headers() {
            response = response.header(format!("got-{name}"), value);
        }
        Ok::<_, !>(response.body(request.into_body()).unwrap())
    });
    let builder = auto::Builder::new(TokioExecutor::new());
    let served = builder.serve_connection(TokioIo::new(socket), service);
    served.await.ok();
}

#[derive(Debug)]
pub(super) struct Message {
    /// Zero for a request.
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: String,
}

impl Message {
    /// All lines of the header, joined by `|`.
    pub(super) fn header(&self, name: &str) -> String {
        let lines = self.headers.get_all(name).iter();
        let lines: Vec<_> = lines.map(|line| line.to_str().unwrap()).collect();
        lines.join("|")
    }
}

/// One end of a connection, driven byte by byte.
pub(super) struct RawConnection<T = TcpStream>(pub(super) T);

impl RawConnection {
    pub(super) async fn connect(address: SocketAddr) -> Self {
        Self::connect_from(1, address).await
    }

    /// Connects from 127.0.0.`host`.
    pub(super) async fn connect_from(host: u8, address: SocketAddr) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, host], 0).into()).unwrap();
        let socket = socket.connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        Self(socket)
    }

    /// Accepts a connection, and reads a request's head.
    pub(super) async fn accept(listener: &TcpListener) -> (Self, Message) {
        let mut connection = Self(with_timeout(listener.accept()).await.unwrap().0);
        let head = connection.head().await;
        (connection, head)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> RawConnection<T> {
    pub(super) async fn send(&mut self, text: &str) {
        self.send_bytes(text.as_bytes()).await;
    }

    pub(super) async fn send_bytes(&mut self, bytes: &[u8]) {
        with_timeout(self.0.write_all(bytes)).await.unwrap();
    }

    pub(super) async fn read_through(&mut self, end: &str) -> String {
        String::from_utf8_lossy(&self.read_bytes_through(end).await).into_owned()
    }

    pub(super) async fn read_bytes_through(&mut self, end: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        while !bytes.ends_with(end.as_bytes()) {
            let byte = with_timeout(self.0.read_u8()).await;
            bytes.push(byte.unwrap_or_else(|_| panic!("closed after {}", bytes.escape_ascii())));
        }
        bytes
    }

    /// What arrives until the other end closes or resets the connection.
    pub(super) async fn read_until_closed(&mut self) -> String {
        let mut bytes = Vec::new();
        with_timeout(self.0.read_to_end(&mut bytes)).await.ok();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub(super) async fn head(&mut self) -> Message {
        let head = self.read_through("\r\n\r\n").await;
        let mut headers = HeaderMap::new();
        for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
            let name: http::HeaderName = name.parse().unwrap();
            headers.append(name, value.parse().unwrap());
        }
        Message {
            status: head.split(' ').nth(1).unwrap().parse().unwrap_or(0),
            headers,
            body: String::new(),
        }
    }

    /// A head, and its body if that has a length.
    pub(super) async fn message(&mut self) -> Message {
        let mut message = self.head().await;
        let mut body = vec![0; message.header("content-length").parse().unwrap_or(0)];
        with_timeout(self.0.read_exact(&mut body)).await.unwrap();
        message.body = String::from_utf8(body).unwrap();
        message
    }

    pub(super) async fn round_trip(&mut self, request: &str) -> Message {
        self.send(request).await;
        self.message().await
    }
}

pub(super) async fn http2<T, B>(socket: T) -> SendRequest<B>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: hyper::body::Body<Data = Bytes, Error = !> + Unpin + Send + 'static,
{
    let handshake =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket));
    let (sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    sender
}

pub(super) async fn fetch(
    sender: &mut SendRequest<Full<Bytes>>,
    request: http::request::Builder,
    body: &str,
) -> Message {
    let request = request.body(body.to_owned().into()).unwrap();
    let response = with_timeout(sender.send_request(request)).await.unwrap();
    let (head, body) = response.into_parts();
    let body = with_timeout(body.collect()).await.unwrap().to_bytes();
    Message {
        status: head.status.as_u16(),
        headers: head.headers,
        body: String::from_utf8(body.into()).unwrap(),
    }
}

type Authority = CertifiedIssuer<'static, KeyPair>;

/// A root, and the intermediate that issues the certificates.
static AUTHORITIES: LazyLock<(Authority, Authority)> = LazyLock::new(|| {
    let params = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(params("root"), key()).unwrap();
    let intermediate = CertifiedIssuer::signed_by(params("intermediate"), key(), &root).unwrap();
    (root, intermediate)
});

pub(super) fn root_pem() -> String {
    AUTHORITIES.0.pem()
}

/// The intermediate's certificate, the key, and the host's certificate.
pub(super) fn pem_blocks(host: &str) -> [String; 3] {
    let key = KeyPair::generate().unwrap();
    let issuer = &AUTHORITIES.1;
    let params = CertificateParams::new([host.to_owned()]).unwrap();
    let leaf = params.signed_by(&key, issuer).unwrap();
    [issuer.pem(), key.serialize_pem(), leaf.pem()]
}

pub(super) fn certificate(host: &str) -> Certificate {
    Certificate {
        host: host.to_owned(),
        pem: pem_blocks(host).concat(),
    }
}

pub(super) fn connector(version: &'static SupportedProtocolVersion, alpn: &str) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add(AUTHORITIES.0.der().clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![alpn.into()];
    Arc::new(config).into()
}

pub(super) async fn handshake(
    connector: &TlsConnector,
    fixture: &TestProxy,
    name: &'static str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let socket = RawConnection::connect(fixture.https).await.0;
    with_timeout(connector.connect(name.try_into().unwrap(), socket)).await
}
