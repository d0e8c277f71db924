//! Builds against a scripted engine, and the rendering of BuildKit's progress.

use std::convert::Infallible;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use swarmr_api_types::build::BuildSecret;
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::protobuf::{Message, bytes_field, grpc_body, integer_field};
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::progress::field;
use super::session::{CREDENTIALS, GET_SECRET, HEALTH_CHECK, Session};
use super::*;

const ID: Digest = Digest::from_bytes([0xab; 32]);

#[derive(Default)]
struct ScriptedEngine {
    has_buildkit: bool,
    /// The response to `POST /build`.
    output: String,
    requests: Mutex<Vec<String>>,
    registry_config: Mutex<Vec<u8>>,
    session: Mutex<Option<OnUpgrade>>,
}

impl ScriptedEngine {
    /// Returns a client of the engine, and the directory of its socket.
    fn start(self: &Arc<Self>) -> (Engine, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("engine.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let script = self.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let script = script.clone();
                let service = service_fn(move |request| script.clone().respond(request));
                let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                tokio::spawn(served.with_upgrades());
            }
        });
        let address = EngineAddress::Unix(socket);
        let engine = Engine::new(address, TaskTracker::new(), CancellationToken::new());
        (engine, directory)
    }

    async fn respond(
        self: Arc<Self>,
        mut request: Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        let uri = request.uri().clone();
        self.requests.lock().push(uri.to_string());
        if let Some(config) = request.headers().get("x-registry-config") {
            *self.registry_config.lock() = URL_SAFE.decode(config.as_bytes()).unwrap();
        }
        let (status, body) = match uri.path().rsplit('/').next().unwrap() {
            "version" => (200, r#"{"ApiVersion":"1.41"}"#),
            "session" if self.has_buildkit => {
                *self.session.lock() = Some(hyper::upgrade::on(&mut request));
                (101, "")
            }
            "build" => (200, self.output.as_str()),
            "json" => (200, r#"{"Os":"linux","Architecture":"arm64"}"#),
            "tag" => (201, ""),
            _ => (404, ""),
        };
        request.into_body().collect().await.unwrap();
        let response = Response::builder().status(status);
        Ok(response.body(Full::from(body.to_owned())).unwrap())
    }

    fn tags(&self) -> Vec<String> {
        let requests = self.requests.lock();
        let tags = requests.iter().filter_map(|it| it.split_once("/tag?"));
        tags.map(|(_, query)| query.to_owned()).collect()
    }
}

fn job() -> BuildJob {
    let mut job = BuildJob::default();
    job.request.name = "hub:5000/web:2".to_owned();
    let login = BuildSecret::new(r#"{"username":"ann","password":"one"}"#);
    let token = BuildSecret::new(r#"{"identitytoken":"two"}"#);
    job.request.registry_auth = [
        ("docker.io".to_owned(), login),
        ("hub:5000".to_owned(), token),
    ]
    .into();
    job
}

async fn build(script: &Arc<ScriptedEngine>, job: BuildJob) -> Result<Image, ApiError> {
    let (engine, _directory) = script.start();
    let (events, _response) = EventSender::open();
    let context = BuildContext::new(Lines::new(reply::whole("archive")));
    run_locally(&engine, job, context, &events).await
}

fn classic(output: String) -> Arc<ScriptedEngine> {
    Arc::new(ScriptedEngine {
        output,
        ..ScriptedEngine::default()
    })
}

#[tokio::test]
async fn an_engine_without_buildkit_uses_the_classic_builder() {
    let stage = Digest::from_bytes([1; 32]);
    let images = [stage, ID].map(|id| format!("{{\"aux\":{{\"ID\":\"{id}\"}}}}\r\n"));
    let script = classic(images.concat());
    let image = build(&script, job()).await.unwrap();
    assert_eq!(image.id, ID);
    assert_eq!(image.platform.architecture, "arm64");
    assert_eq!(
        script.tags(),
        [
            "repo=hub%3A5000%2Fweb&tag=swarmr-build-abababababab",
            "repo=hub%3A5000%2Fweb&tag=2"
        ]
    );
    let requests = script.requests.lock().join("\n");
    assert!(requests.contains("/build?version=1&"), "{requests}");
    let config = String::from_utf8(script.registry_config.lock().clone()).unwrap();
    assert!(config.contains("https://index.docker.io/v1/"), "{config}");

    let mut with_secret = job();
    with_secret.request.secrets = [("a".to_owned(), BuildSecret::new("b"))].into();
    let error = build(&script, with_secret).await.unwrap_err();
    assert!(error.body.message.contains("secrets need BuildKit"));
}

#[tokio::test]
async fn a_build_without_a_clean_end_moves_no_tag() {
    let image = format!("{{\"aux\":{{\"ID\":\"{ID}\"}}}}\n");
    for (output, expected) in [
        (
            format!("{image}{{\"errorDetail\":{{\"message\":\"disk full\"}}}}\n"),
            "disk full",
        ),
        (r#"{"stream":"Step 1"}"#.to_owned(), "without an image"),
        (format!("{image}{{\"err"), "incomplete response"),
    ] {
        let script = classic(output);
        let message = build(&script, job()).await.unwrap_err().body.message;
        assert!(message.contains(expected), "{message}");
        assert!(script.tags().is_empty());
    }
}

#[tokio::test]
async fn a_session_serves_secrets_and_credentials() {
    let script = Arc::new(ScriptedEngine {
        has_buildkit: true,
        ..ScriptedEngine::default()
    });
    let (engine, _directory) = script.start();
    let mut job = job();
    job.request.secrets = [("token".to_owned(), BuildSecret::new("hunter2"))].into();
    let session = Session::open(&engine, Arc::new(job)).await.unwrap();
    assert!(session.is_some());
    let upgrade = script.session.lock().take().unwrap();
    let handshake = http2::handshake(TokioExecutor::new(), upgrade.await.unwrap());
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);

    for (method, name, status, fields) in [
        (HEALTH_CHECK, "", "0", ["", ""]),
        (GET_SECRET, "token", "0", ["hunter2", ""]),
        (GET_SECRET, "other", "5", ["", ""]),
        (CREDENTIALS, "registry-1.docker.io", "0", ["ann", "one"]),
        (CREDENTIALS, "hub:5000", "0", ["", "two"]),
        (CREDENTIALS, "hub", "0", ["", ""]),
        ("/moby.filesync.v1.Auth/FetchToken", "", "12", ["", ""]),
    ] {
        let body = grpc_body(&bytes_field(1, name.as_bytes())).unwrap();
        let request = Request::post(format!("http://localhost{method}"));
        let request = request.body(Full::<Bytes>::from(body)).unwrap();
        let response = sender.send_request(request).await.unwrap();
        let body = response.into_body().collect().await.unwrap();
        assert_eq!(body.trailers().unwrap()["grpc-status"], status, "{name}");
        let body = body.to_bytes();
        let message = Message::from_grpc(&body).unwrap_or_default();
        assert_eq!([message.text(1), message.text(2)], fields, "{name}");
    }
}

fn step(digest: &str, seconds: &[u64], more: &[u8]) -> Vec<u8> {
    let mut step = bytes_field(field::STEP_DIGEST, digest.as_bytes());
    step.extend(bytes_field(field::STEP_NAME, digest.as_bytes()));
    for (number, seconds) in [field::STEP_STARTED, field::STEP_COMPLETED]
        .into_iter()
        .zip(seconds)
    {
        let time = integer_field(field::TIME_SECONDS, *seconds);
        step.extend(bytes_field(number, &time));
    }
    step.extend_from_slice(more);
    bytes_field(field::STEPS, &step)
}

fn log(digest: &str, data: &str) -> Vec<u8> {
    let step = bytes_field(field::LOG_STEP, digest.as_bytes());
    let log = [step, bytes_field(field::LOG_DATA, data.as_bytes())].concat();
    bytes_field(field::LOGS, &log)
}

#[test]
fn concurrent_steps_become_numbered_lines() {
    let cached = integer_field(field::STEP_CACHED, 1);
    let error = bytes_field(field::STEP_ERROR, b"exit code: 3");
    let mut progress = Progress::default();
    for status in [
        step("unused", &[], &[]),
        step("FROM a", &[1, 1], &cached),
        step("FROM a", &[1, 1], &cached),
        [step("RUN b", &[1], &[]), step("RUN c", &[1], &[])].concat(),
        log("RUN b", "hel"),
        log("RUN c", "10%\r100%\r\n"),
        vec![0xff],
        [step("RUN b", &[1, 3], &[]), log("RUN b", "lo\nend")].concat(),
        step("RUN c", &[1, 4], &error),
    ] {
        progress.add_status(&status);
    }
    let expected = [
        "#1 FROM a",
        "#1 CACHED",
        "#2 RUN b",
        "#3 RUN c",
        "#3 100%",
        "#2 hello",
        "#2 end",
        "#2 DONE 2.0s",
        "#3 ERROR: exit code: 3",
    ];
    let expected = expected.map(|line| BuildEvent::Output { line: line.into() });
    assert_eq!(progress.finish(), expected);
}
