//! A member's main thread, which assembles it, waits until it is stopped, and tears it down.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::RaftLogReader as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::storage::RaftLogStorage as _;
use openraft::type_config::TypeConfigExt as _;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, oneshot, watch};

use crate::clock;
use crate::compaction::{CompactionProgress, CompactionRequests, Compactor};
use crate::config::Config;
use crate::disk::DiskPath;
use crate::driver;
use crate::election_timer::ElectionTimer;
use crate::error::StartError;
use crate::integrity::{Inquiry, Integrity, SharedGuard};
use crate::leader_contact::LeaderContact;
use crate::log::{Log, LogStats};
use crate::machine::Machine;
use crate::members::Members;
use crate::network::Network;
use crate::propose::Proposer;
use crate::read::Reader;
use crate::serve::Server;
use crate::snapshot::SnapshotStore;
use crate::status::Status;
use crate::store_dir::{StoreDir, at};
use crate::tasks::TaskGroup;
use crate::threads::{self, Worker};
use crate::timing::{self, AdaptiveTiming};
use crate::transport::Transport;
use crate::types::{Consensus, TypeConfig};

/// How long shutdown waits for file I/O in progress.
const FILE_WORK_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether and how a member should stop.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    No,
    /// Shut openraft down and let work in progress finish.
    Gracefully,
    /// Stop immediately, which looks like a crash to the other members.
    Immediately,
}

/// The components of a running member.
pub(crate) struct Parts {
    pub(crate) consensus: Consensus,
    pub(crate) proposer: Proposer,
    pub(crate) reader: Reader,
    pub(crate) members: Members,
    pub(crate) server: Server,
    pub(crate) compaction: Arc<CompactionRequests>,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) integrity: watch::Receiver<Integrity>,
    pub(crate) log_stats: Box<dyn Fn() -> LogStats + Send + Sync>,
}

/// The threads that exit when the runtime is dropped, and the directory lock that must outlive
/// them.
struct Threads {
    log: Worker,
    machine: Worker,
    dir: StoreDir,
}

/// Starts a member. `stopped` becomes true once it has stopped completely.
///
/// This function is not generic, so that openraft's code is compiled once, in this crate and at its
/// optimisation level, instead of in every caller.
pub(crate) fn start(
    config: Config<DiskPath>,
    machine: Box<dyn Machine>,
    transport: Arc<dyn Transport>,
    started: oneshot::Sender<Result<Parts, StartError>>,
    stop: watch::Receiver<Stop>,
    stopped: watch::Sender<bool>,
) -> io::Result<()> {
    #[cfg(test)]
    if crate::sim::steps::is_simulating() {
        crate::sim::steps::spawn(async move {
            drop(run_member(config, machine, transport, started, stop).await);
            stopped.send_replace(true);
        });
        return Ok(());
    }
    let thread = threads::spawn("raft", move || {
        run(config, machine, transport, started, stop);
        stopped.send_replace(true);
    });
    thread.map(drop)
}

/// The body of the member's main thread. Its runtime has the helper threads, and runs consensus
/// unless the transport offers another.
fn run(
    config: Config<DiskPath>,
    machine: Box<dyn Machine>,
    transport: Arc<dyn Transport>,
    started: oneshot::Sender<Result<Parts, StartError>>,
    stop: watch::Receiver<Stop>,
) {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .on_thread_start(threads::reset_priority)
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(source) => {
            let _ = started.send(Err(at(&config.dir)(source)));
            return;
        }
    };
    let own = runtime.handle();
    let tasks = TaskGroup::start(transport.runtime().as_ref().unwrap_or(own), own.clone());
    let _entered = tasks.enter();
    let threads = runtime.block_on(run_member(config, machine, transport, started, stop));
    // Dropping the tasks closes the channels that keep the other threads alive.
    runtime.block_on(tasks.stop());
    runtime.shutdown_timeout(FILE_WORK_TIMEOUT);
    let Some(threads) = threads else { return };
    for thread in [threads.log, threads.machine] {
        if thread.join().is_err() {
            tracing::error!("a Raft thread panicked");
        }
    }
    // Unlock the directory only after all writers have exited.
    drop(threads.dir);
}

/// Assembles a member and runs it until it is stopped.
async fn run_member(
    config: Config<DiskPath>,
    machine: Box<dyn Machine>,
    transport: Arc<dyn Transport>,
    started: oneshot::Sender<Result<Parts, StartError>>,
    mut stop: watch::Receiver<Stop>,
) -> Option<Threads> {
    let (parts, threads) = match build(config, machine, transport).await {
        Ok(built) => built,
        Err(error) => {
            // The caller may have stopped waiting.
            let _ = started.send(Err(error));
            return None;
        }
    };
    let consensus = parts.consensus.clone();
    if started.send(Ok(parts)).is_err() {
        return Some(threads);
    }
    let mode = stop.wait_for(|stop| *stop != Stop::No).await;
    if mode.is_ok_and(|mode| *mode == Stop::Gracefully)
        && let Err(error) = consensus.shutdown().await
    {
        tracing::warn!(%error, "Raft did not shut down cleanly");
    }
    Some(threads)
}

/// Assembles a member. Blocks on the disk.
async fn build(
    config: Config<DiskPath>,
    machine: Box<dyn Machine>,
    transport: Arc<dyn Transport>,
) -> Result<(Parts, Threads), StartError> {
    let settings = config.openraft()?;
    let sealing = config.sealing.as_ref();
    let dir = StoreDir::open(&config.dir, config.id, sealing.is_some())?;
    let (mut log, log_thread) = Log::open(&dir.log(), config.segment_bytes, sealing)?;
    let log_state = log.get_log_state().await.map_err(at(&dir.log()))?;
    let log_begins = log_state.last_purged_log_id.map_or(0, |id| id.index + 1);
    let marker = dir.loss_marker();
    if config.has_joined && log_state.last_log_id.is_none() {
        marker.set(true).map_err(at(&config.dir))?;
    }
    let has_lost_log = marker.is_set().map_err(at(&config.dir))?;
    let guard = SharedGuard::new(has_lost_log);
    let mut log_reader = log.get_log_reader().await;
    let voted = log_reader.read_vote().await.map_err(at(&dir.log()))?;
    let no_votes_before = if voted.is_some() || has_lost_log {
        clock::now() + config.timing.lease
    } else {
        clock::now()
    };
    let snapshots = Arc::new(SnapshotStore::open(&dir.snapshots(), log_begins, sealing)?);
    let (applied_tx, applied) = watch::channel(0);
    let (machine_worker, driver) = driver::connect(machine, snapshots.clone(), applied_tx);
    let fingerprints = machine_worker.fingerprints();
    let machine_thread =
        Worker::start("raft-machine", move || machine_worker.run()).map_err(at(&config.dir))?;
    let (status_tx, status) = watch::channel(Status::unknown(config.id));
    let timing = AdaptiveTiming::new(config.timing, log_thread.flush_times());
    let log_space = log.space();
    let growth = driver.growth();
    let network = Network::new(config.id, timing.clone(), transport, status.clone());
    let log_stats = Box::new(log_thread.stats());
    let consensus = Consensus::new(config.id, Arc::new(settings), network.clone(), log, driver)
        .await
        .map_err(|fatal| StartError::Stopped(fatal.to_string()))?;
    TypeConfig::spawn(publish_status(consensus.clone(), status_tx));
    TypeConfig::spawn(timing::probe_peers(
        timing.clone(),
        network.clone(),
        status.clone(),
    ));
    let compaction = Arc::new(CompactionRequests::default());
    let compactor = Compactor {
        config: config.clone(),
        consensus: consensus.clone(),
        snapshots: snapshots.clone(),
        log: log_space,
        growth,
        applied: applied.clone(),
        requests: compaction.clone(),
        progress: CompactionProgress::default(),
    };
    TypeConfig::spawn(compactor.run());
    let (pause, paused) = watch::channel(false);
    let members = Members::new(
        config.id,
        consensus.clone(),
        timing.clone(),
        snapshots.clone(),
        Handle::current(),
        pause,
    );
    TypeConfig::spawn(members.clone().finish_abandoned_changes(status.clone()));
    TypeConfig::spawn(members.clone().step_down_when_removed(status.clone()));
    let (proposer, task) = Proposer::new(consensus.clone(), timing.clone(), status.clone(), paused);
    TypeConfig::spawn(task.run());
    let contact = Arc::new(Mutex::new(LeaderContact::new(
        clock::now(),
        config.timing.election_max,
    )));
    let deadline_changed = Arc::new(Notify::new());
    let election_timer = ElectionTimer {
        id: config.id,
        consensus: consensus.clone(),
        network: network.clone(),
        timing: timing.clone(),
        status: status.clone(),
        contact: contact.clone(),
        guard: guard.clone(),
        deadline_changed: deadline_changed.clone(),
        elected: None,
    };
    TypeConfig::spawn(election_timer.run());
    let reader = Reader {
        consensus: consensus.clone(),
        network,
        timing: timing.clone(),
        applied,
        fingerprints,
        guard: guard.clone(),
    };
    let (integrity_tx, integrity) = watch::channel(guard.get().integrity());
    let inquiry = Inquiry {
        id: config.id,
        guard: guard.clone(),
        reader: reader.clone(),
        marker,
        status: status.clone(),
        integrity: integrity_tx,
        deadline_changed: deadline_changed.clone(),
        verified: None,
    };
    TypeConfig::spawn(inquiry.run());
    let server = Server {
        id: config.id,
        consensus: consensus.clone(),
        reader: reader.clone(),
        log: log_reader,
        guard,
        snapshots,
        no_votes_before,
        incoming: Arc::default(),
        contact,
        deadline_changed,
        timing,
    };
    let parts = Parts {
        consensus,
        proposer,
        reader,
        members,
        server,
        compaction,
        status,
        integrity,
        log_stats,
    };
    let threads = Threads {
        log: log_thread.thread,
        machine: machine_thread,
        dir,
    };
    Ok((parts, threads))
}

/// Publishes the member's status whenever openraft's server metrics change, and once more when it
/// stops. Log positions change with every write and do not trigger an update.
async fn publish_status(consensus: Consensus, status: watch::Sender<Status>) {
    let metrics = consensus.metrics();
    let mut changes = consensus.server_metrics();
    let mut published = None;
    loop {
        let mut server = changes.borrow_watched().clone();
        // Every message from the leader changes this, and would wake all subscribers.
        server.last_leader_contact = None;
        if published.as_ref() != Some(&server) {
            published = Some(server);
            // openraft updates both sets of metrics together, on this thread.
            status.send_replace(Status::from_metrics(&metrics.borrow_watched()));
        }
        if changes.changed().await.is_err() {
            break;
        }
    }
    let mut last = Status::from_metrics(&metrics.borrow_watched());
    if metrics.borrow_watched().running_state.is_ok() {
        last.failed = Some("Raft panicked; see the log for details".to_owned());
    }
    status.send_replace(last);
}
