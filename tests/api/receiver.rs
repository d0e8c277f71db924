//! A webhook receiver that accepts or rejects requests and records all of them.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::harness::WAIT_LIMIT;

/// A receiver that stops when it is dropped.
#[derive(Debug)]
pub(crate) struct Receiver {
    address: SocketAddr,
    shared: Arc<Shared>,
    serving: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    refuses: AtomicBool,
    is_stopped: AtomicBool,
    received: Mutex<Vec<Delivery>>,
}

/// One request.
#[derive(Debug, Clone)]
pub(crate) struct Delivery {
    pub(crate) is_accepted: bool,
    headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::<Shared>::default();
        let served = shared.clone();
        let serving = thread::spawn(move || {
            for stream in listener.incoming() {
                if served.is_stopped.load(SeqCst) {
                    return;
                }
                // A request that is aborted midway is ignored.
                let _ = stream.and_then(|stream| handle_request(stream, &served));
            }
        });
        Self {
            address,
            shared,
            serving: Some(serving),
        }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/hooks/t0ken", self.address)
    }

    /// Sets whether the receiver responds with a server error.
    pub(crate) fn refuse(&self, refuses: bool) {
        self.shared.refuses.store(refuses, SeqCst);
    }

    /// Returns all requests received, oldest first.
    pub(crate) fn received(&self) -> Vec<Delivery> {
        self.shared.received.lock().unwrap().clone()
    }

    /// Returns the first accepted request with an event of this type.
    pub(crate) fn accepted(&self, kind: &str) -> Option<Delivery> {
        let mut received = self.received().into_iter();
        received.find(|it| it.is_accepted && it.event()["Type"] == kind)
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, SeqCst);
        // Unblocks `accept`.
        let _ = TcpStream::connect(self.address);
        if let Some(serving) = self.serving.take() {
            let _ = serving.join();
        }
    }
}

fn handle_request(stream: TcpStream, shared: &Shared) -> std::io::Result<()> {
    stream.set_read_timeout(Some(WAIT_LIMIT))?;
    let mut reader = BufReader::new(&stream);
    let mut headers = BTreeMap::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        match line.trim_end() {
            "" => break,
            line => {
                let (name, value) = line.split_once(": ").unwrap_or((line, ""));
                headers.insert(name.to_lowercase(), value.to_owned());
            }
        }
    }
    if headers.is_empty() {
        return Ok(());
    }
    let length = headers.get("content-length").and_then(|it| it.parse().ok());
    let mut body = vec![0; length.unwrap_or_default()];
    reader.read_exact(&mut body)?;
    let is_accepted = !shared.refuses.load(SeqCst);
    let received = Delivery {
        is_accepted,
        headers,
        body,
    };
    shared.received.lock().unwrap().push(received);
    let status = if is_accepted {
        "204 No Content"
    } else {
        "500 Internal Server Error"
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    (&stream).write_all(head.as_bytes())
}

impl Delivery {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(crate) fn event(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    /// Verifies the Standard Webhooks signature with a `whsec_…` key.
    pub(crate) fn is_signed_with(&self, key: &str) -> bool {
        let key = key.strip_prefix("whsec_").unwrap();
        let key = hmac::Key::new(hmac::HMAC_SHA256, &STANDARD.decode(key).unwrap());
        let id = self.header("webhook-id");
        let at = self.header("webhook-timestamp");
        let signed = [format!("{id}.{at}.").as_bytes(), &self.body].concat();
        let signature = self.header("webhook-signature").strip_prefix("v1,");
        let signature = STANDARD.decode(signature.unwrap_or_default());
        signature.is_ok_and(|signature| hmac::verify(&key, &signed, &signature).is_ok())
    }
}
