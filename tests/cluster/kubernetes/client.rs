//! A blocking HTTPS client for the Kubernetes API, with one connection for each request.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::cluster::helpers::{WAIT_LIMIT, text};

pub(super) const JSON: &str = "application/json";
pub(super) const MERGE: &str = "application/merge-patch+json";
pub(super) const APPLY: &str = "application/apply-patch+yaml";

#[derive(Clone)]
pub(super) struct Client {
    address: SocketAddr,
    server_name: ServerName<'static>,
    roots: Arc<RootCertStore>,
    tls: Arc<ClientConfig>,
    headers: String,
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

impl Client {
    pub(super) fn from_kubeconfig(json: &str) -> Result<Self> {
        let config: Value = serde_json::from_str(json)?;
        let pem = |pointer: &str| STANDARD.decode(text(&config, pointer));
        let mut roots = RootCertStore::empty();
        let ca = pem("/clusters/0/cluster/certificate-authority-data")?;
        roots.add(CertificateDer::from_pem_slice(&ca)?)?;
        let certificate = pem("/users/0/user/client-certificate-data")?;
        let chain = CertificateDer::pem_slice_iter(&certificate).collect::<Result<_, _>>()?;
        let key = PrivateKeyDer::from_pem_slice(&pem("/users/0/user/client-key-data")?)?;
        let roots = Arc::new(roots);
        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain, key)?;
        let server = text(&config, "/clusters/0/cluster/server");
        let address: SocketAddr = server.trim_start_matches("https://").parse()?;
        Ok(Self {
            address,
            server_name: address.ip().into(),
            roots,
            tls: Arc::new(tls),
            headers: String::new(),
        })
    }

    /// Returns the same client for another port, such as that of Docker's API.
    pub(super) fn on_port(&self, port: u16) -> Self {
        Self {
            address: SocketAddr::new(self.address.ip(), port),
            ..self.clone()
        }
    }

    /// Returns the same client for the manager at `127.0.0.HOST`.
    pub(super) fn at(&self, host: u8) -> Self {
        let address = SocketAddr::from(([127, 0, 0, host], self.address.port()));
        Self {
            address,
            server_name: address.ip().into(),
            ..self.clone()
        }
    }

    /// Returns the same client, which now verifies the server's certificate for this name or address.
    pub(super) fn with_server_name(&self, name: &str) -> Self {
        Self {
            server_name: name.to_owned().try_into().unwrap(),
            ..self.clone()
        }
    }

    /// Returns a client without a certificate that speaks only TLS 1.2, as some in pods do.
    pub(super) fn anonymous(&self) -> Self {
        let tls = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS12])
            .unwrap()
            .with_root_certificates(self.roots.clone())
            .with_no_client_auth();
        Self {
            tls: Arc::new(tls),
            headers: String::new(),
            ..self.clone()
        }
    }

    pub(super) fn with_token(&self, token: &str) -> Self {
        self.anonymous()
            .with("Authorization", &format!("Bearer {token}"))
    }

    pub(super) fn with(&self, header: &str, value: &str) -> Self {
        Self {
            headers: format!("{}{header}: {value}\r\n", self.headers),
            ..self.clone()
        }
    }

    /// Sends a request, and reads the head of its response.
    pub(super) fn open(&self, method: &str, path: &str, kind: &str, body: &[u8]) -> Result<Stream> {
        let tcp = TcpStream::connect(self.address)?;
        tcp.set_read_timeout(Some(WAIT_LIMIT))?;
        tcp.set_nodelay(true)?;
        let session = ClientConnection::new(self.tls.clone(), self.server_name.clone())?;
        let mut tls = StreamOwned::new(session, tcp);
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nUser-Agent: test/1\r\nContent-Type: {kind}\r\n\
             Content-Length: {}\r\n{}\r\n",
            self.address,
            body.len(),
            self.headers
        );
        tls.write_all(&[head.as_bytes(), body].concat())?;
        let mut stream = Stream {
            reader: BufReader::new(tls),
            code: 0,
            length: None,
            warnings: Vec::new(),
            unread: Vec::new(),
        };
        let first = stream.line()?;
        stream.code = first.split(' ').nth(1).context("no status")?.parse()?;
        stream.length = (stream.code == 204).then_some(0);
        while let Some((name, value)) = stream.line()?.split_once(": ") {
            match name {
                "content-length" => stream.length = Some(value.parse()?),
                "warning" => stream.warnings.push(value.to_owned()),
                _ => {}
            }
        }
        Ok(stream)
    }

    pub(super) fn send_raw(
        &self,
        method: &str,
        path: &str,
        kind: &str,
        body: &[u8],
    ) -> Result<Reply> {
        let mut stream = self.open(method, path, kind, body)?;
        while stream.read_more()? {}
        let text = String::from_utf8_lossy(&stream.unread);
        Ok(Reply {
            request: format!("{method} {path}"),
            code: stream.code,
            body: serde_json::from_str(&text).unwrap_or_else(|_| Value::from(&*text)),
            warnings: stream.warnings,
        })
    }

    #[track_caller]
    pub(super) fn send(&self, method: &str, path: &str, kind: &str, body: &Value) -> Reply {
        let body = (!body.is_null()).then(|| body.to_string());
        let reply = self.send_raw(method, path, kind, body.unwrap_or_default().as_bytes());
        reply.unwrap()
    }

    /// Returns a successful response's body, for use in `eventually`.
    pub(super) fn try_get(&self, path: &str) -> Result<Value> {
        let reply = self.send_raw("GET", path, JSON, b"")?;
        ensure!(reply.code == 200, "{reply:?}");
        Ok(reply.body)
    }

    #[track_caller]
    pub(super) fn get(&self, path: &str) -> Reply {
        self.send("GET", path, JSON, &Value::Null)
    }

    #[track_caller]
    pub(super) fn post(&self, path: &str, body: &Value) -> Reply {
        self.send("POST", path, JSON, body)
    }

    #[track_caller]
    pub(super) fn put(&self, path: &str, body: &Value) -> Reply {
        self.send("PUT", path, JSON, body)
    }

    #[track_caller]
    pub(super) fn patch(&self, path: &str, body: &Value) -> Reply {
        self.send("PATCH", path, MERGE, body)
    }

    #[track_caller]
    pub(super) fn delete(&self, path: &str) -> Reply {
        self.send("DELETE", path, JSON, &Value::Null)
    }

    #[track_caller]
    pub(super) fn watch(&self, collection: &str, query: &str) -> Stream {
        let path = format!("{collection}?watch=true&{query}");
        let stream = self.open("GET", &path, JSON, b"").unwrap();
        assert_eq!(stream.code, 200, "{path}");
        stream
    }
}

#[derive(Debug)]
pub(super) struct Reply {
    request: String,
    pub(super) code: u16,
    /// A string if it is not JSON.
    pub(super) body: Value,
    pub(super) warnings: Vec<String>,
}

impl Reply {
    /// Returns the body of a response that must have this status.
    #[track_caller]
    pub(super) fn expect_status(self, code: u16) -> Value {
        assert_eq!(self.code, code, "{}: {}", self.request, self.body);
        self.body
    }

    /// Checks that the response is a `Status` with this code, whose message contains `reason`.
    #[track_caller]
    pub(super) fn expect_error(self, code: u16, reason: &str) {
        let is_status = self.body["kind"] == "Status" && self.body["code"] == code;
        let has_reason = text(&self.body, "/message").contains(reason);
        assert!(self.code == code && is_status && has_reason, "{self:?}");
    }
}

/// A response whose body is being read.
pub(super) struct Stream {
    reader: BufReader<StreamOwned<ClientConnection, TcpStream>>,
    pub(super) code: u16,
    /// The bytes that remain, or `None` if the body is chunked.
    length: Option<usize>,
    warnings: Vec<String>,
    unread: Vec<u8>,
}

impl Stream {
    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        let length = self.reader.read_line(&mut line)?;
        ensure!(length > 0, "the connection was closed");
        Ok(line.trim_end().to_owned())
    }

    /// Reads the rest of the body.
    pub(super) fn text(mut self) -> Result<String> {
        while self.read_more()? {}
        Ok(String::from_utf8(self.unread)?)
    }

    /// Reads a text message of less than 64 KiB from an upgraded connection.
    pub(super) fn websocket_message(&mut self) -> Result<Value> {
        const PONG: [u8; 2] = [0x8a, 0];
        let mut header = PONG;
        while header == PONG {
            self.reader.read_exact(&mut header)?;
        }
        ensure!(header[0] == 0x81 && header[1] < 127, "header {header:?}");
        let mut length = [0, header[1]];
        if header[1] == 126 {
            self.reader.read_exact(&mut length)?;
        }
        let mut message = vec![0; u16::from_be_bytes(length).into()];
        self.reader.read_exact(&mut message)?;
        Ok(serde_json::from_slice(&message)?)
    }

    /// Returns false at the end of the body.
    fn read_more(&mut self) -> Result<bool> {
        let length = match &mut self.length {
            Some(length) => std::mem::take(length),
            None => usize::from_str_radix(&self.line()?, 16)?,
        };
        let mut bytes = vec![0; length];
        self.reader.read_exact(&mut bytes)?;
        self.unread.extend(bytes);
        if self.length.is_none() {
            self.line()?;
        }
        Ok(length > 0)
    }

    /// Returns a watch's next event, or `None` if the server has ended the watch.
    pub(super) fn try_event(&mut self) -> Result<Option<Value>> {
        loop {
            if let Some(end) = self.unread.iter().position(|it| *it == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                return Ok(Some(serde_json::from_slice(&line)?));
            }
            if !self.read_more()? {
                return Ok(None);
            }
        }
    }

    #[track_caller]
    pub(super) fn event(&mut self) -> Value {
        self.try_event().unwrap().expect("the watch has ended")
    }

    /// Returns the type and the object's name of each of the next events.
    #[track_caller]
    pub(super) fn summaries(&mut self, count: usize) -> Vec<String> {
        let events = std::iter::repeat_with(|| self.event()).take(count);
        let summary = |it| {
            format!(
                "{} {}",
                text(&it, "/type"),
                text(&it, "/object/metadata/name")
            )
        };
        events.map(summary).collect()
    }

    /// Checks that the watch ends with at most an error, and does not merely stay silent.
    #[track_caller]
    pub(super) fn assert_closed(&mut self) {
        match self.try_event() {
            Ok(event) => assert!(event.is_none_or(|it| it["type"] == "ERROR")),
            Err(error) => {
                let kind = error.downcast_ref().map(std::io::Error::kind);
                assert_ne!(
                    kind,
                    Some(std::io::ErrorKind::WouldBlock),
                    "it is still open"
                );
            }
        }
    }
}
