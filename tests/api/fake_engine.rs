//! A fake Docker engine with a few endpoints on its own socket, for testing pass-through.

use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use bytes::Bytes;
use futures::StreamExt as _;
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use swarmr_io::engine_address::EngineAddress;
use swarmr_spec::Digest;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;

type Body = UnsyncBoxBody<Bytes, !>;

pub(crate) struct FakeEngine {
    directory: TempDir,
    serving: JoinHandle<()>,
    /// The methods and paths of the requests received, in order.
    request_log: Arc<Mutex<Vec<String>>>,
    state: Arc<Mutex<EngineState>>,
}

/// The engine's contents.
#[derive(Default)]
struct EngineState {
    containers: Vec<Value>,
    /// The log lines of every container, with timestamps.
    log: Vec<String>,
    /// The times of container events, in seconds.
    events: Vec<i64>,
}

impl FakeEngine {
    pub(crate) async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(directory.path().join("engine.sock")).unwrap();
        let request_log = Arc::new(Mutex::new(Vec::new()));
        let shared_log = request_log.clone();
        let state = Arc::new(Mutex::new(EngineState::default()));
        let shared_state = state.clone();
        let serving = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let shared_log = shared_log.clone();
                let shared_state = shared_state.clone();
                let service = service_fn(move |request| {
                    let line = format!("{} {}", request.method(), request.uri());
                    shared_log.lock().unwrap().push(line);
                    let known = container_response(&request, &shared_state.lock().unwrap());
                    async move {
                        Ok::<_, !>(match known {
                            Some(known) => known,
                            None => canned_response(request).await,
                        })
                    }
                });
                let connection = hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service)
                    .with_upgrades();
                tokio::spawn(connection);
            }
        });
        Self {
            directory,
            serving,
            request_log,
            state,
        }
    }

    /// Adds a container to lists and inspections. Its PID is that of the test process.
    pub(crate) fn add_container(&self, id: &str, created: i64, labels: &Value) {
        self.state.lock().unwrap().containers.push(json!({
            "Id": id, "Created": created, "Labels": labels, "Config": {"Labels": labels},
            "State": {"Running": true, "Pid": std::process::id()}
        }));
    }

    /// Sets the variables of the container that was added last.
    pub(crate) fn set_env(&self, env: &[&str]) {
        let mut state = self.state.lock().unwrap();
        state.containers.last_mut().unwrap()["Config"]["Env"] = json!(env);
    }

    /// Adds a label to the inspection of the container that was added last.
    pub(crate) fn set_label(&self, key: &str, value: &str) {
        let mut state = self.state.lock().unwrap();
        state.containers.last_mut().unwrap()["Config"]["Labels"][key] = json!(value);
    }

    /// Sets the log of every container. Each line is `TIME TEXT`.
    pub(crate) fn set_log(&self, lines: &[&str]) {
        let lines = lines.iter().map(|line| format!("{line}\n"));
        self.state.lock().unwrap().log = lines.collect();
    }

    /// Sets the times of container events, in seconds.
    pub(crate) fn set_events(&self, seconds: &[i64]) {
        self.state.lock().unwrap().events = seconds.to_vec();
    }

    pub(crate) fn address(&self) -> EngineAddress {
        EngineAddress::Unix(self.directory.path().join("engine.sock"))
    }

    /// Returns the requests received, except version queries.
    pub(crate) fn request_log(&self) -> Vec<String> {
        let request_log = self.request_log.lock().unwrap();
        request_log
            .iter()
            .filter(|line| *line != "GET /version")
            .cloned()
            .collect()
    }
}

impl Drop for FakeEngine {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Handles requests about the engine's containers. Other requests get the fixed responses below.
fn container_response(request: &Request<Incoming>, state: &EngineState) -> Option<Response<Body>> {
    let path = request.uri().path().trim_start_matches("/v1.41");
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let find = |id: &str| {
        let mut containers = state.containers.iter();
        containers.find(|container| {
            container["Id"]
                .as_str()
                .is_some_and(|it| it.starts_with(id))
        })
    };
    match (request.method().as_str(), parts.as_slice()) {
        ("GET", ["containers", "json"]) => Some(json_body(&json!(state.containers))),
        ("GET", ["containers", id, "json"]) => find(id).map(|container| {
            let mut container = container.clone();
            // An inspection reports the creation time as text.
            container["Created"] = json!(format!("1970-01-01T00:00:{}Z", container["Created"]));
            json_body(&container)
        }),
        ("GET", ["containers", id, "top"]) => find(id).map(|_| {
            json_body(
                &json!({"Titles": ["PID", "CMD"], "Processes": [["7", "serve --key canary"]]}),
            )
        }),
        ("GET", ["containers", _, "logs"]) if !state.log.is_empty() => {
            let entries = state.log.iter().map(|line| Bytes::from(frame(1, line)));
            let entries = futures::stream::iter(entries.collect::<Vec<_>>());
            let body = StreamBody::new(entries.map(|entry| Ok(Frame::data(entry))));
            Some(Response::new(body.boxed_unsync()))
        }
        ("GET", ["events"]) if !state.events.is_empty() => {
            let query = request.uri().query().unwrap_or_default();
            let since = query
                .split('&')
                .find_map(|pair| pair.strip_prefix("since="));
            let since = since.map_or(i64::MAX, nanos);
            let events = state.events.iter().map(|second| second * 1_000_000_000);
            let events = events.filter(|at| *at >= since).map(|at| {
                let event = json!({"Type": "container", "Action": "die", "Actor": {"ID": "c", "Attributes": {}},
                    "scope": "local", "time": at / 1_000_000_000, "timeNano": at});
                Ok(Frame::data(Bytes::from(format!("{event}\n"))))
            });
            let events = futures::stream::iter(events.collect::<Vec<_>>());
            let body = StreamBody::new(events.chain(futures::stream::pending()));
            Some(Response::new(body.boxed_unsync()))
        }
        ("POST", ["containers", id, "exec"]) => find(id).map(|_| {
            let mut response = json_body(&json!({"Id": "e"}));
            *response.status_mut() = StatusCode::CREATED;
            response
        }),
        ("GET", ["exec", "e", "json"]) => {
            let container = state.containers.first()?;
            Some(json_body(
                &json!({"ID": "e", "ContainerID": container["Id"], "Running": false, "ExitCode": 7}),
            ))
        }
        _ => None,
    }
}

/// Parses `SECONDS.NANOSECONDS`.
fn nanos(at: &str) -> i64 {
    let (seconds, nanos) = at.split_once('.').unwrap();
    seconds.parse::<i64>().unwrap() * 1_000_000_000 + nanos.parse::<i64>().unwrap()
}

/// The digest of every tag in the registry `reg.example`, which also has [`OLD_DIGEST`].
pub(crate) const CURRENT_DIGEST: Digest = Digest::from_bytes([0xcc; 32]);
pub(crate) const OLD_DIGEST: Digest = Digest::from_bytes([0xdd; 32]);

/// The repository's name selects the behaviour: `down`, `slow`, or `private` with password `secret`.
async fn registry(path: &str, request: &Request<Incoming>) -> Response<Body> {
    let refusal = |status: StatusCode, message: &str| {
        let mut response = json_body(&json!({"message": message}));
        *response.status_mut() = status;
        response
    };
    let login = request.headers().get("x-registry-auth");
    let login = login.and_then(|login| URL_SAFE.decode(login.as_bytes()).ok());
    let login = String::from_utf8(login.unwrap_or_default()).unwrap();
    if path.contains("/down") {
        return refusal(StatusCode::INTERNAL_SERVER_ERROR, "connection refused");
    }
    if path.contains("/private") && !login.contains("\"secret\"") {
        return refusal(
            StatusCode::INTERNAL_SERVER_ERROR,
            "no basic auth credentials",
        );
    }
    if path.contains("/slow") {
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    }
    let digest = if path.contains('@') {
        [CURRENT_DIGEST, OLD_DIGEST]
            .into_iter()
            .find(|it| path.contains(&it.hex()))
    } else {
        Some(CURRENT_DIGEST)
    };
    match digest {
        Some(digest) => json_body(&json!({"Descriptor": {"digest": digest}, "Platforms": [
            {"architecture": "amd64", "os": "linux"},
            {"architecture": "arm", "os": "linux", "variant": "v7"},
        ]})),
        None => refusal(StatusCode::NOT_FOUND, "manifest unknown"),
    }
}

async fn canned_response(mut request: Request<Incoming>) -> Response<Body> {
    let path = request.uri().path().to_owned();
    let path = path.strip_prefix("/v1.41").unwrap_or(&path).to_owned();
    match (request.method().as_str(), path.as_str()) {
        ("GET", "/version") => json_body(&json!({"ApiVersion": "1.41", "MinAPIVersion": "1.12",
            "Version": "20.10", "Os": "linux", "Arch": "amd64", "Components": [{"Name": "Engine", "Version": "20.10"}]})),
        ("GET", "/info") => json_body(&json!({"ID": "engine", "NCPU": 2, "Name": "eco1",
            "Swarm": {"LocalNodeState": "inactive"}})),
        // A query for unused networks.
        ("GET", "/networks")
            if request
                .uri()
                .query()
                .is_some_and(|it| it.contains("dangling")) =>
        {
            let network = |name: &str, scope: &str, labels: Value| {
                json!({"Name": name, "Id": name, "Scope": scope, "Driver": "overlay", "Labels": labels,
                    "Created": "2026-01-01T00:00:00Z"})
            };
            json_body(&json!([
                network("old", "local", json!({})),
                network("used", "local", Value::Null),
                network("kept", "local", json!({"keep": "1"})),
                network("swr-app", "local", json!({"io.swarmr.cluster": "x"})),
                network("theirs", "swarm", Value::Null),
            ]))
        }
        ("DELETE", "/networks/old" | "/networks/kept") => empty(StatusCode::NO_CONTENT),
        ("DELETE", "/networks/used") => empty(StatusCode::FORBIDDEN),
        ("GET", "/networks") => json_body(&json!([
            {"Name": "bridge", "Id": "b".repeat(64), "Scope": "local", "Driver": "bridge", "Labels": {}},
            {"Name": "swr-app", "Id": "c".repeat(64), "Scope": "local", "Driver": "bridge",
                "Labels": {"io.swarmr.cluster": "x"}},
            {"Name": "theirs", "Id": "t", "Scope": "swarm", "Driver": "overlay", "Labels": null}
        ])),
        (_, "/networks/theirs") => json_body(&json!({"Name": "theirs", "Scope": "swarm"})),
        ("GET", "/networks/bridge") => json_body(&json!({"Name": "bridge", "Scope": "local"})),
        ("POST", "/networks/create") => created(request).await,
        ("GET", "/volumes/host-etc") => json_body(&json!({"Name": "host-etc", "Driver": "local",
            "Options": {"type": "none", "o": "bind", "device": "/etc"}})),
        ("GET", "/events") => events(),
        ("GET", "/containers/c/logs") => lines(),
        ("GET", path) if path.starts_with("/containers/") && path.ends_with("/logs") => entries(),
        ("GET", "/distribution/slow/json") => std::future::pending().await,
        ("GET", "/distribution/host:1/a/b:c/json") => {
            json_body(&json!({"Descriptor": {"digest": "sha256:0"}, "Platforms": []}))
        }
        ("GET", path) if path.starts_with("/distribution/reg.example/") => {
            registry(path, &request).await
        }
        ("POST", "/build") => echo_length(request).await,
        ("POST", "/exec/e/start") => {
            let upgrade = hyper::upgrade::on(&mut request);
            tokio::spawn(async move {
                let mut stream = TokioIo::new(upgrade.await.unwrap());
                echo_until_half_close(&mut stream).await;
            });
            Response::builder()
                .status(StatusCode::SWITCHING_PROTOCOLS)
                .header("connection", "Upgrade")
                .header("upgrade", "tcp")
                .header("content-type", "application/vnd.docker.raw-stream")
                .body(full_body(""))
                .unwrap()
        }
        _ => {
            let mut response = json_body(&json!({"message": "page not found"}));
            *response.status_mut() = StatusCode::NOT_FOUND;
            response
        }
    }
}

fn empty(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(full_body(""));
    *response.status_mut() = status;
    response
}

/// Echoes its input, and reports the byte count after the client half-closes.
async fn echo_until_half_close(
    stream: &mut (impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin),
) {
    let mut total = 0;
    let mut buffer = [0; 1024];
    loop {
        match stream.read(&mut buffer).await {
            Ok(0) => break,
            Ok(length) => {
                total += length;
                stream.write_all(&buffer[..length]).await.unwrap();
            }
            Err(_) => return,
        }
    }
    stream
        .write_all(format!("got {total} bytes").as_bytes())
        .await
        .unwrap();
    stream.shutdown().await.unwrap();
}

async fn created(request: Request<Incoming>) -> Response<Body> {
    let body = request.into_body().collect().await.unwrap().to_bytes();
    let body: Value = serde_json::from_slice(&body).unwrap();
    let mut response = json_body(&json!({"Id": "d".repeat(64), "Warning": body["Name"]}));
    *response.status_mut() = StatusCode::CREATED;
    response
}

async fn echo_length(request: Request<Incoming>) -> Response<Body> {
    let mut length = 0;
    let mut body = request.into_body();
    while let Some(frame) = body.frame().await {
        length += frame.unwrap().into_data().unwrap().len();
    }
    json_body(&json!({"Length": length}))
}

/// Sends three events in three chunks that split their lines, then stays open.
fn events() -> Response<Body> {
    let event = |action: &str, scope: &str| {
        json!({"Type": "container", "Action": action, "Actor": {"ID": "c", "Attributes": {}}, "scope": scope,
            "time": 1, "timeNano": 1})
        .to_string()
    };
    let events = [("start", "local"), ("update", "swarm"), ("die", "local")];
    let text: String = events
        .iter()
        .map(|(action, scope)| event(action, scope) + "\n")
        .collect();
    let (first, rest) = text.split_at(20);
    let (second, third) = rest.split_at(text.len() / 2);
    let chunks: Vec<Bytes> = [first, second, third]
        .into_iter()
        .map(|chunk| Bytes::from(chunk.to_owned()))
        .collect();
    let stream = futures::stream::iter(chunks)
        .chain(futures::stream::pending())
        .map(|chunk| Ok(Frame::data(chunk)));
    Response::new(StreamBody::new(stream).boxed_unsync())
}

/// Sends one line immediately, then stays open, like `logs -f`.
fn lines() -> Response<Body> {
    let stream = futures::stream::iter([Bytes::from_static(b"first line\n")])
        .chain(futures::stream::pending())
        .map(|chunk| Ok(Frame::data(chunk)));
    Response::new(StreamBody::new(stream).boxed_unsync())
}

/// Sends two log entries with timestamps, in chunks that ignore frame boundaries.
fn entries() -> Response<Body> {
    let mut wire = Vec::new();
    for (stream, text) in [
        (1, "2026-11-23T00:00:00.000000001Z out\n"),
        (2, "2026-11-23T00:00:00.000000002Z err\n"),
    ] {
        wire.extend(frame(stream, text));
    }
    let chunks: Vec<Bytes> = wire.chunks(11).map(Bytes::copy_from_slice).collect();
    let stream = futures::stream::iter(chunks).map(|chunk| Ok(Frame::data(chunk)));
    Response::new(StreamBody::new(stream).boxed_unsync())
}

fn frame(stream: u8, text: &str) -> Vec<u8> {
    let mut frame = vec![stream, 0, 0, 0, 0, 0, 0, u8::try_from(text.len()).unwrap()];
    frame.extend(text.as_bytes());
    frame
}

fn json_body(value: &Value) -> Response<Body> {
    Response::builder()
        .header("content-type", "application/json")
        .header("api-version", "1.41")
        .body(full_body(&value.to_string()))
        .unwrap()
}

fn full_body(text: &str) -> Body {
    Full::new(Bytes::from(text.to_owned())).boxed_unsync()
}
