//! Sends the requests.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io, iter};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::http::response::Parts;
use hyper::{Method, Response, StatusCode};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, ClientBuilder, Request, Url};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use swarmr_net_core::error_chain;
use swarmr_net_core::tls::{outbound_config, outbound_config_without_roots};
use tokio::time::timeout;

use super::Target;

const USER_AGENT: &str = concat!("swarmr/", env!("CARGO_PKG_VERSION"));
/// Deadline for a whole request: name resolution, connecting and the response.
const DEADLINE: Duration = Duration::from_secs(10);
/// Maximum size of a response body that is read.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The reason why a POST request failed.
#[derive(Debug, thiserror::Error)]
pub enum PostError {
    #[error("request failed: {0}")]
    Unreachable(String),
    #[error("request timed out after {} s", DEADLINE.as_secs())]
    Silent,
    #[error("server returned {0}")]
    Refused(StatusCode),
}

impl Target {
    /// Posts a JSON body. Fails if the server is unreachable, times out or responds with a status
    /// other than 2xx.
    pub async fn post(&self, mut headers: HeaderMap, body: Vec<u8>) -> Result<(), PostError> {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let status = self.post_any(headers, body).await?.status;
        if status.is_success() {
            Ok(())
        } else {
            Err(PostError::Refused(status))
        }
    }

    /// Posts a body whose type is given in `headers`, and returns the response's head, whatever its
    /// status.
    pub async fn post_any(&self, headers: HeaderMap, body: Vec<u8>) -> Result<Parts, PostError> {
        let response = timeout(DEADLINE, async {
            let mut request = self.request(Method::POST)?;
            *request.headers_mut() = headers;
            *request.body_mut() = Some(body.into());
            send(Client::builder(), request, None).await
        });
        let response = response.await.map_err(|_| PostError::Silent)?;
        let response = response.map_err(|error| PostError::Unreachable(error_chain(&error)))?;
        Ok(response.into_parts().0)
    }

    /// Sends a HEAD request. The caller sets the deadline.
    pub async fn head(&self) -> io::Result<Parts> {
        let response = send(Client::builder(), self.request(Method::HEAD)?, None).await?;
        Ok(response.into_parts().0)
    }

    fn request(&self, method: Method) -> io::Result<Request> {
        let url = Url::parse(&self.reveal()).map_err(io::Error::other)?;
        Ok(Request::new(method, url))
    }
}

/// Root certificates to trust instead of the host's.
#[derive(Debug, Clone)]
pub struct Roots(Arc<RootCertStore>);

impl Roots {
    /// Fails unless `pem` has at least one certificate, and all of them are usable.
    pub fn from_pem(pem: &str) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            let certificate = certificate.map_err(|_| "it is not valid PEM")?;
            let added = roots.add(certificate);
            added.map_err(|_| "it contains a malformed certificate")?;
        }
        if roots.is_empty() {
            Err("it contains no certificate".to_owned())
        } else {
            Ok(Self(Arc::new(roots)))
        }
    }

    fn config(&self) -> io::Result<ClientConfig> {
        let provider = outbound_config_without_roots()?.crypto_provider().clone();
        Ok(ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(self.0.clone())
            .with_no_client_auth())
    }
}

/// Sends a request and reads the response, of any status and up to 1 MiB, within `deadline`.
pub async fn exchange(
    request: hyper::Request<Bytes>,
    roots: Option<&Roots>,
    deadline: Duration,
) -> io::Result<Response<Bytes>> {
    let response = timeout(deadline, async {
        let request = Request::try_from(request).map_err(redact)?;
        let (head, body) = send(Client::builder(), request, roots).await?.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| io::Error::other(format!("bad response: {error}")))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    });
    response.await.unwrap_or_else(|_| {
        let why = format!("no response within {} s", deadline.as_secs());
        Err(io::Error::new(io::ErrorKind::TimedOut, why))
    })
}

/// Sends a request on a new connection. `client` supplies the proxies, which by default are those
/// of the environment.
async fn send(
    mut client: ClientBuilder,
    request: Request,
    roots: Option<&Roots>,
) -> io::Result<Response<Body>> {
    let url = request.url();
    let is_direct = is_loopback(url);
    if is_direct {
        client = client.no_proxy();
    }
    // Plain HTTP must work on a host without root certificates.
    let uses_tls = url.scheme() == "https" || (!is_direct && http_proxy_uses_tls());
    let tls = match roots {
        Some(roots) => roots.config()?,
        None if uses_tls => outbound_config().await?,
        None => outbound_config_without_roots()?,
    };
    let client = client
        .tls_backend_preconfigured(tls)
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
        .user_agent(USER_AGENT)
        .build()
        .map_err(redact)?;
    let response = client.execute(request).await.map_err(redact)?;
    Ok(Response::from(response))
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback(),
        Err(_) => host.trim_end_matches('.').rsplit('.').next() == Some("localhost"),
    }
}

/// Returns whether the environment names an `https://` proxy for `http://` URLs.
fn http_proxy_uses_tls() -> bool {
    ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"]
        .into_iter()
        .filter_map(|name| env::var(name).ok())
        .any(|proxy| proxy.to_ascii_lowercase().starts_with("https://"))
}

/// Converts an error without its URL, whose path may be a secret.
fn redact(error: reqwest::Error) -> io::Error {
    let error: &dyn Error = &error.without_url();
    // Skip the two outermost errors, which add no information: "error sending request: client error
    // (Connect)".
    let causes = iter::successors(Some(error), |&error| error.source());
    io::Error::other(error_chain(causes.take(3).last().unwrap_or(error)))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use reqwest::Proxy;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::http::NoTarget;

    const NO_CONTENT: &str = "HTTP/1.1 204 No Content\r\n\r\n";

    /// Serves one connection. The task returns the request, which must end with `body`, once the
    /// client has disconnected.
    async fn serve(body: &str, response: &str) -> (SocketAddr, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let end = format!("\r\n\r\n{body}");
        let response = response.to_owned();
        let server = async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(end.as_bytes()) {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            stream.write_all(response.as_bytes()).await.unwrap();
            // The client may reset the connection.
            let _ = stream.read_to_end(&mut Vec::new()).await;
            String::from_utf8(request).unwrap()
        };
        let server = async { timeout(DEADLINE, server).await.unwrap() };
        (address, tokio::spawn(server))
    }

    async fn post(url: &str) -> Result<(), PostError> {
        let target: Target = url.parse().unwrap();
        target.post(HeaderMap::new(), b"{}".to_vec()).await
    }

    async fn head_with_proxy(url: &str, proxy: &str) -> StatusCode {
        let client = Client::builder().proxy(Proxy::all(proxy).unwrap());
        let request = url.parse::<Target>().unwrap().request(Method::HEAD);
        let response = timeout(DEADLINE, send(client, request.unwrap(), None)).await;
        response.unwrap().unwrap().status()
    }

    #[tokio::test]
    async fn a_post_sends_json_and_does_not_wait_for_the_response_body() {
        let (address, server) = serve("{}", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n").await;
        post(&format!("http://{address}/a?b=c")).await.unwrap();
        let request = server.await.unwrap();
        assert!(request.starts_with("POST /a?b=c HTTP/1.1\r\n"), "{request}");
        for header in ["content-type: application/json", "user-agent: swarmr/"] {
            assert!(request.contains(header), "{request}");
        }
    }

    #[tokio::test]
    async fn a_request_goes_through_the_proxy() {
        let (proxy, server) = serve("", NO_CONTENT).await;
        let proxy = format!("http://user:password@{proxy}");
        assert_eq!(head_with_proxy("http://hooks.invalid/a", &proxy).await, 204);
        let request = server.await.unwrap();
        for part in [
            "HEAD http://hooks.invalid/a HTTP/1.1",
            "proxy-authorization: Basic dXNlcjpwYXNzd29yZA==",
        ] {
            assert!(request.contains(part), "{request}");
        }
    }

    #[tokio::test]
    async fn a_loopback_host_bypasses_the_proxy() {
        let (proxy, unused) = serve("", "HTTP/1.1 502 Bad Gateway\r\n\r\n").await;
        let (address, _server) = serve("", NO_CONTENT).await;
        let url = format!("http://{address}/");
        let proxy = format!("http://{proxy}");
        assert_eq!(head_with_proxy(&url, &proxy).await, 204);
        unused.abort();
    }

    /// Returns a TLS server for `hooks.test` and `localhost`, and its self-signed certificate.
    fn tls_server() -> (TlsAcceptor, String) {
        let names = ["hooks.test".to_owned(), "localhost".to_owned()];
        let generated = rcgen::generate_simple_self_signed(names).unwrap();
        let key = generated.signing_key.serialize_der().try_into().unwrap();
        let client = outbound_config_without_roots().unwrap();
        let config = rustls::ServerConfig::builder_with_provider(client.crypto_provider().clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![generated.cert.der().clone()], key)
            .unwrap();
        (Arc::new(config).into(), generated.cert.pem())
    }

    /// Reads the head of a request, responds, and returns the head.
    async fn respond(
        stream: &mut (impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin),
        response: &str,
    ) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        String::from_utf8(head).unwrap()
    }

    /// Sends a request to `https://hooks.test` from a child process, because a test cannot change
    /// its own environment. Returns the requests that reached a server on loopback, which acts as
    /// the proxy and as the receiver.
    async fn request_with_environment(test: &str, no_proxy: &str) -> Option<Vec<String>> {
        if let Ok(address) = env::var("TEST_SERVER") {
            let roots = Roots::from_pem(&env::var("TEST_ROOT").unwrap()).unwrap();
            let client = Client::builder().resolve("hooks.test", address.parse().unwrap());
            let target: Target = "https://hooks.test/path".parse().unwrap();
            let mut request = target.request(Method::HEAD).unwrap();
            let token = HeaderValue::from_static("Bearer token");
            request.headers_mut().insert("authorization", token);
            let response = timeout(DEADLINE, send(client, request, Some(&roots))).await;
            assert_eq!(response.unwrap().unwrap().status(), 204);
            return None;
        }
        let (tls, root) = tls_server();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let child = tokio::process::Command::new(env::current_exe().unwrap())
            .args(["--exact", &format!("http::request::tests::{test}")])
            .env_clear()
            .env("TEST_SERVER", address.to_string())
            .env("TEST_ROOT", root)
            .env("HTTPS_PROXY", format!("http://{address}"))
            .env("NO_PROXY", no_proxy)
            .kill_on_drop(true)
            .output();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut requests = Vec::new();
            let mut first = [0];
            stream.peek(&mut first).await.unwrap();
            if first == *b"C" {
                requests.push(respond(&mut stream, "HTTP/1.1 200 OK\r\n\r\n").await);
            }
            let mut stream = tls.accept(stream).await.unwrap();
            requests.push(respond(&mut stream, NO_CONTENT).await);
            (requests, stream)
        };
        let both = timeout(6 * DEADLINE, async { tokio::join!(child, server) });
        let (output, (requests, _stream)) = both.await.unwrap();
        let output = output.unwrap();
        assert!(output.status.success(), "{output:?}");
        Some(requests)
    }

    #[tokio::test]
    async fn https_proxy_gets_a_tunnel_and_sees_no_secrets() {
        let name = "https_proxy_gets_a_tunnel_and_sees_no_secrets";
        let Some(requests) = request_with_environment(name, "other.test").await else {
            return;
        };
        let [tunnel, request] = <[String; 2]>::try_from(requests).unwrap();
        assert!(tunnel.starts_with("CONNECT hooks.test:443 "), "{tunnel}");
        assert!(!tunnel.contains("token") && !tunnel.contains("path"));
        assert!(request.starts_with("HEAD /path "), "{request}");
        assert!(request.contains("authorization: Bearer token"), "{request}");
    }

    #[tokio::test]
    async fn no_proxy_exempts_a_host() {
        let name = "no_proxy_exempts_a_host";
        let Some(requests) = request_with_environment(name, "other.test,hooks.test").await else {
            return;
        };
        assert_eq!(requests.len(), 1, "{requests:?}");
        assert!(requests[0].starts_with("HEAD /path "), "{requests:?}");
    }

    #[tokio::test]
    async fn an_exchange_trusts_only_the_given_roots() {
        let (tls, root) = tls_server();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!(
            "https://localhost:{}/",
            listener.local_addr().unwrap().port()
        );
        let server = tokio::spawn(async move {
            assert!(
                tls.accept(listener.accept().await.unwrap().0)
                    .await
                    .is_err()
            );
            let mut stream = tls
                .accept(listener.accept().await.unwrap().0)
                .await
                .unwrap();
            respond(
                &mut stream,
                "HTTP/1.1 404 No\r\nContent-Length: 2\r\n\r\nno",
            )
            .await;
            stream
        });
        let get = async |root: &str| {
            let request = hyper::Request::get(&url).body(Bytes::new()).unwrap();
            exchange(request, Some(&Roots::from_pem(root).unwrap()), DEADLINE).await
        };
        let error = get(&tls_server().1).await.unwrap_err().to_string();
        assert!(error.contains("certificate"), "{error}");
        let response = get(&root).await.unwrap();
        assert_eq!(
            (response.status().as_u16(), &response.body()[..]),
            (404, &b"no"[..])
        );
        server.await.unwrap();
        assert_eq!(
            Roots::from_pem("text").unwrap_err(),
            "it contains no certificate"
        );
    }

    #[tokio::test]
    async fn an_exchange_refuses_an_oversized_body() {
        let body = "a".repeat(BODY_BYTES_MAX + 1);
        let response = format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let (address, _server) = serve("", &response).await;
        let request = hyper::Request::get(format!("http://{address}/")).body(Bytes::new());
        let error = exchange(request.unwrap(), None, DEADLINE)
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "bad response: length limit exceeded");
    }

    #[test]
    fn loopback_hosts_are_recognized() {
        let check = |host: &str| is_loopback(&format!("http://{host}:1/").parse().unwrap());
        for host in ["LocalHost", "a.localhost.", "127.1.2.3", "[::1]"] {
            assert!(check(host), "{host}");
        }
        assert!(check("[::ffff:127.0.0.1]"));
        for host in ["localhost.example", "notlocalhost", "192.0.2.1"] {
            assert!(!check(host), "{host}");
        }
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let (destination, unused) = serve("{}", NO_CONTENT).await;
        let redirect = format!("HTTP/1.1 307 Moved\r\nLocation: http://{destination}/\r\n\r\n");
        let (address, _server) = serve("{}", &redirect).await;
        let error = post(&format!("http://{address}/")).await.unwrap_err();
        assert_eq!(error.to_string(), "server returned 307 Temporary Redirect");
        unused.abort();
    }

    #[tokio::test]
    async fn errors_do_not_contain_the_path() {
        for response in ["not HTTP\r\n\r\n", "HTTP/1.1 404 Not Found\r\n\r\n"] {
            let (address, _server) = serve("{}", response).await;
            let url = format!("http://{address}/secret?token=secret");
            let error = post(&url).await.unwrap_err();
            assert!(!matches!(error, PostError::Silent));
            let text = format!("{error} {error:?}");
            assert!(!text.contains("secret"), "{text}");
        }
    }

    #[test]
    fn only_http_urls_parse_and_their_paths_are_not_printed() {
        let target: Target = "https://hooks.example/T0/secret?a=b".parse().unwrap();
        assert_eq!(target.reveal(), "https://hooks.example/T0/secret?a=b");
        assert_eq!(
            format!("{target} {target:?}"),
            "https://hooks.example https://hooks.example"
        );
        let target: Target = "http://[::1]:4318".parse().unwrap();
        assert_eq!(target.to_string(), "http://[::1]:4318");
        assert_eq!(target.below("/v1/traces").path, "/v1/traces");
        let target: Target = "http://a.example?token=b".parse().unwrap();
        assert_eq!(target.path, "/?token=b");
        for invalid in [
            "",
            "hooks.example",
            "ftp://a/b",
            "http://",
            "http://a:b@c/",
            "/a",
            "http://a b/",
            "http://a:99999/",
            "http://a:b/",
        ] {
            assert_eq!(invalid.parse::<Target>(), Err(NoTarget), "{invalid}");
        }
    }
}
