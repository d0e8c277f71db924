//! This node's named volumes.
//!
//! `catalog` lists and reports them, and `deletion` removes them by way of the `trash`.
//! `anonymous` saves the data of volumes that would end with their container.
//! To move a volume, `receive` on the target node pulls the data from `send` on the source node: in a
//! live pass while the tasks run, and a final pass after they have stopped. Each pass consists of one
//! or more rounds of incremental copying.
//! `snapshot` captures volumes at one instant, for `replica`, which keeps copies on other nodes, and
//! for `backup`, which uploads them with restic. `reports` passes the results to the session.
//! `kept` has this node's parts of stack snapshots.
//! `import` takes over the data of a Docker Compose project.
//! `archive` serves tar archives and restores. `records` decides whether a copy may be used or
//! overwritten, and `claims` keeps conflicting operations apart. The file operations are in the
//! `volume` crate, which `blocking` connects to async streams.

mod anonymous;
mod archive;
mod archive_snapshot;
mod backup;
mod backup_history;
mod backup_restore;
mod backup_upload;
mod blocking;
mod catalog;
mod claims;
mod conflict;
mod deletion;
mod import;
mod kept;
mod pause;
mod receive;
mod records;
mod replica;
mod reports;
mod send;
mod snapshot;
mod space;
#[cfg(test)]
mod tests;
mod trash;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_io::clock::Clock;
use swarmr_net::quic::Pool;
use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::RuntimeError;
use swarmr_runtime::{EngineVolume, Phase, Runtime};
use swarmr_spec::NodeId;
use swarmr_state::objects::protection::AssignedProtection;
use swarmr_state::objects::volume::{AssignedTransfer, TransferReport};
use tokio::sync::{Notify, OnceCell, Semaphore, watch};
use tokio_util::sync::CancellationToken;

use self::claims::{Claim, Claims, Purpose};
use self::conflict::Conflict;
use self::pause::Pauser;
use self::records::AssignedVolumes;
use self::trash::Trash;
use crate::images::ImageFetcher;
use crate::logs::RetainedLogs;
use crate::task::status_table::TaskStatusTable;

pub use catalog::described_volumes;
pub use import::StackOutcomes;

/// Maximum number of live passes (copies made while the tasks still run) that a node receives
/// concurrently. Final passes are not limited, because their tasks are stopped until they finish.
const LIVE_PASSES: usize = 4;
const UNPAUSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A volume's name and the ID of its transfer.
type TransferKey = (String, u64);

#[derive(Debug)]
pub struct Volumes {
    node: NodeId,
    runtime: Arc<dyn Runtime>,
    logs: Arc<RetainedLogs>,
    statuses: Arc<TaskStatusTable>,
    clock: Arc<dyn Clock>,
    /// Set once the agent's other components exist.
    image_fetcher: OnceLock<ImageFetcher>,
    /// `None` for an agent that cannot reach other nodes.
    pool: Option<Pool>,
    /// The transfers of the newest assignment that a leader sent to this process. The assignment on
    /// disk is not used: it may list a transfer that has since completed, and repeating that would
    /// overwrite newer data.
    transfers: watch::Sender<Vec<AssignedTransfer>>,
    /// The latest status of each volume that this node receives.
    reports: watch::Sender<BTreeMap<String, TransferReport>>,
    protection_reports: watch::Sender<BTreeMap<reports::Subject, reports::Attempt>>,
    sources: send::Sources,
    snapshots: snapshot::Snapshots,
    replicas: replica::Replicas,
    backups: backup::Backups,
    imports: import::Imports,
    live_passes: Semaphore,
    claims: Claims,
    assigned: Mutex<AssignedVolumes>,
    /// Held while a copy's record is read and updated.
    recording: tokio::sync::Mutex<()>,
    /// Wakes the listing when a record or the trash has changed, or a record should change.
    report_changed: Notify,
    /// The engine's directory of volumes, once the engine has named it.
    directory: OnceLock<PathBuf>,
    trash: OnceCell<Arc<tokio::sync::Mutex<Trash>>>,
    retention: Arc<Mutex<kept::Retention>>,
    /// Wakes the task that purges the trash.
    sweep_due: Notify,
    /// Held while the files of purged volumes are deleted.
    deleting: tokio::sync::Mutex<()>,
    /// Held while listing the engine's volumes and while committing a restore, so that a restored
    /// volume is not reported before its data is in place.
    listing: tokio::sync::Mutex<()>,
    pauser: Pauser,
    stop: CancellationToken,
}

impl Volumes {
    /// Creates the volume service. `directory` is the agent's state directory. Cancelling `stop`
    /// ends all work.
    pub(crate) fn new(
        node: NodeId,
        logs: Arc<RetainedLogs>,
        statuses: Arc<TaskStatusTable>,
        clock: Arc<dyn Clock>,
        pool: Option<Pool>,
        directory: PathBuf,
        stop: CancellationToken,
    ) -> Self {
        let runtime = logs.runtime().clone();
        Self {
            node,
            logs,
            pauser: Pauser::new(runtime.clone(), directory.join("paused")),
            runtime,
            statuses,
            clock,
            image_fetcher: OnceLock::new(),
            pool,
            transfers: watch::Sender::default(),
            reports: watch::Sender::default(),
            protection_reports: watch::Sender::default(),
            sources: send::Sources::default(),
            snapshots: snapshot::Snapshots::default(),
            replicas: replica::Replicas::default(),
            backups: backup::Backups::default(),
            imports: import::Imports::load(directory.join("imports.json")),
            live_passes: Semaphore::new(LIVE_PASSES),
            claims: Claims::default(),
            assigned: Mutex::default(),
            recording: tokio::sync::Mutex::default(),
            report_changed: Notify::new(),
            directory: OnceLock::new(),
            trash: OnceCell::new(),
            retention: Arc::default(),
            sweep_due: Notify::new(),
            deleting: tokio::sync::Mutex::default(),
            listing: tokio::sync::Mutex::default(),
            stop,
        }
    }

    pub(crate) fn fetch_images_with(&self, fetcher: ImageFetcher) {
        self.image_fetcher.get_or_init(|| fetcher);
    }

    /// Sets the current transfers from an assignment that was just received from a leader.
    pub(crate) fn assign(&self, transfers: &[AssignedTransfer]) {
        self.transfers.send_if_modified(|known| {
            let is_changed = known != transfers;
            if is_changed {
                *known = transfers.to_vec();
            }
            is_changed
        });
        let mut sources = self.sources.lock();
        sources.retain(|key, _| find(transfers, key).is_some());
    }

    /// Sets the replicas and backups from an assignment that was just received from a leader. Call
    /// [`Self::assign_copies`] first.
    pub(crate) fn assign_protection(&self, protection: &AssignedProtection) {
        self.forget_withdrawn_reports(protection);
        self.assign_replicas(protection);
        self.assign_snapshots(&protection.snapshots);
        self.backups.assign(protection);
    }

    /// Unpauses the containers that a previous process left paused. At shutdown, also unpauses
    /// those that this process paused.
    pub(crate) async fn recover(self: Arc<Self>) {
        self.stop.run_until_cancelled(self.pauser.recover()).await;
        self.stop.cancelled().await;
        // If the engine does not respond in time, the next process unpauses the containers.
        let _ = tokio::time::timeout(UNPAUSE_TIMEOUT, self.pauser.recover()).await;
    }

    fn check_not_moving(&self, name: &str) -> Result<(), Conflict> {
        if self.transfers.borrow().iter().any(|it| it.volume == name) {
            return Err(Conflict::Moving(name.to_owned()));
        }
        Ok(())
    }

    /// Returns the volumes that must not be removed from the engine, each with what uses it.
    pub fn protected(&self) -> BTreeMap<String, String> {
        let mut protected = self.claims.users();
        for transfer in self.transfers.borrow().iter() {
            protected.insert(transfer.volume.clone(), "a move".to_owned());
        }
        protected.extend(self.assigned.lock().owners());
        for (name, content) in [
            (trash::DIRECTORY, "deleted volumes"),
            (replica::DIRECTORY, "replicas"),
        ] {
            if self
                .directory
                .get()
                .is_some_and(|it| it.join(name).exists())
            {
                protected.insert(name.to_owned(), content.to_owned());
            }
        }
        protected
    }

    /// The running containers that mount a volume, and the other containers of their tasks. Those
    /// can reach it through a subpath, which the engine does not count as a mount of the volume.
    async fn running_users(&self, name: &str) -> Result<Vec<VolumeUser>, RuntimeError> {
        let mut users = self.users(name).await?;
        users.retain(|user| user.running);
        let tasks: BTreeSet<_> = users.iter().filter_map(|user| user.task).collect();
        for task in tasks {
            let pod = self.statuses.record_of(task).and_then(|record| record.pod);
            for id in pod.iter().flat_map(|pod| pod.instances()).map(|it| &it.id) {
                if users.iter().any(|user| user.id == *id) {
                    continue;
                }
                let found = self.runtime.inspect(id).await?;
                let running = found.filter(|it| matches!(it.phase, Phase::Running(_)));
                users.extend(running.map(|view| VolumeUser {
                    id: view.id,
                    name: view.name,
                    task: Some(task),
                    running: true,
                }));
            }
        }
        Ok(users)
    }

    async fn check_unused(&self, name: &str) -> Result<(), Conflict> {
        match self.running_users(name).await?.into_iter().next() {
            Some(user) => Err(Conflict::Mounted {
                volume: name.to_owned(),
                container: user.name,
            }),
            None => Ok(()),
        }
    }
}

fn find<'a>(all: &'a [AssignedTransfer], key: &TransferKey) -> Option<&'a AssignedTransfer> {
    all.iter().find(|it| it.volume == key.0 && it.id == key.1)
}

/// Returns the directory that holds a volume's data, or the reason why this node cannot access it.
fn data_directory(volume: &EngineVolume) -> Result<PathBuf, Conflict> {
    let name = volume.name.clone();
    let path = volume.mountpoint.clone();
    if !volume.is_plain() {
        return Err(match volume.driver.as_str() {
            "local" => Conflict::MountOptions(name),
            driver => Conflict::Driver {
                volume: name,
                driver: driver.to_owned(),
            },
        });
    }
    match std::fs::metadata(&path) {
        Ok(_) => Ok(path),
        Err(error) => Err(Conflict::Unreachable {
            volume: name,
            path,
            error,
        }),
    }
}
