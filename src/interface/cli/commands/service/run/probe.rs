//! Requests a route's URL from one node, without resolving the URL's host.

use std::io;
use std::time::Duration;

use anyhow::{anyhow, bail};
use hyper::header::{HOST, USER_AGENT};
use hyper::http::response::Parts;
use hyper::{Request, Uri};
use swarmr_client::Client;
use swarmr_io::http1;
use swarmr_io::pipe::Pipe;
use swarmr_io::unverified_tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the URL to request for a route's URL, and its port.
pub(super) fn parse(url: &str) -> anyhow::Result<(Uri, u16)> {
    // Any label matches a wildcard.
    let url = url.replacen("://*.", "://www.", 1).parse::<Uri>();
    let url = url.map_err(|error| anyhow!("invalid URL: {error}"))?;
    let is_tls = url.scheme_str() == Some("https");
    let port = url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
    Ok((url, port))
}

/// Sends a `GET` for `url` to the first reachable address. The error says why the route does not
/// serve yet.
pub(super) async fn request(
    client: &Client,
    addresses: &[String],
    url: &str,
) -> anyhow::Result<()> {
    let (url, port) = parse(url)?;
    let is_tls = url.scheme_str() == Some("https");
    let stream = connect(client, addresses, port).await?;
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let exchange = async {
        if is_tls {
            // This host may not trust a private CA that the route's clients do.
            get(unverified_tls::connect(stream, host).await?, &url).await
        } else {
            get(stream, &url).await
        }
    };
    match timeout(RESPONSE_TIMEOUT, exchange).await {
        Ok(Ok(response)) => evaluate(&response),
        Ok(Err(error)) => Err(anyhow!("the request failed: {error}")),
        Err(_) => Err(anyhow!("none within {} s", RESPONSE_TIMEOUT.as_secs())),
    }
}

fn evaluate(response: &Parts) -> anyhow::Result<()> {
    let marks = response.headers.get_all("proxy-status");
    let is_from_proxy = marks.iter().any(|it| it.as_bytes().starts_with(b"swarmr"));
    let status = response.status;
    match status.as_u16() {
        404 | 421 if is_from_proxy => Err(anyhow!("the node does not have the route yet")),
        502 => Err(anyhow!(
            "got {status}; does the container listen on that port?"
        )),
        503 | 504 => Err(anyhow!("got {status}")),
        _ => Ok(()),
    }
}

async fn connect(client: &Client, addresses: &[String], port: u16) -> anyhow::Result<Pipe> {
    let mut reason = None;
    for address in addresses {
        let connecting = client.connect_to_port(address, port);
        let error = match timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => error,
            Err(elapsed) => io::Error::from(elapsed),
        };
        reason.get_or_insert(format!("cannot connect to {address} port {port}: {error}"));
        // The node was reached, so another of its addresses would not help.
        if error.kind() == io::ErrorKind::ConnectionRefused {
            break;
        }
    }
    bail!(reason.unwrap_or_default())
}

async fn get<S>(stream: S, url: &Uri) -> io::Result<Parts>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let request = Request::get(url.path())
        .header(HOST, url.authority().map_or("", |it| it.as_str()))
        .header(USER_AGENT, concat!("swarmr/", env!("CARGO_PKG_VERSION")))
        .body(String::new())
        .map_err(io::Error::other)?;
    let spawn = |connection| AbortOnDropHandle::new(tokio::spawn(connection));
    let (response, _connection) = http1::send(Box::new(stream), request, spawn)
        .await
        .map_err(io::Error::other)?;
    Ok(response.into_parts().0)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::ServerConfig;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    async fn request_locally(addresses: &[String], url: &str) -> anyhow::Result<()> {
        request(&Client::new("unused".as_ref(), ""), addresses, url).await
    }

    /// Responds with `head`, and returns the request's head.
    async fn respond(stream: impl AsyncRead + AsyncWrite + Unpin, head: &str) -> String {
        let mut stream = BufReader::new(stream);
        let mut received = String::new();
        while stream.read_line(&mut received).await.unwrap() > 2 {}
        let response = format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        received
    }

    #[tokio::test]
    async fn only_a_response_from_a_working_route_counts() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let addresses = ["127.0.0.1".to_owned()];
        let url = format!("http://*.a.test:{port}/api");
        for (head, is_ready) in [
            ("200 OK", true),
            ("404 Not Found", true),
            ("401 Unauthorized\r\nproxy-status: swarmr", true),
            (
                "404 Not Found\r\nproxy-status: swarmr; error=destination_not_found",
                false,
            ),
            ("502 Bad Gateway", false),
            ("503 Service Unavailable", false),
        ] {
            let server = async { respond(listener.accept().await.unwrap().0, head).await };
            let (outcome, received) = tokio::join!(request_locally(&addresses, &url), server);
            assert_eq!(outcome.is_ok(), is_ready, "{head}: {outcome:?}");
            let start = format!("GET /api HTTP/1.1\r\nhost: www.a.test:{port}\r\n");
            assert!(received.starts_with(&start), "{received}");
        }
    }

    #[tokio::test]
    async fn https_sends_the_host_as_the_server_name() {
        let key = rcgen::KeyPair::generate().unwrap();
        let parameters = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap();
        let chain = vec![parameters.self_signed(&key).unwrap().der().clone()];
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, PrivatePkcs8KeyDer::from(key.serialize_der()).into())
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://a.test:{}", listener.local_addr().unwrap().port());
        let server = async {
            let stream = listener.accept().await.unwrap().0;
            let stream = TlsAcceptor::from(Arc::new(config))
                .accept(stream)
                .await
                .unwrap();
            assert_eq!(stream.get_ref().1.server_name(), Some("a.test"));
            respond(stream, "200 OK").await
        };
        let addresses = ["127.0.0.1".to_owned()];
        let (outcome, received) = tokio::join!(request_locally(&addresses, &url), server);
        outcome.unwrap();
        assert!(received.starts_with("GET / HTTP/1.1\r\n"), "{received}");
    }
}
