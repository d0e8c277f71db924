//! The subresources `exec` and `attach`: a process in a container, on the engine of its node.

use std::time::Duration;

use hyper::body::Incoming;
use hyper::{HeaderMap, Request, StatusCode};
use serde_json::{Value, json};
use swarmr_client::{Client, ClientError, target};
use swarmr_http_server::Query;
use swarmr_kube_model::Status;
use swarmr_state::objects::task::ContainerReport;
use tokio::time::sleep;

use super::containers::is_running;
use super::engine::{status, upgrade};
use super::handshake::{
    BASE64_CHANNELS_V4, CHANNELS_V1, CHANNELS_V2, CHANNELS_V3, CHANNELS_V4, CHANNELS_V5, Handshake,
    WEBSOCKET_CHANNELS, upgrade_required,
};
use super::link::Link;
use super::streams::{Process, StatusFormat, Streams, relay};
use super::{PodRequest, flag, spdy_channels};
use crate::Response;

const SPDY_CHANNELS: &[&str] = &[
    CHANNELS_V5,
    CHANNELS_V4,
    CHANNELS_V3,
    CHANNELS_V2,
    CHANNELS_V1,
];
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
    /// Whether the engine ends the output when the input ends, although the process keeps running.
    detaches: bool,
}

/// The protocol that a client has negotiated, and the streams that it has requested.
struct Connection {
    handshake: Handshake,
    streams: Streams,
}

pub(crate) async fn exec(pod: PodRequest, request: Request<Incoming>) -> Result<Response, Status> {
    let query = Query::parse(request.uri().query());
    let (container, streams) = requested(&pod, &query)?;
    let command: Vec<&str> = query.all("command").collect();
    if command.is_empty() {
        let message = "you must specify at least one command for the container";
        return Err(Status::bad_request(message));
    }
    let connection = Connection::negotiate(request.headers(), streams)?;
    let streams = Streams {
        ends_shell: streams.tty && streams.stdin,
        ..connection.streams
    };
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
    let options = json!({"Detach": false, "Tty": streams.tty});
    let start = target(&["exec", &id, "start"], &[]);
    let process = EngineProcess {
        client,
        kind: "exec",
        id,
        detaches: false,
    };
    connection.upgrade(&pod, request, move |link| async move {
        let started = process.client.upgrade(&start, &options).await;
        relay(link, started.map_err(status), streams, &process).await;
    })
}

pub(crate) async fn attach(
    pod: PodRequest,
    request: Request<Incoming>,
) -> Result<Response, Status> {
    let query = Query::parse(request.uri().query());
    let (container, streams) = requested(&pod, &query)?;
    let connection = Connection::negotiate(request.headers(), streams)?;
    let mut streams = connection.streams;
    let mut process = EngineProcess {
        client: pod.docker.client(),
        kind: "containers",
        id: container.id.to_string(),
        detaches: false,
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
    process.detaches = streams.stdin && !streams.tty && found["Config"]["StdinOnce"] != true;
    let path = attach_target(&process.id, streams.stdin);
    require_running(&found)?;
    let engine = upgrade(&process.client, &path).await?;
    // An engine also attaches to a container that has just exited, and then never ends the stream.
    // After this error, `kubectl run` prints the container's log instead.
    let found = process.inspect().await.map_err(status)?;
    require_running(&found)?;
    connection.upgrade(&pod, request, move |link| async move {
        relay(link, Ok(engine), streams, &process).await;
    })
}

fn attach_target(container: &str, stdin: bool) -> String {
    let stdin = stdin.to_string();
    let parameters = [
        ("stream", "1"),
        ("stdout", "1"),
        ("stderr", "1"),
        ("stdin", stdin.as_str()),
        ("detachKeys", DETACH_KEYS),
    ];
    target(&["containers", container, "attach"], &parameters)
}

fn requested(pod: &PodRequest, query: &Query) -> Result<(ContainerReport, Streams), Status> {
    let container = pod.container(query.get("container"))?;
    pod.require_node()?;
    let tty = flag(query, "tty");
    let streams = Streams {
        stdin: flag(query, "stdin"),
        stdout: flag(query, "stdout"),
        stderr: flag(query, "stderr") && !tty,
        tty,
        ..Streams::default()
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

impl Connection {
    fn negotiate(request: &HeaderMap, mut streams: Streams) -> Result<Self, Status> {
        // As in Kubernetes, version 5 wins wherever it is in the client's list.
        let handshake = Handshake::websocket(request, &[CHANNELS_V5])
            .or_else(|| Handshake::websocket(request, WEBSOCKET_CHANNELS))
            .or_else(|| Handshake::spdy(request, SPDY_CHANNELS))
            .ok_or_else(|| {
                upgrade_required(
                    &[&[CHANNELS_V5], WEBSOCKET_CHANNELS].concat(),
                    SPDY_CHANNELS,
                )
            })?;
        streams.status_format = match handshake.protocol {
            CHANNELS_V4 | BASE64_CHANNELS_V4 | CHANNELS_V5 => StatusFormat::Json,
            _ => StatusFormat::Text,
        };
        Ok(Self { handshake, streams })
    }

    /// Returns the number of streams that a SPDY client opens, including the one for the status.
    fn stream_count(&self) -> usize {
        let streams = self.streams;
        let resize = streams.tty && !matches!(self.handshake.protocol, CHANNELS_V1 | CHANNELS_V2);
        let optional = [streams.stdin, streams.stdout, streams.stderr, resize];
        1 + optional.into_iter().filter(|it| *it).count()
    }

    /// Returns the response, and then runs `session` with the messages of the channel protocol.
    fn upgrade<F: Future<Output = ()> + Send + 'static>(
        self,
        pod: &PodRequest,
        request: Request<Incoming>,
        session: impl FnOnce(Link) -> F + Send + 'static,
    ) -> Result<Response, Status> {
        if !self.handshake.is_spdy() {
            return self.handshake.upgrade(&pod.docker, request, session);
        }
        let count = self.stream_count();
        let status_format = self.streams.status_format;
        self.handshake.upgrade(&pod.docker, request, |link| {
            spdy_channels::serve(link, count, status_format, session)
        })
    }
}

impl EngineProcess {
    async fn inspect(&self) -> Result<Value, ClientError> {
        let path = target(&[self.kind, &self.id, "json"], &[]);
        self.client.get(&path).await
    }

    /// Returns the exit code to report, or `None` if the output should not have ended yet. A lost
    /// connection to the engine looks like the end of the output, so only `inspected` can tell.
    fn outcome(&self, inspected: Result<Value, ClientError>) -> Result<Option<i64>, Status> {
        if self.kind == "exec" {
            let found = inspected.map_err(status)?;
            let has_ended = found["Running"] == false;
            return Ok(found["ExitCode"].as_i64().filter(|_| has_ended));
        }
        // Kubernetes reports no exit code for an attached container.
        match inspected {
            Ok(found) => Ok((self.detaches || found["State"]["Running"] == false).then_some(0)),
            // It has been removed, with its pod or for a restart.
            Err(ClientError::Refused {
                status: StatusCode::NOT_FOUND,
                ..
            }) => Ok(Some(0)),
            Err(error) => Err(status(error)),
        }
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
        for attempt in 0..ATTEMPTS {
            if let Some(code) = self.outcome(self.inspect().await)? {
                return Ok(code);
            }
            sleep(INITIAL_BACKOFF * 2_u32.pow(attempt)).await;
        }
        let message = "the connection to the command was lost, and it is still running";
        Err(Status::new(500, "InternalError", message))
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::{HeaderValue, UPGRADE};

    use super::*;

    #[test]
    fn an_attachment_replaces_the_engines_detach_keys() {
        let path = attach_target("c", true);
        assert!(path.contains("&detachKeys=ctrl-%5E"), "{path}");
    }

    #[test]
    fn an_attachment_succeeds_only_if_its_output_is_complete() {
        let mut process = EngineProcess {
            client: Client::new("unused.sock".as_ref(), "test"),
            kind: "containers",
            id: "c".to_owned(),
            detaches: false,
        };
        let running = |it: bool| Ok(json!({"State": {"Running": it, "ExitCode": 3}}));
        let refused = |status| {
            Err(ClientError::Refused {
                status,
                code: None,
                message: String::new(),
            })
        };
        assert_eq!(process.outcome(running(false)).unwrap(), Some(0));
        assert_eq!(process.outcome(running(true)).unwrap(), None);
        let removed = process.outcome(refused(StatusCode::NOT_FOUND));
        assert_eq!(removed.unwrap(), Some(0));
        let unreachable = process.outcome(refused(StatusCode::SERVICE_UNAVAILABLE));
        assert_eq!(unreachable.unwrap_err().code, 503);
        process.detaches = true;
        assert_eq!(process.outcome(running(true)).unwrap(), Some(0));
    }

    #[test]
    fn version_3_adds_the_resize_stream_and_version_4_the_json_status() {
        let streams = Streams {
            stdin: true,
            stdout: true,
            tty: true,
            ..Streams::default()
        };
        for (protocol, count, is_json) in [
            (CHANNELS_V1, 3, false),
            (CHANNELS_V2, 3, false),
            (CHANNELS_V3, 4, false),
            (CHANNELS_V4, 4, true),
            (CHANNELS_V5, 4, true),
        ] {
            let mut request = HeaderMap::new();
            request.insert(UPGRADE, HeaderValue::from_static("SPDY/3.1"));
            request.insert(
                "x-stream-protocol-version",
                HeaderValue::from_static(protocol),
            );
            let connection = Connection::negotiate(&request, streams).unwrap();
            assert_eq!(connection.stream_count(), count, "{protocol}");
            let success = connection.streams.status_format.encode(Ok(0));
            assert_eq!(success.is_some(), is_json, "{protocol}");
        }
    }
}
