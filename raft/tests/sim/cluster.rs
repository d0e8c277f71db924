//! The hosts of a simulated cluster. Each has a disk, and a process that is restarted whenever it
//! exits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use rand::RngExt as _;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::faults::Fault;
use super::network::{Network, RunningMember};
use super::observer::{Event, Observer};
use super::registers::Registers;
use super::steps::{self, CONSENSUS, Process, WORLD};
use crate::disk::{DiskPath, SimDisk, Volume};
use crate::{Config, Integrity, Member, MemberId, Raft, StartError, Timing};

pub(super) const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    lease: Duration::from_millis(150),
    election_max: Duration::from_millis(450),
};

/// Maximum downtime of a host. `JOIN_TIMEOUT` is the time that a new member has to catch up.
const DOWN_MS: u64 = 600;
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A process that is scheduled to crash is killed after this long, even if it does no disk I/O.
const CRASH_DEADLINE: Duration = Duration::from_millis(200);

pub(super) struct Cluster {
    pub(super) network: Arc<Network>,
    pub(super) observer: Arc<Observer>,
    /// Whether clocks keep running while a host is paused. Leases are valid only if they do.
    pub(super) clocks_run_while_paused: bool,
    /// Whether a log has been truncated on purpose, so that its member may refuse to start.
    pub(super) may_be_damaged: AtomicBool,
    /// `None` for a host that was removed.
    machines: Mutex<BTreeMap<MemberId, Option<Machine>>>,
    /// The content that each disk is rolled back to when its process exits.
    rollback: Mutex<BTreeMap<MemberId, Volume>>,
    /// The hosts that stay off once their processes have exited.
    switched_off: Mutex<BTreeSet<MemberId>>,
    /// Adjusts the configuration of each process that starts.
    adjust: Mutex<fn(&mut Config<DiskPath>)>,
}

#[derive(Clone)]
pub(super) struct Machine {
    pub(super) disk: SimDisk,
    pub(super) process: Process,
}

impl Cluster {
    pub(super) fn new(observer: Arc<Observer>, clocks_run_while_paused: bool) -> Arc<Self> {
        Arc::new(Self {
            network: Network::new(observer.clone()),
            observer,
            clocks_run_while_paused,
            may_be_damaged: AtomicBool::new(false),
            machines: Mutex::default(),
            rollback: Mutex::default(),
            switched_off: Mutex::default(),
            adjust: Mutex::new(|_| {}),
        })
    }

    /// Changes the configuration of the processes that start from now on.
    pub(super) fn configure(&self, adjust: fn(&mut Config<DiskPath>)) {
        *self.adjust.lock().unwrap() = adjust;
    }

    /// Forms a cluster of `size` voters, numbered from 1.
    pub(super) async fn form(self: &Arc<Self>, size: u64) -> Result<(), String> {
        self.form_within(size, JOIN_TIMEOUT).await
    }

    /// Like `form`, and gives each new member `joining` to catch up.
    pub(super) async fn form_within(
        self: &Arc<Self>,
        size: u64,
        joining: Duration,
    ) -> Result<(), String> {
        self.add(1).await;
        let first = self.network.find(1).ok_or("member 1 does not exist")?;
        let raft = first.raft.clone();
        let begun =
            steps::run_in_process(
                first.process,
                async move { raft.initialize(member(1)).await },
            );
        let begun = begun.await.ok_or("member 1 has ended")?;
        begun.map_err(|error| format!("no cluster was formed: {error}"))?;
        for id in 2..=size {
            self.add(id).await;
            let raft = first.raft.clone();
            let join = async move { raft.add_member(member(id), joining).await };
            let joined = steps::run_in_process(first.process, join).await;
            let joined = joined.ok_or("member 1 has ended")?;
            joined.map_err(|error| format!("member {id} could not join: {error}"))?;
        }
        Ok(())
    }

    /// Adds a host and waits until its member is running.
    pub(super) async fn add(self: &Arc<Self>, id: MemberId) {
        let (running, runs) = oneshot::channel();
        steps::spawn_in(WORLD, CONSENSUS, self.clone().supervise(id, running));
        // An error means that the process exited immediately and will be restarted.
        let _ = runs.await;
    }

    /// Removes a host permanently.
    pub(super) fn remove(&self, id: MemberId) {
        let machine = self.machines().insert(id, None);
        if let Some(machine) = machine.flatten() {
            steps::kill(machine.process);
        }
    }

    pub(super) fn machine(&self, id: MemberId) -> Option<Machine> {
        self.machines().get(&id)?.clone()
    }

    /// Returns an unused member ID.
    pub(super) fn next_id(&self) -> MemberId {
        let last = self.machines().last_key_value().map(|(id, _)| *id);
        last.map_or(1, |last| last + 1)
    }

    /// Crashes a process after `operations` more disk operations.
    pub(super) fn crash(&self, id: MemberId, operations: u64) {
        let Some(Machine { disk, process }) = self.machine(id) else {
            return;
        };
        disk.end_before(disk.operations() + operations);
        steps::spawn_in(WORLD, CONSENSUS, async move {
            sleep(CRASH_DEADLINE).await;
            steps::kill(process);
        });
    }

    /// Crashes a process and rolls its disk back to `rollback`.
    pub(super) fn roll_back_disk(&self, id: MemberId, rollback: Volume) {
        self.rollback.lock().unwrap().insert(id, rollback);
        self.crash(id, 0);
    }

    /// Crashes a host and keeps it off. Returns what its disk holds then.
    pub(super) async fn switch_off(&self, id: MemberId) -> Option<Volume> {
        self.switched_off.lock().unwrap().insert(id);
        let machine = self.machine(id)?;
        steps::kill(machine.process);
        // A restart may have begun already.
        while let Some(up) = self.network.find(id) {
            steps::kill(up.process);
            steps::pause(1..=2).await;
        }
        Some(self.machine(id)?.disk.volume())
    }

    /// Lets a host start again, with another content on its disk if one is given.
    pub(super) fn switch_on(&self, id: MemberId, content: Option<Volume>) {
        self.rollback
            .lock()
            .unwrap()
            .extend(content.map(|it| (id, it)));
        self.switched_off.lock().unwrap().remove(&id);
    }

    /// Restarts a member's process whenever it exits, until the host is removed.
    async fn supervise(self: Arc<Self>, id: MemberId, running: oneshot::Sender<()>) {
        let mut disk = SimDisk::default();
        let mut running = Some(running);
        let mut incarnation = 1;
        loop {
            // The sender is dropped when the process exits.
            let _ = self.start(id, incarnation, &disk, running.take()).await;
            self.network.disconnect(id);
            disk = self.disk_after_crash(&disk);
            incarnation += 1;
            steps::pause(0..=DOWN_MS).await;
            while self.switched_off.lock().unwrap().contains(&id) {
                steps::pause(10..=10).await;
            }
            let replacement = self.rollback.lock().unwrap().remove(&id);
            if let Some(content) = replacement {
                self.observer.record(&Event::DiskReplaced { member: id });
                disk = SimDisk::holding(content);
            }
            if self.machine(id).is_none() {
                return;
            }
        }
    }

    /// Starts a process. The returned receiver resolves when it exits.
    fn start(
        self: &Arc<Self>,
        id: MemberId,
        incarnation: u64,
        disk: &SimDisk,
        running: Option<oneshot::Sender<()>>,
    ) -> oneshot::Receiver<()> {
        self.observer.record(&Event::Started {
            member: id,
            incarnation,
        });
        let watched = disk.clone();
        let process = steps::begin(move || !watched.has_ended());
        let machine = Machine {
            disk: disk.clone(),
            process,
        };
        self.machines().insert(id, Some(machine.clone()));
        let (alive, ended) = oneshot::channel();
        let cluster = self.clone();
        steps::spawn_in(process, CONSENSUS, async move {
            let _alive = alive;
            if let Err(reason) = cluster.run_member(id, incarnation, &machine, running).await
                && failures(&machine.disk) == 0
                && !machine.disk.has_ended()
            {
                steps::fail(format!("member {id} has stopped: {reason}"));
            }
            steps::kill(process);
        });
        ended
    }

    /// Returns the disk as the next process finds it: with all writes, or after a power cut.
    fn disk_after_crash(&self, disk: &SimDisk) -> SimDisk {
        for _ in 0..failures(disk) {
            self.observer.record(&Event::Failed(Fault::DiskFailed));
        }
        if steps::draw(|random| random.random()) {
            self.observer.record(&Event::Failed(Fault::Crashed));
            return disk.end_process();
        }
        self.observer.record(&Event::Failed(Fault::PowerCut));
        disk.cut_power(|bound| steps::draw(|random| random.random_range(0..bound)))
    }

    /// Runs a member until it stops.
    async fn run_member(
        &self,
        id: MemberId,
        incarnation: u64,
        machine: &Machine,
        running: Option<oneshot::Sender<()>>,
    ) -> Result<(), String> {
        let registers = Registers::new(id, self.observer.clone());
        let view = registers.view();
        let transport = self.network.transport(id, incarnation);
        let mut config = config(id, &machine.disk);
        config.has_joined = incarnation > 1;
        (*self.adjust.lock().unwrap())(&mut config);
        let raft = match Raft::start(config, registers, transport).await {
            Err(StartError::Damaged { .. }) if self.may_be_damaged.load(Relaxed) => {
                self.empty_disk(id);
                return Ok(());
            }
            started => started.map_err(format_start_error)?,
        };
        let vote = raft.consensus().with_raft_state(|state| *state.vote_ref());
        let leader = vote.await.map_err(|error| error.to_string())?.leader_id;
        self.observer.record(&Event::RecoveredVote {
            member: id,
            vote: (leader.term, leader.node_id),
        });
        let up = RunningMember {
            process: machine.process,
            raft: raft.clone(),
            view,
        };
        self.network.connect(id, up);
        if let Some(running) = running {
            // `add` is waiting for this.
            let _ = running.send(());
        }
        let mut status = raft.watch();
        let mut integrities = raft.integrity();
        loop {
            let integrity = *integrities.borrow_and_update();
            self.observer.record(&Event::IntegrityChanged {
                member: id,
                integrity,
            });
            if integrity == Integrity::Diverged {
                self.observer.record(&Event::Failed(Fault::Diverged));
                self.empty_disk(id);
                return Ok(());
            }
            self.report_membership(id, &raft);
            let failed = status.borrow_and_update().failed.clone();
            if let Some(reason) = failed {
                return Err(reason);
            }
            tokio::select! {
                biased;
                changed = status.changed() => if changed.is_err() { return Ok(()) },
                Ok(()) = integrities.changed() => {}
            }
        }
    }

    /// Makes a member's next process start on an empty disk.
    fn empty_disk(&self, id: MemberId) {
        let empty = SimDisk::default().volume();
        self.rollback.lock().unwrap().insert(id, empty);
    }

    /// Reports a member's committed membership to the invariant checker.
    fn report_membership(&self, id: MemberId, raft: &Raft) {
        let metrics = raft.consensus().metrics();
        let metrics = metrics.borrow_watched();
        let configured = &metrics.committed_membership_config;
        if let Some(at) = configured.log_id() {
            self.observer.record(&Event::Configured {
                member: id,
                index: at.index,
                voters: configured.membership().get_joint_config(),
            });
        }
    }

    fn machines(&self) -> MutexGuard<'_, BTreeMap<MemberId, Option<Machine>>> {
        let machines = self.machines.lock();
        machines.expect("lock poisoned")
    }
}

pub(super) fn member(id: MemberId) -> Member {
    Member {
        id,
        label: format!("member-{id}"),
        addr: String::new(),
    }
}

/// Uses small limits, so that short histories include snapshots and segment boundaries.
fn config(id: MemberId, disk: &SimDisk) -> Config<DiskPath> {
    Config {
        id,
        dir: disk.path("/raft"),
        has_joined: false,
        timing: TIMING,
        snapshot_every: 30,
        keep_behind: 5,
        segment_bytes: 2 << 10,
        sealing: None,
    }
}

/// Returns how many fatal I/O errors a disk has injected.
fn failures(disk: &SimDisk) -> u64 {
    use crate::disk::Fault::{ShortWrite, Sync, Write};
    let faults = [ShortWrite, Sync, Write].into_iter();
    faults.map(|fault| disk.fired(fault)).sum()
}

fn format_start_error(error: StartError) -> String {
    match error {
        StartError::Io { path, source } => format!("cannot use {}: {source}", path.display()),
        error => error.to_string(),
    }
}
