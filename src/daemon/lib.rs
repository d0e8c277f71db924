//! The daemon: builds everything top to bottom, owns it, decides nothing. Layer: shell.
//!
//! `run` opens the state directory, connects to the engine, starts the node if this machine is part
//! of a cluster, and serves the API until it is told to stop. `lifecycle` is how a machine becomes
//! part of a cluster and how it stops being one; `node` is what runs while it is.

mod control;
pub mod fuzzing;
pub mod host;
mod lifecycle;
mod node;
mod peers;
mod process;
mod storage;

use std::net::SocketAddr;
use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_agent::TaskSockets;
use swarmr_io::clock::{Clock, SystemClock};
use swarmr_io::http::Target;
use swarmr_net::identity::NodeIdentity;
use swarmr_spec::Nanos;
use swarmr_state::{ClusterVersion, State};
use swarmr_ui::Page;
use tokio::sync::{RwLock, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use self::host::engine::Engine;
use self::host::remount;
use self::lifecycle::clone_detection;
use self::node::Node;
use self::process::{logging, socket};
use self::storage::disk::StateDirectory;
use self::storage::keyring::Keyring;

pub use self::process::options::{DaemonOptions, LogFormat};

/// Nice value of the daemon's threads: above ordinary work, below real time.
const NICE: i32 = -5;
/// How long connections may take to end when the daemon stops.
const STOP_DEADLINE: Duration = Duration::from_secs(5);

/// The daemon, in a cluster or not.
#[derive(Debug)]
pub(crate) struct Daemon {
    disk: StateDirectory,
    engine: Engine,
    clock: Arc<dyn Clock>,
    certificate_life: Option<Nanos>,
    is_alongside_swarm: bool,
    /// Where `/metrics` is answered to anybody.
    metrics: Option<SocketAddr>,
    /// Who is told how long changes take.
    traces: Option<Target>,
    /// The node, while this machine is part of a cluster.
    node: watch::Sender<Option<Arc<Node>>>,
    /// What the manager here publishes; an empty state while there is none.
    states: watch::Sender<Arc<State>>,
    /// Held to write by the one way into or out of a cluster that is being gone.
    lifecycle: RwLock<()>,
    /// Whether this machine's place in a cluster waits for the unlock key.
    locked: AtomicBool,
    /// The address of the node that this machine is not, although it has a copy of its disk.
    original: watch::Sender<Option<String>>,
}

/// The certificate in a state directory, with its key, also while its daemon runs: for whoever has to know
/// what a node can do that is no longer ours.
pub fn saved_identity(state_dir: &Path) -> anyhow::Result<Option<NodeIdentity>> {
    let keyring = Keyring::load(state_dir, ClusterVersion::NEWEST)?;
    let identity = NodeIdentity::load(&state_dir.join("tls"), |key| keyring.open_private_key(key));
    identity.context("cannot read the certificate")
}

/// Runs until a signal or an error ends it.
pub fn run(options: DaemonOptions) -> anyhow::Result<()> {
    logging::start(&options.log_level, options.log_format)?;
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads())
        .enable_all()
        .on_thread_start(raise_priority)
        .build()
        .context("cannot start the runtime")?
        .block_on(serve(options))
}

/// Half of the cores are the containers'. Threads that wake each other for every heartbeat are also
/// most of what an idle manager costs.
fn worker_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    (cores / 2).clamp(1, 8)
}

/// Heartbeats of the cluster pass through every thread of the runtime: containers that take all of
/// the CPU must not delay them until a leader seems lost.
fn raise_priority() {
    // On Linux a priority belongs to a thread: `None` is the calling one.
    if let Err(error) = rustix::process::setpriority_process(None, NICE) {
        tracing::debug!(%error, "runs at ordinary priority");
    }
}

async fn serve(options: DaemonOptions) -> anyhow::Result<()> {
    let disk = StateDirectory::open(&options.state_dir)?;
    let mut engine = Engine::connect(&options, &disk).await?;
    let listener = socket::listen(&options.socket, &options.group)?;
    // Only after that: it fails if another daemon owns the socket, and with it the task sockets.
    let (from_tasks, _remounting) = match &options.engine {
        Some(socket) => {
            let absolute = |path| std::path::absolute(path).context("cannot resolve a socket path");
            let (own, socket) = (absolute(&options.socket)?, absolute(socket)?);
            let (sockets, from_tasks) = TaskSockets::start(&own, &socket, options.alongside_swarm);
            let sockets = Arc::new(sockets);
            engine.set_task_sockets(sockets.clone());
            let remounting = tokio::spawn(remount::run(socket, own, sockets));
            (from_tasks, Some(AbortOnDropHandle::new(remounting)))
        }
        None => (mpsc::channel(1).1, None),
    };
    let daemon = Arc::new(Daemon {
        disk,
        engine,
        clock: Arc::new(SystemClock),
        certificate_life: options.certificate_life,
        is_alongside_swarm: options.alongside_swarm,
        metrics: options.metrics,
        traces: options.traces,
        node: watch::Sender::new(None),
        states: watch::Sender::new(Arc::new(State::default())),
        lifecycle: RwLock::new(()),
        locked: AtomicBool::new(false),
        original: watch::Sender::new(None),
    });
    daemon
        .resume()
        .await
        .context("cannot take up this node's place in its cluster")?;
    let stop = CancellationToken::new();
    let aside = tokio::spawn(clone_detection::follow(daemon.clone(), stop.clone()));
    let address = daemon.engine.address();
    let api = TaskTracker::new();
    let request = swarmr_control::start(daemon.clone(), &api, stop.clone());
    let ui = Arc::new(Page::default());
    api.spawn(swarmr_docker_api::serve_with_tasks(
        listener, from_tasks, request, address, ui,
    ));
    api.close();
    tracing::info!(socket = %options.socket.display(), state_dir = %options.state_dir.display(), "ready");
    socket::wait_for_signal().await?;
    daemon.see_tasks_off().await?;
    tracing::info!("stopping");
    stop.cancel();
    // It may just be ending the node by itself.
    if tokio::time::timeout(STOP_DEADLINE, aside).await.is_err() {
        tracing::warn!("this machine was just being set aside when the daemon stopped");
    }
    let node = daemon.node.send_replace(None);
    if let Some(node) = node {
        node.stop_to_exit(STOP_DEADLINE).await;
    }
    if tokio::time::timeout(STOP_DEADLINE, api.wait())
        .await
        .is_err()
    {
        tracing::warn!("requests were still open when the daemon stopped");
    }
    Ok(())
}
