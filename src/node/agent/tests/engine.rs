//! A real engine for tests, in its own namespaces, with images built from a static busybox.
//!
//! Dropping an engine stops it. It also exits if the test is killed, because its supervisor reads
//! commands from a pipe that only this process writes to.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::Mutex;

use crate::fixture::WAIT;

/// An image that runs until it receives SIGTERM, and then exits.
pub(crate) const SERVE: &str = "swarmr-test/serve:1";
/// An image with the same programs and no default command.
pub(crate) const TOOLS: &str = "swarmr-test/tools:1";

/// A running engine.
#[derive(Debug)]
pub(crate) struct Engine {
    dir: PathBuf,
    supervisor: Mutex<Supervisor>,
}

#[derive(Debug)]
struct Supervisor {
    stdin: ChildStdin,
    replies: Lines<BufReader<ChildStdout>>,
    /// Dropped after `stdin`, whose end makes it exit.
    _process: WaitOnDrop,
}

#[derive(Debug)]
struct WaitOnDrop(Child);

impl Drop for WaitOnDrop {
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}

/// Returns the first prerequisite of a test engine that this host lacks.
fn missing() -> Option<&'static str> {
    let has = |program: &str| {
        Command::new("sh")
            .args(["-c", &format!("command -v {program}")])
            .stdout(Stdio::null())
            .status()
            .is_ok_and(|status| status.success())
    };
    if !nix::unistd::Uid::effective().is_root() {
        return Some("not root");
    }
    [
        ("dockerd", "no dockerd"),
        ("unshare", "no unshare"),
        ("ip", "no ip (Debian: iproute2)"),
        ("busybox", "no static busybox (Debian: busybox-static)"),
    ]
    .into_iter()
    .find_map(|(program, lack)| (!has(program)).then_some(lack))
}

/// Starts an engine.
pub(crate) async fn start() -> Engine {
    assert_eq!(
        missing(),
        None,
        "an engine cannot be started; run scripts/prepare as root"
    );
    let engine = Engine::launch();
    engine.send_command("start").await;
    engine.wait_until_ready().await;
    engine.import_images().await;
    engine
}

impl Engine {
    fn launch() -> Self {
        let dir = tempfile::Builder::new()
            .prefix("swarmr-ag-")
            .tempdir()
            .unwrap()
            .keep();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/engine.sh");
        let cgroup = format!("/{}", dir.file_name().unwrap().to_str().unwrap());
        // The outer shell outlives everything in the namespaces and cleans up afterwards.
        let mut child = Command::new("sh")
            .args([
                "-c",
                "unshare --net --mount --uts --pid --fork --kill-child --mount-proc \
                     sh \"$1\" \"$2\" \"$3\"; \
                 rm -rf \"$2\"; \
                 find \"/sys/fs/cgroup$3\" -depth -type d -exec rmdir {} + 2> /dev/null",
                "engine",
                script,
                dir.to_str().unwrap(),
                &cgroup,
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let stdin = ChildStdin::from_std(child.stdin.take().unwrap()).unwrap();
        let stdout = ChildStdout::from_std(child.stdout.take().unwrap()).unwrap();
        Self {
            dir,
            supervisor: Mutex::new(Supervisor {
                stdin,
                replies: BufReader::new(stdout).lines(),
                _process: WaitOnDrop(child),
            }),
        }
    }

    pub(crate) fn socket(&self) -> String {
        format!("unix://{}/docker.sock", self.dir.display())
    }

    /// Returns the PID of an engine process, through which its namespaces can be found.
    pub(crate) fn pid(&self) -> i32 {
        let path = self.dir.join("docker.sock");
        let connection = std::os::unix::net::UnixStream::connect(path).unwrap();
        nix::sys::socket::getsockopt(&connection, nix::sys::socket::sockopt::PeerCredentials)
            .unwrap()
            .pid()
    }

    /// Kills the engine with SIGKILL and waits until it has exited.
    pub(crate) async fn kill(&self) {
        self.send_command("kill").await;
    }

    pub(crate) async fn start(&self) {
        self.send_command("start").await;
        self.wait_until_ready().await;
    }

    async fn send_command(&self, send_command: &str) {
        let mut supervisor = self.supervisor.lock().await;
        let line = format!("{send_command}\n");
        supervisor.stdin.write_all(line.as_bytes()).await.unwrap();
        let reply = supervisor.replies.next_line().await.unwrap();
        assert!(reply.is_some(), "the engine's supervisor ended");
    }

    async fn wait_until_ready(&self) {
        WAIT.eventually("the engine answers", async || {
            let client =
                bollard::Docker::connect_with_unix(&self.socket(), 5, bollard::API_DEFAULT_VERSION)
                    .ok()?;
            client.negotiate_version().await.ok()?.ping().await.ok()
        })
        .await;
    }

    async fn import_images(&self) {
        let root = self.dir.join("root");
        let script = "mkdir -p \"$1/bin\" \"$1/tmp\" && cp \"$(command -v busybox)\" \"$1/bin/busybox\" && \
             for name in sh sleep true false nc nslookup sed echo; do ln -s busybox \"$1/bin/$name\"; done && \
             tar -C \"$1\" -cf \"$1.tar\" .";
        let status = tokio::process::Command::new("sh")
            .args(["-c", script, "root", root.to_str().unwrap()])
            .status()
            .await
            .unwrap();
        assert!(status.success());
        let tar = bytes::Bytes::from(std::fs::read(root.with_extension("tar")).unwrap());
        // The shell exits on SIGTERM only if it has a trap.
        let serve =
            r#"CMD ["/bin/sh", "-c", "trap 'exit 0' TERM; while :; do sleep 1 & wait; done"]"#;
        self.import(SERVE, tar.clone(), &[serve]).await;
        self.import(TOOLS, tar, &[]).await;
    }

    pub(crate) async fn client(&self) -> bollard::Docker {
        let version = bollard::API_DEFAULT_VERSION;
        let client = bollard::Docker::connect_with_unix(&self.socket(), 60, version).unwrap();
        client.negotiate_version().await.unwrap()
    }

    async fn import(&self, name: &str, tar: bytes::Bytes, changes: &[&str]) {
        use futures::TryStreamExt as _;
        let client = self.client().await;
        let (repo, tag) = name.split_once(':').unwrap();
        let options = bollard::query_parameters::CreateImageOptionsBuilder::default()
            .from_src("-")
            .repo(repo)
            .tag(tag)
            .changes(changes.iter().map(|change| (*change).to_owned()).collect())
            .build();
        client
            .create_image(Some(options), Some(bollard::body_full(tar)), None)
            .try_for_each(|_| async { Ok(()) })
            .await
            .unwrap();
    }
}
