//! The daemon: creates, connects and owns all components of a node.
//! `run` opens the state directory, connects to the engine, starts the node if this host is in a
//! cluster, and serves the API until it receives a signal. `lifecycle` implements joining and
//! leaving a cluster, and `node` holds the components that run in between.
//!
//! `process` has the options, threads and logging, `storage` the state directory and its keys, and
//! `host` the engine and the data plane. `peers` connects the agent to other nodes, and `control`
//! serves the front ends.

mod control;
pub mod fuzzing;
pub mod host;
mod lifecycle;
mod node;
mod peers;
mod process;
mod storage;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_agent::TaskSockets;
use swarmr_io::clock::{Clock, SystemClock};
use swarmr_io::http::Target;
use swarmr_net::critical::{SpawnCritical as _, exit_on_panic};
use swarmr_net::identity::NodeIdentity;
use swarmr_raft::Timing;
use swarmr_spec::Nanos;
use swarmr_state::{ClusterVersion, State};
use swarmr_ui::WebUi;
use tokio::runtime::Handle;
use tokio::sync::{RwLock, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use self::host::engine::Engine;
use self::host::remount;
use self::lifecycle::clone_detection;
use self::node::Node;
use self::process::{logging, runtimes, socket, watchdog};
use self::storage::disk::StateDirectory;
use self::storage::keyring::Keyring;

pub use self::process::options::{DaemonOptions, LogFormat};

/// How long connections may take to close when the daemon stops.
const STOP_DEADLINE: Duration = Duration::from_secs(5);

/// The daemon's state, which exists whether or not the host is in a cluster.
#[derive(Debug)]
pub(crate) struct Daemon {
    /// The runtime of the node's components. The API calls the daemon from another one.
    runtime: Handle,
    disk: StateDirectory,
    engine: Engine,
    upgrades: swarmr_upgrade::Host,
    clock: Arc<dyn Clock>,
    /// The shortest timing of a manager on this host.
    raft_timing: Timing,
    certificate_life: Option<Nanos>,
    is_alongside_swarm: bool,
    /// The address that serves `/metrics` without authentication.
    metrics: Option<SocketAddr>,
    /// The destination for traces of changes.
    traces: Option<Target>,
    /// The running node, while this host is in a cluster.
    node: watch::Sender<Option<Arc<Node>>>,
    /// The local manager's latest state, or an empty state if there is no manager.
    states: watch::Sender<Arc<State>>,
    /// Write-locked during a lifecycle operation such as init, join or leave.
    lifecycle: RwLock<()>,
    /// Whether this node needs the unlock key to rejoin its cluster.
    locked: AtomicBool,
    /// The original node's address, if this host is a clone.
    original: watch::Sender<Option<String>>,
}

/// Loads the certificate and key from a state directory, even while its daemon runs. Used to test
/// what a compromised node can do.
pub fn saved_identity(state_dir: &Path) -> anyhow::Result<Option<NodeIdentity>> {
    let keyring = Keyring::load(state_dir, ClusterVersion::NEWEST)?;
    let identity = NodeIdentity::load(&state_dir.join("tls"), |key| keyring.open_private_key(key));
    identity.context("cannot read the certificate")
}

/// Runs the daemon until it receives a signal or fails.
pub fn run(options: DaemonOptions) -> anyhow::Result<()> {
    run_with_min_election_timeout(options, Duration::ZERO)
}

/// Like [`run`]. A manager waits at least `timeout` for its leader before it starts an election.
pub fn run_with_min_election_timeout(
    options: DaemonOptions,
    timeout: Duration,
) -> anyhow::Result<()> {
    let raft_timing = Timing::lan().with_lease_at_least(timeout);
    logging::start(&options.log_level, options.log_format)?;
    runtimes::raise_file_limit();
    if options.engine.is_some() {
        runtimes::protect_from_oom_killer();
    }
    let node = runtimes::node().context("cannot start the async runtime")?;
    let api = runtimes::api().context("cannot start the API's async runtime")?;
    // AWS-LC spends about 50 ms collecting entropy on its first use, which `init` and `join` would
    // wait for. A failure here is reported by the operation that needs the randomness.
    node.spawn_blocking(|| aws_lc_rs::rand::fill(&mut [0]));
    node.spawn(watchdog::run(api.handle().clone()));
    let served = node.block_on(serve(options, raft_timing, api.handle()));
    // `serve` has waited for the requests, and a long computation must not delay the exit further.
    api.shutdown_background();
    served
}

async fn serve(
    options: DaemonOptions,
    raft_timing: Timing,
    api_runtime: &Handle,
) -> anyhow::Result<()> {
    let disk = StateDirectory::open(&options.state_dir)?;
    let mut engine = Engine::connect(&options, &disk).await?;
    let listener = {
        let _runtime = api_runtime.enter();
        socket::listen(&options.socket, &options.group)?
    };
    // Start the task sockets only after `listen` has succeeded. It fails if another daemon owns the
    // API socket, and that daemon also owns the task sockets.
    let (from_tasks, _remounting) = match &options.engine {
        Some(socket) => {
            let absolute = |path| std::path::absolute(path).context("cannot resolve a socket path");
            let own_socket = absolute(&options.socket)?;
            let socket = absolute(socket)?;
            let (sockets, from_tasks) =
                TaskSockets::start(&own_socket, &socket, options.alongside_swarm);
            let sockets = Arc::new(sockets);
            engine.set_task_sockets(sockets.clone());
            let remounting = tokio::spawn(exit_on_panic(remount::run(socket, own_socket, sockets)));
            (from_tasks, Some(AbortOnDropHandle::new(remounting)))
        }
        None => (mpsc::channel(1).1, None),
    };
    let daemon = Arc::new(Daemon {
        runtime: Handle::current(),
        disk,
        engine,
        upgrades: swarmr_upgrade::Host {
            socket: std::path::absolute(&options.socket)
                .context("cannot resolve the socket's path")?,
            state_dir: std::path::absolute(&options.state_dir)
                .context("cannot resolve the state directory's path")?,
        },
        clock: Arc::new(SystemClock),
        raft_timing,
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
    daemon.resume().await.context("cannot rejoin the cluster")?;
    let stop = CancellationToken::new();
    let clone_watcher = tokio::spawn(exit_on_panic(clone_detection::follow(
        daemon.clone(),
        stop.clone(),
    )));
    let address = daemon.engine.address();
    let api = TaskTracker::new();
    {
        let _runtime = api_runtime.enter();
        let request = swarmr_control::start(daemon.clone(), &api, stop.clone());
        let ui = Arc::new(WebUi::default());
        let (docker, serving) =
            swarmr_docker_api::start(listener, from_tasks, request.clone(), address, ui);
        api.spawn_critical(serving);
        api.spawn_critical(swarmr_kube_api::serve(request, docker));
    }
    api.close();
    tracing::info!(socket = %options.socket.display(), state_dir = %options.state_dir.display(), "ready");
    socket::wait_for_signal().await?;
    daemon.drain_on_shutdown().await?;
    tracing::info!("stopping");
    stop.cancel();
    // Clone detection may be stopping the node right now.
    if tokio::time::timeout(STOP_DEADLINE, clone_watcher)
        .await
        .is_err()
    {
        tracing::warn!("timed out waiting for the cloned node to stop");
    }
    let node = daemon.node.send_replace(None);
    if let Some(node) = node {
        node.stop_to_exit(STOP_DEADLINE).await;
    }
    if tokio::time::timeout(STOP_DEADLINE, api.wait())
        .await
        .is_err()
    {
        tracing::warn!("API requests were still in progress when the daemon stopped");
    }
    Ok(())
}
