//! A blocking HTTP/1.1 client that is small enough to trust in a measurement.
//!
//! It uses TCP for services, and a Unix socket for the APIs of engines and of swarmr.

use std::io::{BufRead, BufReader, Cursor, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// The Docker API version in requests, which is the one that Debian's engine supports.
const API: &str = "/v1.41";
/// Default timeout for one API response, whatever the server is busy with.
const API_DEADLINE: Duration = Duration::from_secs(120);
/// Maximum size of a response body.
const BODY_LIMIT: usize = 64 << 20;

/// An HTTP response.
#[derive(Debug, Clone)]
pub struct Reply {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Reply {
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON. Fails unless the status is 2xx.
    pub fn json(&self) -> Result<Value> {
        ensure!(
            self.status / 100 == 2,
            "status {}: {}",
            self.status,
            self.text().trim()
        );
        if self.body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&self.body).with_context(|| format!("no JSON: {}", self.text()))
    }

    /// Returns the value of `name=value` in a body of such words.
    #[must_use]
    pub fn word(&self, name: &str) -> Option<String> {
        self.text().split_whitespace().find_map(|word| {
            let (key, value) = word.split_once('=')?;
            (key == name).then(|| value.to_owned())
        })
    }
}

/// A connection that stays open between requests.
#[derive(Debug)]
pub struct Connection<S> {
    stream: BufReader<S>,
    host: String,
    /// The `Idempotency-Key` of its requests.
    key: Option<String>,
}

/// Formats the request line and headers.
#[must_use]
pub fn head(method: &str, path: &str, host: &str, content_type: &str, length: usize) -> Vec<u8> {
    format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\r\n"
    )
    .into_bytes()
}

impl<S: Read> Connection<S> {
    pub fn new(stream: S, host: &str) -> Self {
        Self {
            stream: BufReader::new(stream),
            host: host.to_owned(),
            key: None,
        }
    }

    /// Sends one request and reads its response.
    pub fn send(
        &mut self,
        method: &str,
        path: &str,
        content_type: &str,
        body: &[u8],
    ) -> Result<Reply>
    where
        S: Write,
    {
        // Use one write, so that a typical request is one packet.
        let mut request = head(method, path, &self.host, content_type, body.len());
        if let Some(key) = &self.key {
            // Insert the header before the empty line.
            request.truncate(request.len() - 2);
            request.extend_from_slice(format!("Idempotency-Key: {key}\r\n\r\n").as_bytes());
        }
        let stream = self.stream.get_mut();
        request.extend_from_slice(body);
        stream.write_all(&request).context("send request")?;
        stream.flush()?;
        self.receive(method)
    }

    fn receive(&mut self, method: &str) -> Result<Reply> {
        let first = self.line()?;
        let status = first.split(' ').nth(1).and_then(|word| word.parse().ok());
        let status: u16 = status.with_context(|| format!("no HTTP answer: {first:?}"))?;
        let mut length = None;
        let mut chunked = false;
        loop {
            let line = self.line()?;
            let Some((name, value)) = line.split_once(':') else {
                break;
            };
            match name.to_ascii_lowercase().as_str() {
                "content-length" => length = Some(value.trim().parse().context("Content-Length")?),
                "transfer-encoding" => chunked = value.trim().eq_ignore_ascii_case("chunked"),
                _ => {}
            }
        }
        let body = match length {
            _ if method == "HEAD" || status == 204 || status == 304 => Vec::new(),
            _ if chunked => self.chunks()?,
            Some(length) => self.bytes(length)?,
            None => {
                let mut rest = Vec::new();
                self.stream.read_to_end(&mut rest)?;
                rest
            }
        };
        Ok(Reply { status, body })
    }

    fn chunks(&mut self) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let line = self.line()?;
            let size = line.split(';').next().unwrap_or_default().trim();
            let size =
                usize::from_str_radix(size, 16).with_context(|| format!("chunk {line:?}"))?;
            body.extend(self.bytes(size)?);
            ensure!(
                body.len() <= BODY_LIMIT,
                "answer of more than {BODY_LIMIT} bytes"
            );
            self.line()?;
            if size == 0 {
                return Ok(body);
            }
        }
    }

    fn bytes(&mut self, length: usize) -> Result<Vec<u8>> {
        ensure!(length <= BODY_LIMIT, "answer of {length} bytes");
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body).context("receive body")?;
        Ok(body)
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        if self.stream.read_line(&mut line).context("receive answer")? == 0 {
            bail!("the connection was closed without an answer");
        }
        ensure!(
            line.ends_with('\n'),
            "the response was truncated after {line:?}"
        );
        Ok(line.trim_end().to_owned())
    }
}

/// Sends one GET request over TCP on a new connection. `deadline` applies to each step.
pub fn get(server: SocketAddr, path: &str, deadline: Duration) -> Result<Reply> {
    let stream = TcpStream::connect_timeout(&server, deadline)
        .with_context(|| format!("connect to {server}"))?;
    stream.set_read_timeout(Some(deadline))?;
    stream.set_write_timeout(Some(deadline))?;
    stream.set_nodelay(true)?;
    Connection::new(stream, &server.to_string()).send("GET", path, "text/plain", b"")
}

/// The async version of [`get`], for many concurrent requests. The response must state its length.
pub(crate) async fn fetch(server: SocketAddr, path: &str, deadline: Duration) -> Result<Reply> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;
    let stream = timeout(deadline, tokio::net::TcpStream::connect(server)).await;
    let mut stream = stream.context("no connection in time")??;
    let request = head("GET", path, &server.to_string(), "text/plain", 0);
    stream.write_all(&request).await.context("send request")?;
    let mut response = Vec::new();
    while !is_complete(&response) {
        ensure!(
            response.len() <= BODY_LIMIT,
            "answer of more than {BODY_LIMIT} bytes"
        );
        let read = timeout(deadline, stream.read_buf(&mut response)).await;
        if read.context("no answer in time")?? == 0 {
            break;
        }
    }
    Connection::new(Cursor::new(&response), "").receive("GET")
}

/// Returns whether the body has as many bytes as `Content-Length` specifies.
#[must_use]
pub fn is_complete(response: &[u8]) -> bool {
    let length = |head: &[u8]| {
        let head = String::from_utf8_lossy(head).to_ascii_lowercase();
        let mut lines = head.lines();
        let length = lines.find_map(|line| line.strip_prefix("content-length:"));
        length.and_then(|it| it.trim().parse::<usize>().ok())
    };
    let end = response.windows(4).position(|it| it == b"\r\n\r\n");
    end.is_some_and(|end| length(&response[..end]).is_some_and(|it| response.len() >= end + 4 + it))
}

/// A client for a Docker-compatible API on a Unix socket. Paths are given without the version.
#[derive(Debug, Clone)]
pub struct Api {
    socket: PathBuf,
    deadline: Duration,
    key: Option<String>,
}

impl Api {
    #[must_use]
    pub fn new(socket: &Path) -> Self {
        Self {
            socket: socket.to_owned(),
            deadline: API_DEADLINE,
            key: None,
        }
    }

    /// Returns the path of the socket.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns a client whose requests all have this `Idempotency-Key`.
    #[must_use]
    pub fn named(&self, key: &str) -> Self {
        Self {
            key: Some(key.to_owned()),
            ..self.clone()
        }
    }

    /// Returns a client with another response timeout.
    #[must_use]
    pub fn within(&self, deadline: Duration) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// Opens a connection for several requests. Its paths must include the version ([`Api::path`]).
    pub fn connect(&self) -> Result<Connection<UnixStream>> {
        let stream = UnixStream::connect(&self.socket)
            .with_context(|| format!("connect to {}", self.socket.display()))?;
        stream.set_read_timeout(Some(self.deadline))?;
        stream.set_write_timeout(Some(self.deadline))?;
        Ok(Connection {
            key: self.key.clone(),
            ..Connection::new(stream, "docker")
        })
    }

    /// Prefixes `path` with the API version.
    #[must_use]
    pub fn path(path: &str) -> String {
        format!("{API}{path}")
    }

    pub fn send(&self, method: &str, path: &str, content_type: &str, body: &[u8]) -> Result<Reply> {
        let response = self
            .connect()?
            .send(method, &Self::path(path), content_type, body);
        response.with_context(|| format!("{method} {path}"))
    }

    pub fn get(&self, path: &str) -> Result<Value> {
        self.json("GET", path, b"")
    }

    pub fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.json("POST", path, body.to_string().as_bytes())
    }

    pub fn delete(&self, path: &str) -> Result<Value> {
        self.json("DELETE", path, b"")
    }

    fn json(&self, method: &str, path: &str, body: &[u8]) -> Result<Value> {
        let reply = self.send(method, path, "application/json", body)?;
        reply.json().with_context(|| format!("{method} {path}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A peer that sends a fixed response and discards what it receives.
    struct Canned(Cursor<Vec<u8>>);

    impl Read for Canned {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            self.0.read(buffer)
        }
    }

    impl Write for Canned {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn fetch(response: &str) -> Result<Reply> {
        let peer = Canned(Cursor::new(response.as_bytes().to_vec()));
        Connection::new(peer, "test").send("GET", "/", "text/plain", b"")
    }

    #[test]
    fn body_is_read_up_to_content_length() {
        let reply = fetch("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhelloHTTP/1.1").unwrap();
        assert_eq!((reply.status, reply.text().as_str()), (200, "hello"));
    }

    #[test]
    fn chunked_body_is_reassembled() {
        let reply = fetch(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\na=1\r\n4\r\n b=2\r\n0\r\n\r\n",
        );
        let reply = reply.unwrap();
        assert_eq!(reply.word("b").as_deref(), Some("2"));
    }

    #[test]
    fn response_is_complete_only_with_last_byte() {
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        assert!(is_complete(response));
        assert!((0..response.len()).all(|length| !is_complete(&response[..length])));
    }

    #[test]
    fn truncated_response_is_an_error() {
        assert!(fetch("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf").is_err());
        assert!(fetch("HTTP/1.1 200 OK\r\nContent-Le").is_err());
        assert!(fetch("").is_err());
    }

    #[test]
    fn json_fails_on_error_status() {
        let reply = fetch("HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}").unwrap();
        assert!(format!("{:#}", reply.json().unwrap_err()).contains("404"));
    }
}
