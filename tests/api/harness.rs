//! A test server on its own socket, a minimal client for it, and recorded engine responses.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use swarmr_docker_api::serve;
use swarmr_io::engine_address::EngineAddress;
use swarmr_spec::{ClusterId, NetworkId, NodeId};
use swarmr_ui::WebUi;
use tempfile::TempDir;
use test_support::WaitLimit;
use tokio::net::{UnixListener, UnixStream};
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::fake_control::FakeControl;

/// Timeout for any single step of a test, long enough for slow hosts.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(60);
pub(crate) const WAIT: WaitLimit = WaitLimit(WAIT_LIMIT);

/// A server that shuts down when it is dropped.
pub(crate) struct Server {
    pub(crate) control: Arc<FakeControl>,
    pub(crate) socket: PathBuf,
    shutdown: CancellationToken,
    serving: Option<JoinHandle<()>>,
    _directory: TempDir,
}

/// A buffered response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl TestResponse {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {:?}", self.body))
    }

    pub(crate) fn message(&self) -> String {
        self.json()["message"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    /// Asserts the status and returns the response.
    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(
            self.status.as_u16(),
            status,
            "{}",
            String::from_utf8_lossy(&self.body)
        );
        self
    }
}

impl Server {
    /// Starts a manager's server without an engine.
    pub(crate) fn manager() -> Self {
        Self::start(
            FakeControl::manager(&Recorded::load("api-1.41")),
            EngineAddress::Fake,
        )
    }

    pub(crate) fn start(control: FakeControl, engine: EngineAddress) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let control = Arc::new(control);
        let shutdown = CancellationToken::new();
        let web_ui = Arc::new(WebUi::default());
        let serving = serve(listener, control.clone(), engine, web_ui, shutdown.clone());
        let serving = tokio::spawn(serving);
        Self {
            control,
            socket,
            shutdown,
            serving: Some(serving),
            _directory: directory,
        }
    }

    /// Stops the server and waits for all of its tasks to finish.
    pub(crate) async fn stop(mut self) {
        self.shutdown.cancel();
        let serving = self.serving.take().unwrap();
        timeout(WAIT_LIMIT, serving).await.unwrap().unwrap();
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.http_request("GET", path, "").await
    }

    pub(crate) async fn post(&self, path: &str, body: &Value) -> TestResponse {
        self.http_request("POST", path, &body.to_string()).await
    }

    pub(crate) async fn http_request(&self, method: &str, path: &str, body: &str) -> TestResponse {
        self.http_request_with(Request::builder().method(method).uri(path), body)
            .await
    }

    pub(crate) async fn http_request_with(
        &self,
        request: hyper::http::request::Builder,
        body: &str,
    ) -> TestResponse {
        let request = request
            .header("host", "docker")
            .body(Full::new(Bytes::from(body.to_owned())))
            .unwrap();
        let response = send(&self.socket, request).await;
        let (parts, body) = response.into_parts();
        let body = timeout(WAIT_LIMIT, body.collect()).await.unwrap().unwrap();
        TestResponse {
            status: parts.status,
            headers: parts.headers,
            body: body.to_bytes(),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

/// Sends one request on a new connection.
pub(crate) async fn send(socket: &Path, request: Request<Full<Bytes>>) -> Response<Incoming> {
    let stream = UnixStream::connect(socket).await.unwrap();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection.with_upgrades());
    timeout(WAIT_LIMIT, sender.send_request(request))
        .await
        .unwrap()
        .unwrap()
}

/// Runs a program against the server and returns whether it succeeded, its stdout and its stderr.
pub(crate) async fn run(
    program: &Path,
    server: &Server,
    arguments: &[&str],
) -> (bool, String, String) {
    let home = tempfile::tempdir().unwrap();
    let running = Command::new(program)
        .arg("-H")
        .arg(format!("unix://{}", server.socket.display()))
        .args(arguments)
        .env_clear()
        .env("HOME", home.path())
        .env("PATH", "/usr/bin:/bin")
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_LIMIT, running).await.unwrap().unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

/// Returns a minimal service spec.
pub(crate) fn service(name: &str, image: &str) -> Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}}})
}

/// Returns an object's version, which an update must specify.
pub(crate) async fn version_of(server: &Server, path: &str) -> u64 {
    let shown = server.get(path).await.expect(200).json();
    shown["Version"]["Index"].as_u64().unwrap()
}

/// Returns the sorted names of the objects in a list.
pub(crate) fn names(list: &Value) -> Vec<String> {
    let mut names: Vec<String> = list
        .as_array()
        .unwrap()
        .iter()
        .map(|object| {
            ["/Spec/Name", "/Name", "/Description/Hostname", "/ID"]
                .iter()
                .find_map(|pointer| object.pointer(pointer)?.as_str())
                .unwrap()
                .to_owned()
        })
        .collect();
    names.sort();
    names
}

/// Percent-encodes `text` for a query.
pub(crate) fn encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

/// Recorded responses of a real engine.
pub(crate) struct Recorded {
    directory: PathBuf,
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) ingress: NetworkId,
    pub(crate) root_pem: String,
}

impl Recorded {
    pub(crate) fn load(version: &str) -> Self {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/api/fixtures")
            .join(version);
        let read = |name: &str| -> Value {
            let text = std::fs::read_to_string(directory.join(name)).unwrap();
            serde_json::from_str(&text).unwrap()
        };
        let swarm = read("swarm.json");
        Self {
            // The recorded IDs have more bits than swarmr's, so these are synthetic.
            cluster: ClusterId::from_bits(u128::MAX / 3),
            node: NodeId::from_bits(u128::MAX / 5),
            ingress: NetworkId::from_bits(u128::MAX / 7),
            root_pem: swarm["TLSInfo"]["TrustRoot"].as_str().unwrap().to_owned(),
            directory,
        }
    }

    pub(crate) fn read(&self, name: &str) -> Value {
        let text = std::fs::read_to_string(self.directory.join(format!("{name}.json"))).unwrap();
        serde_json::from_str(&text).unwrap()
    }
}

#[test]
fn encoded_percent_encodes_reserved_bytes() {
    assert_eq!(
        encoded(r#"{"a":["b&c"]}"#),
        "%7B%22a%22%3A%5B%22b%26c%22%5D%7D"
    );
}
