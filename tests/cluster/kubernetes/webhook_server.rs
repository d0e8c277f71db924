//! An HTTPS server on loopback that plays admission and conversion webhooks.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

/// Maps the path, without its slash, and the review's request to the review's response.
type Answer = fn(&str, &Value) -> Value;

pub(super) struct WebhookServer {
    port: u16,
    certificate: String,
    requests: Arc<Mutex<Vec<(String, Value)>>>,
}

impl WebhookServer {
    pub(super) fn start(answer: Answer) -> Self {
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(issued.signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![issued.cert.der().clone()], key.into())
            .unwrap();
        let config = Arc::new(config);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self {
            port: listener.local_addr().unwrap().port(),
            certificate: issued.cert.pem(),
            requests: Arc::default(),
        };
        let requests = server.requests.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let record = |path: &str, request: &Value| {
                    let entry = (path.to_owned(), request.clone());
                    requests.lock().unwrap().push(entry);
                    answer(path, request)
                };
                // A client that does not trust the certificate ends the connection.
                drop(serve(stream, config.clone(), record));
            }
        });
        server
    }

    pub(super) fn client_config(&self, path: &str) -> Value {
        json!({
            "url": format!("https://127.0.0.1:{}/{path}", self.port),
            "caBundle": STANDARD.encode(&self.certificate),
        })
    }

    /// Returns the paths and the requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }

    pub(super) fn take_paths(&self) -> Vec<String> {
        self.take_requests().into_iter().map(|it| it.0).collect()
    }
}

fn serve(
    stream: TcpStream,
    config: Arc<ServerConfig>,
    answer: impl Fn(&str, &Value) -> Value,
) -> Result<()> {
    let mut stream = BufReader::new(StreamOwned::new(ServerConnection::new(config)?, stream));
    let lines = stream.by_ref().lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
    let path = head.first().and_then(|it| it.split(['/', '?']).nth(1));
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("no length")?.parse()?];
    stream.read_exact(&mut body)?;

    let mut review: Value = serde_json::from_slice(&body)?;
    let request = review["request"].take();
    review["response"] = answer(path.context("no path")?, &request);
    review["response"]["uid"] = request["uid"].clone();
    let body = review.to_string();
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.get_mut().write_all((head + &body).as_bytes())?;
    Ok(stream.get_mut().flush()?)
}
