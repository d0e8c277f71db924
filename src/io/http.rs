//! Single HTTP or HTTPS requests to servers outside the cluster. Response bodies are not read. Layer: shell.

use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderValue, USER_AGENT};
use hyper::http::response::Parts;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use swarmr_net::in_words;
use swarmr_net::tls::call_outside;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// Deadline for a whole request: name resolution, connecting and the response.
const DEADLINE: Duration = Duration::from_secs(10);

/// A request URL. Its path may act as a password, so only the origin is printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    is_encrypted: bool,
    host: String,
    port: u16,
    /// The value of the `Host` header.
    authority: String,
    path: String,
}

/// The reason why a POST request failed.
#[derive(Debug, thiserror::Error)]
pub enum PostError {
    #[error("it cannot be reached: {0}")]
    Unreachable(String),
    #[error("it did not answer within {} s", DEADLINE.as_secs())]
    Silent,
    #[error("it answered {0}")]
    Refused(StatusCode),
}

/// An error from parsing a target URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("want http://HOST[:PORT][/PATH] or https://…, without a user or password before the host")]
pub struct NoTarget;

impl Target {
    /// Returns the full URL, including the possibly secret path.
    pub fn reveal(&self) -> String {
        format!("{self}{}", self.path)
    }

    /// Returns this URL with `path` appended.
    #[must_use]
    pub fn below(&self, path: &str) -> Self {
        Self {
            path: format!("{}{path}", self.path.trim_end_matches('/')),
            ..self.clone()
        }
    }

    /// Posts a JSON body. Fails if the server is unreachable, times out or responds with a status
    /// other than 2xx.
    pub async fn post(&self, headers: HeaderMap, body: Vec<u8>) -> Result<(), PostError> {
        let posted = timeout(DEADLINE, self.send(headers, body)).await;
        let status = posted.map_err(|_| PostError::Silent)?;
        let status = status.map_err(|error| PostError::Unreachable(in_words(&error)))?;
        match status.is_success() {
            true => Ok(()),
            false => Err(PostError::Refused(status)),
        }
    }

    /// Sends a HEAD request. The caller sets the deadline.
    pub async fn head(&self) -> io::Result<Parts> {
        let request = Request::head(&*self.path).body(Full::default());
        self.request(request.map_err(io::Error::other)?).await
    }

    async fn send(&self, mut headers: HeaderMap, body: Vec<u8>) -> io::Result<StatusCode> {
        let mut request = Request::post(&*self.path)
            .body(Full::new(Bytes::from(body)))
            .map_err(io::Error::other)?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        *request.headers_mut() = headers;
        Ok(self.request(request).await?.status)
    }

    async fn request(&self, mut request: Request<Full<Bytes>>) -> io::Result<Parts> {
        let host = HeaderValue::from_str(&self.authority).map_err(io::Error::other)?;
        let agent = HeaderValue::from_static(concat!("swarmr/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(HOST, host);
        request.headers_mut().insert(USER_AGENT, agent);
        match self.is_encrypted {
            true => exchange(call_outside(&self.host, self.port).await?, request).await,
            false => {
                let stream = TcpStream::connect((&*self.host, self.port)).await?;
                exchange(stream, request).await
            }
        }
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> io::Result<Parts> {
    let connected = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = connected.map_err(io::Error::other)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let answer = sender.send_request(request).await;
    Ok(answer.map_err(io::Error::other)?.into_parts().0)
}

impl FromStr for Target {
    type Err = NoTarget;

    fn from_str(text: &str) -> Result<Self, NoTarget> {
        let uri: Uri = text.parse().map_err(|_| NoTarget)?;
        let is_encrypted = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(NoTarget),
        };
        let authority = uri.authority().ok_or(NoTarget)?;
        let host = authority.host().trim_matches(['[', ']']);
        if host.is_empty() || authority.as_str().contains('@') {
            return Err(NoTarget);
        }
        let port = match authority.as_str().strip_prefix(authority.host()) {
            None | Some("") if is_encrypted => 443,
            None | Some("") => 80,
            // The URI parser treats an invalid port as absent, so reject it here.
            Some(_) => authority.port_u16().ok_or(NoTarget)?,
        };
        Ok(Self {
            is_encrypted,
            host: host.to_owned(),
            port,
            authority: authority.to_string(),
            // The formatted path starts with a slash even if it is empty before the query.
            path: uri
                .path_and_query()
                .map_or_else(|| "/".to_owned(), |path| path.to_string()),
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_those_of_the_web_and_their_paths_are_not_printed() {
        let target: Target = "https://hooks.example/T0/secret?a=b".parse().unwrap();
        assert_eq!((&*target.host, target.port), ("hooks.example", 443));
        assert_eq!(target.reveal(), "https://hooks.example/T0/secret?a=b");
        assert_eq!(
            format!("{target} {target:?}"),
            "https://hooks.example https://hooks.example"
        );
        let target: Target = "http://[::1]:4318".parse().unwrap();
        assert_eq!((&*target.host, target.port), ("::1", 4318));
        assert_eq!(target.below("/v1/traces").path, "/v1/traces");
        let target: Target = "http://a.example?token=b".parse().unwrap();
        assert_eq!(target.path, "/?token=b");
        for wrong in [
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
            assert_eq!(wrong.parse::<Target>(), Err(NoTarget), "{wrong}");
        }
    }
}
