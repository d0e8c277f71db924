//! The subresources `exec` and `attach`: a process in a container, on the engine of its node.

use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use serde_json::{Value, json};
use swarmr_client::{Client, ClientError, target};
use swarmr_http_server::Query;
use swarmr_kube_model::Status;
use swarmr_state::objects::task::ContainerReport;
use tokio::time::sleep;

use super::containers::is_running;
use super::engine::{status, upgrade};
use super::link::{CHANNELS_V4, Handshake};
use super::streams::{Process, Streams, relay};
use super::{PodRequest, flag};
use crate::Response;

const CHANNELS_V5: &str = "v5.channel.k8s.io";
/// The engine holds back the first key of this sequence on a terminal, so it is one that is not
/// typed in practice. The default starts with Ctrl-P.
const DETACH_KEYS: &str = "ctrl-^,ctrl-@,ctrl-^,ctrl-@";
/// An exec can be resized only once it runs, and has its exit code shortly after its output ends.
const ATTEMPTS: u32 = 8;
/// The first pause between attempts, which doubles.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);

struct EngineProcess {
    client: Client,
    /// `exec` or `containers`.
    kind: &'static str,
    id: String,
}

pub(crate) async fn exec(pod: PodRequest, request: Request<Incoming>) -> Result<Response, Status> {
    let query = Query::parse(request.uri().query());
    let (container, mut streams) = requested(&pod, &query)?;
    let command: Vec<&str> = query.all("command").collect();
    if command.is_empty() {
        let message = "you must specify at least one command for the container";
        return Err(Status::bad_request(message));
    }
    streams.ends_shell = streams.tty && streams.stdin;
    // Output is always attached, because its end marks the end of the command.
    let config = json!({
        "AttachStdin": streams.stdin,
        "AttachStdout": true,
        "AttachStderr": true,
        "Tty": streams.tty,
        "DetachKeys": DETACH_KEYS,
        "Cmd": command,
    });
    let client = pod.docker.client();
    let path = target(&["containers", &container.id.to_string(), "exec"], &[]);
    let created: Value = client.post(&path, &config).await.map_err(status)?;
    let id = created["Id"].as_str().unwrap_or_default().to_owned();
    let handshake = handshake(&request)?;
    let options = json!({"Detach": false, "Tty": streams.tty});
    let start = target(&["exec", &id, "start"], &[]);
    let process = EngineProcess {
        client,
        kind: "exec",
        id,
    };
    handshake.upgrade(&pod.docker, request, |link| async move {
        let started = process.client.upgrade(&start, &options).await;
        relay(link, started.map_err(status), streams, &process).await;
    })
}

pub(crate) async fn attach(
    pod: PodRequest,
    request: Request<Incoming>,
) -> Result<Response, Status> {
    let query = Query::parse(request.uri().query());
    let (container, mut streams) = requested(&pod, &query)?;
    let process = EngineProcess {
        client: pod.docker.client(),
        kind: "containers",
        id: container.id.to_string(),
    };
    let require_running = |found: &Value| {
        if found["State"]["Running"] == true {
            Ok(())
        } else {
            Err(not_running(&container, &pod))
        }
    };
    let found = process.inspect().await.map_err(status)?;
    streams.tty = found["Config"]["Tty"] == true;
    streams.stdin &= found["Config"]["OpenStdin"] == true;
    let stdin = streams.stdin.to_string();
    let parameters = [
        ("stream", "1"),
        ("stdout", "1"),
        ("stderr", "1"),
        ("stdin", stdin.as_str()),
    ];
    let path = target(&["containers", &process.id, "attach"], &parameters);
    require_running(&found)?;
    let handshake = handshake(&request)?;
    let engine = upgrade(&process.client, &path).await?;
    // An engine also attaches to a container that has just exited, and then never ends the stream.
    // After this error, `kubectl run` prints the container's log instead.
    let found = process.inspect().await.map_err(status)?;
    require_running(&found)?;
    handshake.upgrade(&pod.docker, request, |link| async move {
        relay(link, Ok(engine), streams, &process).await;
    })
}

fn requested(pod: &PodRequest, query: &Query) -> Result<(ContainerReport, Streams), Status> {
    let container = pod.container(query.get("container"))?;
    pod.require_node()?;
    let streams = Streams {
        stdin: flag(query, "stdin"),
        stdout: flag(query, "stdout"),
        stderr: flag(query, "stderr"),
        tty: flag(query, "tty"),
        ends_shell: false,
    };
    if !(streams.stdin || streams.stdout || streams.stderr) {
        let message = "you must specify at least 1 of stdin, stdout, stderr";
        return Err(Status::bad_request(message));
    }
    if is_running(&container) {
        Ok((container, streams))
    } else {
        Err(not_running(&container, pod))
    }
}

fn not_running(container: &ContainerReport, pod: &PodRequest) -> Status {
    let name = &container.name;
    let pod = &pod.name;
    Status::bad_request(format!("container {name:?} in pod {pod:?} is not running"))
}

/// This is the last check. After any error, kubectl tries SPDY and shows only that attempt's error.
fn handshake(request: &Request<Incoming>) -> Result<Handshake, Status> {
    let mut protocols = [CHANNELS_V5, CHANNELS_V4].into_iter();
    let accepted = protocols.find_map(|it| Handshake::websocket(request.headers(), it));
    accepted.ok_or_else(|| {
        Status::bad_request(format!(
            "Upgrade request required: exec and attach need a WebSocket with the protocol \
             {CHANNELS_V5} or {CHANNELS_V4}, which kubectl uses from version 1.30"
        ))
    })
}

impl EngineProcess {
    async fn inspect(&self) -> Result<Value, ClientError> {
        let path = target(&[self.kind, &self.id, "json"], &[]);
        self.client.get(&path).await
    }
}

impl Process for EngineProcess {
    async fn resize(&self, columns: u16, lines: u16) {
        let columns = columns.to_string();
        let lines = lines.to_string();
        let size = [("w", columns.as_str()), ("h", lines.as_str())];
        let path = target(&[self.kind, &self.id, "resize"], &size);
        for attempt in 0..ATTEMPTS / 2 {
            if self.client.post_empty(&path).await.is_ok() {
                return;
            }
            sleep(INITIAL_BACKOFF * 2_u32.pow(attempt)).await;
        }
    }

    async fn exit_code(&self) -> Result<i64, Status> {
        // Kubernetes reports no exit code for an attached container.
        if self.kind != "exec" {
            return Ok(0);
        }
        for attempt in 0..ATTEMPTS {
            let found = self.inspect().await.map_err(status)?;
            if let Some(code) = found["ExitCode"]
                .as_i64()
                .filter(|_| found["Running"] == false)
            {
                return Ok(code);
            }
            sleep(INITIAL_BACKOFF * 2_u32.pow(attempt)).await;
        }
        let message = "the connection to the command was lost, and it is still running";
        Err(Status::new(500, "InternalError", message))
    }
}
