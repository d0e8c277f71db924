//! Tests of the client with real proxy processes, which run this test program.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use test_support::WaitLimit;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::message::{REQUEST_BYTES_MAX, Request, Response, receive, send};
use super::{Client, Launch, Status, folder, prepare, serve};
use crate::config::ForwardAuth;
use crate::{Backend, Config, Route, Target};

const WAIT_LIMIT: Duration = Duration::from_secs(60);
const ENTRY: &str = "process::tests::proxy_process";

/// The entry point of the processes that the other tests start. It does nothing in an ordinary run.
#[test]
fn proxy_process() {
    if std::env::var_os(super::launch::IDENTITY_VARIABLE).is_some() {
        let folder = std::env::args_os().nth(3).unwrap();
        let socket = prepare(Path::new(&folder)).unwrap();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().unwrap();
        runtime.block_on(serve(socket)).unwrap();
    }
}

/// A state directory and two ports. Dropping it kills the processes.
struct Host {
    _directory: tempfile::TempDir,
    folder: PathBuf,
    http: SocketAddr,
    https: SocketAddr,
}

impl Host {
    fn new() -> Self {
        // A loopback address of its own, and ports below the ephemeral range, keep other tests from
        // taking a port while it is released.
        static NEXT_PORT: AtomicU16 = AtomicU16::new(21_000);
        let [_, b, c, d] = std::process::id().to_be_bytes();
        let ip = Ipv4Addr::new(127, b | 0x40, c, d);
        let [http, https] = [(); 2].map(|()| NEXT_PORT.fetch_add(1, Ordering::Relaxed));
        let directory = tempfile::tempdir().unwrap();
        Self {
            // Too long for the address of a socket.
            folder: directory.path().join("long".repeat(30)),
            _directory: directory,
            http: (ip, http).into(),
            https: (ip, https).into(),
        }
    }

    /// The test harness takes the folder and `release` as filters that match nothing.
    fn launch(&self, release: &str) -> Launch {
        Launch {
            program: std::env::current_exe().unwrap(),
            name: "swarmr-proxy-test".into(),
            arguments: vec![
                "--exact".into(),
                ENTRY.into(),
                self.folder.clone().into(),
                release.into(),
            ],
            folder: self.folder.clone(),
            addresses: vec![self.http.ip()],
        }
    }

    fn config(&self, backends: &[&TcpListener]) -> Config {
        let backends = backends.iter().map(|listener| {
            let address = listener.local_addr().unwrap();
            Backend {
                task: address.to_string(),
                address,
                weight: 1,
            }
        });
        let route = Route {
            host: "shop.test".to_owned(),
            path: "/".to_owned(),
            targets: vec![Target {
                service: "web".to_owned(),
                weight: 1,
                h2c: false,
                tls: None,
                wakes: true,
                backends: backends.collect(),
            }],
            ..Route::default()
        };
        Config {
            http_port: self.http.port(),
            https_port: self.https.port(),
            routes: vec![route],
            ..Config::default()
        }
    }

    /// Starts a daemon's client, and waits until the proxy has the backend.
    async fn daemon(&self, release: &str, backend: &TcpListener) -> Client {
        let client = Client::new(self.launch(release));
        let status = apply(&client, self.config(&[backend])).await;
        assert_eq!(status.problems, [""; 0]);
        client
    }

    fn pids(&self) -> Vec<i32> {
        let pid = |it: &PathBuf| it.file_stem().unwrap().to_str().unwrap().parse().unwrap();
        folder::sockets(&self.folder).iter().map(pid).collect()
    }

    fn pid(&self) -> i32 {
        let pids = self.pids();
        assert_eq!(pids.len(), 1, "{pids:?}");
        pids[0]
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The sockets are no guide, because some tests delete them or fake them.
        let folder = self.folder.as_os_str().as_bytes();
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let Ok(pid) = entry.file_name().to_string_lossy().parse() else {
                continue;
            };
            let command = fs::read(entry.path().join("cmdline")).unwrap_or_default();
            if command.split(|byte| *byte == 0).any(|word| word == folder) {
                let pid = Pid::from_raw(pid);
                // It may have exited by itself meanwhile.
                let _ = kill(pid, Signal::SIGKILL);
                let _ = waitpid(pid, None);
            }
        }
    }
}

async fn backend() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

async fn wait_for_status(client: &Client, is_reached: impl FnMut(&Status) -> bool) -> Status {
    let mut status = client.status();
    let reached = timeout(WAIT_LIMIT, status.wait_for(is_reached)).await;
    reached.unwrap().unwrap().clone()
}

async fn apply(client: &Client, config: Config) -> Status {
    let version = client.configure(Some(Arc::new(config)));
    wait_for_status(client, |status| status.configured == version).await
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    WaitLimit(WAIT_LIMIT)
        .eventually("the proxy changes", async || {
            condition().await.then_some(())
        })
        .await;
}

async fn is_closed(address: SocketAddr) -> bool {
    TcpStream::connect(address).await.is_err()
}

async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let byte = timeout(WAIT_LIMIT, stream.read_u8())
            .await
            .unwrap()
            .unwrap();
        head.push(byte.into());
    }
    head
}

async fn send_request(stream: &mut TcpStream) {
    let request = b"GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n";
    stream.write_all(request).await.unwrap();
}

async fn request(address: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    send_request(&mut stream).await;
    stream
}

/// Waits until a request has arrived at `backend`.
async fn accept_request(backend: &TcpListener) -> TcpStream {
    let (mut stream, _) = timeout(WAIT_LIMIT, backend.accept())
        .await
        .unwrap()
        .unwrap();
    read_head(&mut stream).await;
    stream
}

/// Responds on the backend's connection, and checks that the client gets the response.
async fn respond(mut upstream: TcpStream, client: &mut TcpStream) {
    let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
    upstream.write_all(response).await.unwrap();
    let head = read_head(client).await;
    assert!(head.starts_with("HTTP/1.1 204"), "{head}");
}

async fn round_trip(address: SocketAddr, backend: &TcpListener) -> TcpStream {
    let mut client = request(address).await;
    respond(accept_request(backend).await, &mut client).await;
    client
}

#[tokio::test]
async fn ports_are_held_only_while_there_are_routes() {
    let host = Host::new();
    let backend = backend().await;
    let client = host.daemon("1", &backend).await;
    let mut last = request(host.http).await;
    let upstream = accept_request(&backend).await;
    assert!(!is_closed(host.https).await);
    client.configure(None);
    eventually(async || is_closed(host.http).await && is_closed(host.https).await).await;
    respond(upstream, &mut last).await;
    drop(last);
    eventually(async || host.pids().is_empty()).await;
}

#[tokio::test]
async fn the_process_has_no_privileges() {
    let host = Host::new();
    let backend = backend().await;
    let _client = host.daemon("1", &backend).await;
    let mode = fs::metadata(&host.folder).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    // The harness may run the entry point on a thread of its own.
    let threads = fs::read_dir(format!("/proc/{}/task", host.pid())).unwrap();
    let mut statuses = threads.map(|it| fs::read_to_string(it.unwrap().path().join("status")));
    let status = statuses.find_map(|it| it.ok().filter(|it| it.contains("NoNewPrivs:\t1")));
    let status = status.unwrap();
    let field = |name: &str| {
        let mut lines = status.lines();
        lines.find_map(|it| it.strip_prefix(name)).unwrap().trim()
    };
    assert!(field("Uid:").split('\t').all(|id| id != "0"), "{status}");
    assert_eq!(
        [field("CapPrm:"), field("CapEff:")],
        ["0000000000000000"; 2]
    );
    if nix::unistd::geteuid().is_root() {
        assert!(field("Gid:").split('\t').all(|id| id != "0"), "{status}");
        assert_eq!(field("Groups:"), "");
    }
}

#[tokio::test]
async fn a_restarted_daemon_adopts_the_process() {
    let host = Host::new();
    let backend = backend().await;
    drop(host.daemon("1", &backend).await);
    let pid = host.pid();
    let client = Client::new(host.launch("1"));
    assert_eq!(client.stats().await, None);
    let mut connection = round_trip(host.http, &backend).await;
    let status = apply(&client, host.config(&[&backend])).await;
    assert_eq!((host.pid(), status.problems), (pid, vec![]));
    send_request(&mut connection).await;
    respond(accept_request(&backend).await, &mut connection).await;
    eventually(async || {
        let stats = client.stats().await.unwrap_or_default();
        let targets = stats.values().flat_map(|it| &it.targets);
        targets.map(|it| it.requests).sum::<u64>() == 2
    })
    .await;
}

#[tokio::test]
async fn an_upgrade_hands_the_sockets_over_and_the_old_process_finishes_its_requests() {
    let host = Host::new();
    let first = backend().await;
    let second = backend().await;
    let client = host.daemon("1", &first).await;
    let old = host.pid();
    let mut slow = request(host.http).await;
    let upstream = accept_request(&first).await;
    drop(client);
    let client = Client::new(host.launch("2"));
    let status = apply(&client, host.config(&[&second])).await;
    assert_eq!((host.pids().len(), &status.problems), (2, &vec![]));
    // The request in the old process keeps the removed backend from being drained.
    assert!(status.drained < status.configured);
    round_trip(host.http, &second).await;
    respond(upstream, &mut slow).await;
    drop(slow);
    wait_for_status(&client, |it| it.drained == status.configured).await;
    eventually(async || !host.pids().contains(&old)).await;
    round_trip(host.http, &second).await;
}

#[tokio::test]
async fn a_replaced_process_still_gets_new_backends() {
    let host = Host::new();
    let backend = backend().await;
    let client = Client::new(host.launch("1"));
    apply(&client, host.config(&[])).await;
    let mut held = request(host.http).await;
    wait_for_status(&client, |it| it.waiting.contains("web")).await;
    drop(client);
    let client = Client::new(host.launch("2"));
    apply(&client, host.config(&[])).await;
    wait_for_status(&client, |it| it.waiting.contains("web")).await;
    apply(&client, host.config(&[&backend])).await;
    respond(accept_request(&backend).await, &mut held).await;
    wait_for_status(&client, |it| it.waiting.is_empty()).await;
}

#[tokio::test]
async fn the_old_process_keeps_serving_if_the_new_one_cannot_start() {
    let host = Host::new();
    let first = backend().await;
    let second = backend().await;
    drop(host.daemon("1", &first).await);
    let client = Client::new(Launch {
        program: host.folder.join("missing"),
        ..host.launch("2")
    });
    let problems = apply(&client, host.config(&[&second])).await.problems;
    assert!(problems[0].starts_with("cannot start the proxy process"));
    round_trip(host.http, &second).await;
}

/// Plays a process of the last release on one control connection, and reports its configurations.
async fn play_older_process(
    mut stream: tokio::net::UnixStream,
    configs: tokio::sync::mpsc::Sender<Arc<Config>>,
) {
    while let Ok((request, _)) = receive(&mut stream, REQUEST_BYTES_MAX).await {
        let response = match request {
            Request::Hello => {
                serde_json::from_str(r#"{"Hello":{"identity":"old","is_retiring":false}}"#).unwrap()
            }
            Request::Configure(config) => {
                configs.send(config).await.unwrap();
                Response::Configured {
                    serial: 1,
                    problems: Vec::new(),
                }
            }
            Request::Watch(activity) => {
                tokio::time::sleep(Duration::from_millis(100)).await;
                Response::Activity(activity)
            }
            Request::Stats | Request::Retire => unreachable!("no process replaces this one"),
        };
        send(&mut stream, &response, &[]).await.unwrap();
    }
}

#[tokio::test]
async fn an_older_process_gets_no_backend_for_a_route_whose_authentication_it_would_ignore() {
    let host = Host::new();
    let backend = backend().await;
    let listener = folder::listen(&host.folder, &folder::socket_of(&host.folder, 1)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::UnixListener::from_std(listener).unwrap();
    let (sender, mut configs) = tokio::sync::mpsc::channel(8);
    // The listener is then closed, so that a failure cannot make the daemon kill this test's process.
    tokio::spawn(async move {
        for _ in 0..2 {
            let stream = listener.accept().await.unwrap().0;
            tokio::spawn(play_older_process(stream, sender.clone()));
        }
    });
    let mut config = host.config(&[&backend]);
    let mut protected = config.routes[0].clone();
    protected.path = "/admin".to_owned();
    protected.options.forward_auth = Some(ForwardAuth::default());
    config.routes.push(protected);
    let client = Client::new(Launch {
        program: host.folder.join("missing"),
        ..host.launch("2")
    });
    let problems = apply(&client, config.clone()).await.problems;
    assert!(problems[1].contains("older release"), "{problems:?}");

    let received = configs.recv().await.unwrap();
    assert_eq!(received.routes[0], config.routes[0]);
    let closed = &received.routes[1];
    assert_eq!(closed.path, "/admin");
    assert_eq!(closed.targets, []);
    assert_eq!(closed.allow, ["0.0.0.0/0", "::/0"]);
}

#[tokio::test]
async fn a_dead_or_hung_process_is_replaced_and_connections_wait_for_that() {
    let host = Host::new();
    let backend = backend().await;
    let _client = host.daemon("1", &backend).await;
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        let pid = host.pid();
        kill(Pid::from_raw(pid), signal).unwrap();
        let is_running = || {
            let status = fs::read_to_string(format!("/proc/{pid}/status"));
            status.is_ok_and(|it| it.contains("State:\tR") || it.contains("State:\tS"))
        };
        eventually(async || !is_running()).await;
        round_trip(host.http, &backend).await;
        assert_ne!(host.pid(), pid);
    }
}

#[tokio::test]
async fn a_taken_port_is_reported_and_bound_when_it_is_free() {
    let host = Host::new();
    let backend = backend().await;
    let other = TcpListener::bind(host.http).await.unwrap();
    let client = Client::new(host.launch("1"));
    let problems = apply(&client, host.config(&[&backend])).await.problems;
    let expected = format!("port {} is in use by another program", host.http.port());
    assert!(problems[0].starts_with(&expected), "{problems:?}");
    drop(other);
    wait_for_status(&client, |it| it.problems.is_empty()).await;
    round_trip(host.http, &backend).await;
}

#[tokio::test]
async fn http_can_move_to_the_port_that_https_had() {
    let host = Host::new();
    let backend = backend().await;
    let client = host.daemon("1", &backend).await;
    let moved = Config {
        http_port: host.https.port(),
        https_port: Host::new().https.port(),
        ..host.config(&[&backend])
    };
    apply(&client, moved).await;
    eventually(async || is_closed(host.http).await).await;
    round_trip(host.https, &backend).await;
}

#[tokio::test]
async fn stopping_ends_the_process_of_an_earlier_daemon() {
    let host = Host::new();
    let backend = backend().await;
    drop(host.daemon("1", &backend).await);
    Client::new(host.launch("1")).stop().await;
    assert_eq!(host.pids(), [0; 0]);
    eventually(async || is_closed(host.http).await).await;
}

#[tokio::test]
async fn a_process_whose_folder_is_deleted_releases_its_ports() {
    let host = Host::new();
    let backend = backend().await;
    drop(host.daemon("1", &backend).await);
    fs::remove_dir_all(&host.folder).unwrap();
    eventually(async || is_closed(host.http).await).await;
}
