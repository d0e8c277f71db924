//! Builds against a scripted engine, and the rendering of BuildKit's progress.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use swarmr_api_types::build::{BuildSecret, NamedContext};
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::protobuf::{Message, bytes_field, grpc_body, integer_field};
use tokio::io::DuplexStream;
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::files::Files;
use super::frontend::Frontend;
use super::grpc::Messages;
use super::progress::field;
use super::session::{CHECK_AGENT, CREDENTIALS, GET_SECRET, HEALTH_CHECK, Services, Session};
use super::ssh::SshRelay;
use super::*;

const ID: Digest = Digest::from_bytes([0xab; 32]);

#[derive(Default)]
struct ScriptedEngine {
    has_buildkit: bool,
    /// It has API 1.53 instead of 1.41.
    is_new: bool,
    /// Its socket does not pass gRPC.
    is_behind_proxy: bool,
    /// The response to `POST /build`.
    output: String,
    requests: Mutex<Vec<String>>,
    registry_config: Mutex<Vec<u8>>,
    session: Mutex<Option<DuplexStream>>,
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
                tokio::spawn(async move {
                    let server = auto::Builder::new(TokioExecutor::new());
                    server
                        .serve_connection_with_upgrades(TokioIo::new(stream), service)
                        .await
                });
            }
        });
        let address = EngineAddress::Unix(socket);
        let engine = Engine::new(address, TaskTracker::new(), CancellationToken::new());
        (engine, directory)
    }

    async fn respond(self: Arc<Self>, mut request: Request<Incoming>) -> Result<Response<Body>, !> {
        if request.version() == hyper::Version::HTTP_2 && !self.is_behind_proxy {
            return self.respond_to_grpc(request).await;
        }
        let uri = request.uri().clone();
        self.requests.lock().push(uri.to_string());
        if let Some(config) = request.headers().get("x-registry-config") {
            *self.registry_config.lock() = URL_SAFE.decode(config.as_bytes()).unwrap();
        }
        let image = format!(
            r#"{{"Id":"{ID}","Os":"linux","Architecture":"arm64","Descriptor":{{"digest":"{ID}"}}}}"#
        );
        let (status, body) = match uri.path().rsplit('/').next().unwrap() {
            "version" if self.is_new => (200, r#"{"ApiVersion":"1.53"}"#),
            "version" => (200, r#"{"ApiVersion":"1.41"}"#),
            "grpc" if self.has_buildkit => {
                let upgrade = hyper::upgrade::on(&mut request);
                let script = self.clone();
                let service = service_fn(move |request| script.clone().respond_to_grpc(request));
                tokio::spawn(async move {
                    let server = auto::Builder::new(TokioExecutor::new());
                    server
                        .serve_connection(upgrade.await.unwrap(), service)
                        .await
                });
                (101, "")
            }
            "build" => (200, self.output.as_str()),
            "json" => (200, image.as_str()),
            "tag" => (201, ""),
            _ => (404, ""),
        };
        request.into_body().collect().await.unwrap();
        let response = Response::builder().status(status);
        Ok(response.body(reply::whole(body.to_owned())).unwrap())
    }

    async fn respond_to_grpc(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, !> {
        if !request.uri().path().ends_with("/Session") {
            return Ok(grpc::response(Ok(grpc::single(Vec::new()))));
        }
        let (connection, tunnel) = tokio::io::duplex(4096);
        *self.session.lock() = Some(connection);
        let (from, to) = tokio::io::split(tunnel);
        tokio::spawn(session::unwrap_bytes(
            Messages::new(request.into_body()),
            to,
        ));
        Ok(grpc::response(Ok(session::wrap_bytes(from))))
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
    job.request.ssh = ["default".to_owned()].into();
    let services = Services {
        job: Arc::new(job),
        directories: BTreeMap::new(),
        ssh: SshRelay::new(EventSender::open().0, tokio::sync::mpsc::channel(1).1),
    };
    let control = Control::connect(&engine).await.unwrap().unwrap();
    let _session = Session::open(&engine, &control, services).await.unwrap();
    let tunnel = script.session.lock().take().unwrap();
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(tunnel));
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);

    for (method, name, status, fields) in [
        (HEALTH_CHECK, "", "0", ["", ""]),
        (GET_SECRET, "token", "0", ["hunter2", ""]),
        (GET_SECRET, "other", "5", ["", ""]),
        (CHECK_AGENT, "", "0", ["", ""]),
        (CHECK_AGENT, "other", "5", ["", ""]),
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

#[tokio::test]
async fn the_deprecated_endpoint_is_used_only_without_native_grpc() {
    for (is_new, is_behind_proxy, upgrades) in [
        (false, false, true),
        (true, false, false),
        (true, true, true),
    ] {
        let script = Arc::new(ScriptedEngine {
            has_buildkit: true,
            is_new,
            is_behind_proxy,
            ..ScriptedEngine::default()
        });
        let (engine, _directory) = script.start();
        assert!(Control::connect(&engine).await.unwrap().is_some());
        let requests = script.requests.lock().join("\n");
        assert_eq!(requests.contains("/grpc"), upgrades, "{requests}");
    }
}

/// Returns the Dockerfile that engine 20.10 gets.
async fn prepared(job: &BuildJob, dockerfile: &str) -> Result<String, ApiError> {
    let (engine, _directory) = classic(String::new()).start();
    let mut files = Files::default();
    files.add("Dockerfile", dockerfile.into());
    let frontend = Frontend::prepare(&engine, job, files, BTreeMap::new()).await?;
    assert_eq!(frontend.options["image-resolve-mode"], "default");
    let content = frontend.directories["dockerfile"].content("Dockerfile".as_ref());
    Ok(String::from_utf8(content.unwrap().read(0, 1000).await.unwrap()).unwrap())
}

#[tokio::test]
async fn built_bases_are_pinned_and_never_pulled() {
    let mut job = job();
    job.request.pull = true;
    job.request.bases = [("base".to_owned(), format!("base:latest@{ID}"))].into();
    let dockerfile = "FROM base\nCOPY --from=tool / /";
    assert_eq!(
        prepared(&job, dockerfile).await.unwrap(),
        format!("FROM base:swarmr-build-abababababab\nCOPY --from=tool@{ID} / /")
    );
    let other = Digest::from_bytes([1; 32]);
    job.request.bases = [("base".to_owned(), format!("base:latest@{other}"))].into();
    let error = prepared(&job, dockerfile).await.unwrap_err();
    assert!(error.body.message.contains("removed or replaced"));
}

#[tokio::test]
async fn an_old_engine_refuses_the_contexts_that_it_would_ignore() {
    for (source, dockerfile) in [
        (NamedContext::Directory("a".to_owned()), "FROM extra"),
        (NamedContext::Image("a".to_owned()), "FROM b AS extra"),
    ] {
        let mut job = job();
        job.request.contexts = [("extra".to_owned(), source)].into();
        let error = prepared(&job, dockerfile).await.unwrap_err();
        assert!(error.body.message.contains("extra needs Docker 23"));
    }
}

/// Unpacks an archive of files with these names.
fn unpack(names: &[&str]) -> std::io::Result<Files> {
    let mut archive = tar::Builder::new(Vec::new());
    for name in names {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(1);
        header.set_cksum();
        archive.append(&header, &b"x"[..])?;
    }
    Files::unpack(&mut archive.into_inner()?.as_slice(), tempfile::tempfile()?)
}

#[test]
fn an_archive_becomes_a_sorted_tree() {
    let mut files = unpack(&["a-b", "./a/b/c", "extra/d"]).unwrap();
    let extra = files.split_off("extra".as_ref()).unwrap();
    assert_eq!(
        format!("{:?}", files.0.keys()),
        r#"["a", "a/b", "a/b/c", "a-b"]"#
    );
    assert_eq!(format!("{:?}", extra.0.keys()), r#"["d"]"#);
    for names in [["a", "../b"], ["a", "a/b"], ["a/b", "a"]] {
        assert!(unpack(&names).is_err(), "{names:?}");
    }
}

#[test]
fn contexts_share_a_directory_only_if_their_modes_agree() {
    let key = |modes: &[u32]| {
        let mut files = unpack(&["a/f", "b/f", "c/f", "d/f"][..modes.len()]).unwrap();
        for (directory, mode) in files.0.values_mut().step_by(2).zip(modes) {
            directory.permissions = *mode;
        }
        session::shared_key("", &[("context".to_owned(), Arc::new(files))].into())
    };
    assert_eq!(key(&[]), key(&[0o755; 4]));
    assert_eq!(key(&[0o775; 2]), key(&[0o775; 3]));
    assert_ne!(key(&[0o755]), key(&[0o700]));
    assert_ne!(key(&[0o755; 3]), key(&[0o755, 0o755, 0o700]));
    assert_ne!(key(&[0o755, 0o755, 0o750]), key(&[0o755, 0o755, 0o700]));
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
