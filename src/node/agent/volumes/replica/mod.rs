//! Replicas: recent snapshots of a group of volumes, kept on other nodes.
//!
//! `pull` on the holder receives each snapshot from `serve` on the volumes' node into a `spare` tree,
//! and adds it to the `store` as a generation. After a failover, `promote` turns a generation into the volumes.
//! `damage` checks it first, with the `verification` of its content. `retention` retires the generations that are no
//! longer needed, and `images` fetches what the tasks would need here.

mod damage;
mod images;
mod promote;
mod pull;
mod retention;
mod rounds;
mod serve;
mod spare;
mod store;
#[cfg(test)]
mod tests;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_spec::Timestamp;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::protection::{AssignedProtection, AssignedReplication};
use swarmr_state::objects::task::UNUSABLE_REPLICA;
use swarmr_state::objects::volume::AssignedVolume;
use tokio::sync::{Mutex, Notify, OnceCell, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::damage::Damage;
use self::pull::PullKey;
use self::serve::SenderKey;
use self::store::Store;
use super::Volumes;
use super::conflict::Conflict;
use super::records::CopyError;
use super::snapshot::SnapshotUse;
use crate::backoff::Backoff;
use crate::node::activity::record_attempt;

pub(super) use spare::copy_locally;
pub(super) use store::DIRECTORY;

const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The pause after a pass of the retention, for each replica on the node.
const RETENTION_PAUSE: Duration = Duration::from_millis(10);
/// The time in which the scrub reads each file of a replica once.
const SCRUB_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);

const OTHER_COPIES: &str = "return to the previous node with `swarmr volume bind`, fail over to another \
    replica, or restore a backup";

/// Why the holder of a replica cannot update, promote or retire it.
#[derive(Debug, thiserror::Error)]
enum ReplicaError {
    #[error("no connection to the source node: {0}")]
    Unreachable(String),
    #[error("on the source node: {0}")]
    Refused(String),
    #[error(
        "the source node offered other volumes than were requested, or some with mount options"
    )]
    WrongVolumes,
    #[error(
        "volume {0} is empty, which may mean that its data was lost, so its replica keeps the earlier \
         content while the other volumes are updated; if it is meant to be empty, create any file in \
         it, or turn its policy off"
    )]
    Emptied(String),
    #[error("waiting for other replicas that this node is receiving")]
    Busy,
    #[error(transparent)]
    Transfer(#[from] swarmr_volume::Error),
    #[error("cannot access the replicas in the engine's data directory: {0}")]
    Store(#[from] io::Error),
    #[error("the engine's directory of volumes is unknown; check that the engine is running")]
    NoDirectory,
    #[error(
        "{UNUSABLE_REPLICA}, because this node does not have the snapshot of {0}: {OTHER_COPIES}"
    )]
    NoGeneration(Timestamp),
    #[error(
        "the cluster's state was restored, and this failover may have finished long ago: select the \
         copy to use with `swarmr volume bind`, or fail over again"
    )]
    RestoredFailover,
    #[error(
        "{UNUSABLE_REPLICA}, because {0} was removed or changed during its promotion: {OTHER_COPIES}"
    )]
    Disturbed(String),
    #[error(
        "{UNUSABLE_REPLICA}, because {0}: {OTHER_COPIES}. The remaining files are in {tree}",
        tree = .0.tree.display()
    )]
    Damaged(Damage),
    #[error("the replica's files are still being verified")]
    Verifying,
    #[error("the files of {0} could not be verified; this node's log has the reason")]
    Unverified(String),
    #[error(transparent)]
    Conflict(#[from] Conflict),
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error(transparent)]
    Engine(#[from] RuntimeError),
}

impl ReplicaError {
    /// Returns whether a round might have succeeded on another holder.
    const fn is_holder_at_fault(&self) -> bool {
        // A busy holder is making progress, and replacing it would only add transfers.
        !matches!(
            self,
            Self::Refused(_)
                | Self::WrongVolumes
                | Self::Busy
                | Self::Transfer(swarmr_volume::Error::Peer { .. })
        )
    }
}

/// This node's part in replicas.
#[derive(Debug, PartialEq, Eq)]
struct DesiredReplicas {
    /// The groups that this node sends.
    outgoing: BTreeMap<SenderKey, AssignedReplication>,
    /// The groups that this node receives.
    incoming: BTreeMap<PullKey, AssignedReplication>,
    /// The volumes of those groups.
    received: BTreeSet<String>,
    /// The volumes whose replicas are kept, each with the snapshot that the state has recorded.
    kept: BTreeMap<String, Option<Timestamp>>,
    /// The volumes that have failed over to this node, until the state has learned of their promotion.
    promotions: BTreeMap<String, AssignedVolume>,
}

impl DesiredReplicas {
    fn receives(&self, volume: &str) -> bool {
        self.received.contains(volume)
    }

    fn sent_volumes(&self) -> BTreeSet<String> {
        self.outgoing
            .values()
            .flat_map(|it| it.group.volumes.clone())
            .collect()
    }
}

#[derive(Debug, Default)]
pub(super) struct Replicas {
    /// `None` until a leader has sent an assignment to this process. The assignment on disk is not
    /// used: it may be older than the replicas, or name a failover that has finished.
    desired: watch::Sender<Option<Arc<DesiredReplicas>>>,
    store: OnceCell<Arc<Mutex<Store>>>,
    holder: pull::Holder,
    senders: serve::Senders,
    /// Why the last attempt to promote each volume failed. Set after every attempt.
    promotion_errors: watch::Sender<BTreeMap<String, String>>,
    verifications: verification::Verifications,
    /// Wakes the retention after a round, and a promotion after its verification.
    store_changed: Arc<Notify>,
    garbage_added: Notify,
}

impl Replicas {
    fn desired(&self) -> Option<Arc<DesiredReplicas>> {
        self.desired.borrow().clone()
    }
}

impl Volumes {
    pub(super) fn assign_replicas(&self, protection: &AssignedProtection) {
        // Below format level 4, an assignment does not say which replicas to keep.
        if self.assigned.lock().retention.is_none() {
            return;
        }
        let replications = protection.replications.iter();
        let outgoing = replications.clone().filter(|it| it.source == self.node);
        let incoming = replications.filter(|it| it.target == self.node);
        let kept = protection.replicas.iter();
        let desired = DesiredReplicas {
            outgoing: outgoing
                .map(|replication| (SenderKey::of(replication), replication.clone()))
                .collect(),
            received: incoming
                .clone()
                .flat_map(|replication| replication.group.volumes.clone())
                .collect(),
            incoming: incoming
                .map(|replication| (PullKey::of(replication), replication.clone()))
                .collect(),
            kept: kept
                .map(|it| (it.volume.clone(), it.recorded_snapshot))
                .collect(),
            promotions: self.assigned.lock().promotions(self.node),
        };
        self.replicas.holder.retain(&desired);
        self.replicas.senders.retain(&desired);
        self.replicas.verifications.retain(&desired);
        self.replicas.desired.send_if_modified(|known| {
            let is_changed = known.as_deref() != Some(&desired);
            if is_changed {
                *known = Some(Arc::new(desired));
            }
            is_changed
        });
    }

    /// Receives, promotes and retires this node's replicas until the agent stops.
    pub(crate) async fn run_replicas(self: Arc<Self>, description: watch::Sender<NodeDescription>) {
        let running = async {
            tokio::join!(
                self.pull_replicas(),
                self.maintain_store(&description),
                self.delete_replica_garbage(),
                self.discard_unsent_snapshots(),
            )
        };
        self.stop.run_until_cancelled(running).await;
    }

    /// Runs promotions and the retention. They take turns, because both remove trees from generations.
    async fn maintain_store(&self, description: &watch::Sender<NodeDescription>) {
        let mut changes = self.replicas.desired.subscribe();
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            let desired = changes.borrow_and_update().clone();
            let mut is_done = true;
            let mut failure = None;
            if let Some(desired) = desired {
                self.promote_all(&desired).await;
                // Even a finished promotion is checked again until the state has recorded it. If its volume
                // is removed before that, only this node can report the failure.
                is_done = desired.promotions.is_empty();
                match self.retire_replicas(&desired).await {
                    Ok(()) => {}
                    Err(ReplicaError::NoDirectory) => is_done = false,
                    Err(error) => {
                        tracing::warn!(%error, "cannot remove old replicas");
                        failure = Some(error.to_string());
                        is_done = false;
                    }
                }
            }
            record_attempt(description, "removing old replicas", failure.as_deref());
            self.pause_retention().await;
            let woken = async {
                tokio::select! {
                    _ = changes.changed() => {}
                    () = self.replicas.store_changed.notified() => {}
                }
            };
            if is_done {
                backoff.reset();
                woken.await;
            } else {
                let _ = timeout(backoff.pause(), woken).await;
            }
        }
    }

    /// Leaves the store to the rounds for a while, unless a promotion is due. Each round requests a pass
    /// of the retention, and each pass reads all generations.
    async fn pause_retention(&self) {
        let count = self
            .replicas
            .desired()
            .map_or(0, |desired| desired.kept.len());
        let pause = RETENTION_PAUSE.mul_f64(count as f64);
        let mut changes = self.replicas.desired.subscribe();
        let promotion = changes.wait_for(|desired| {
            desired
                .as_ref()
                .is_some_and(|desired| !desired.promotions.is_empty())
        });
        drop(timeout(pause, promotion).await);
    }

    /// Deletes the local snapshots of volumes that this node no longer replicates.
    async fn discard_unsent_snapshots(&self) {
        let mut changes = self.replicas.desired.subscribe();
        let mut previous = None;
        loop {
            let sent = changes
                .borrow_and_update()
                .as_ref()
                .map(|it| it.sent_volumes());
            if let Some(keep) = sent.as_ref().filter(|_| sent != previous) {
                self.discard_snapshots(SnapshotUse::Replication, keep).await;
            }
            previous = sent;
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the tree of a volume's newest replica, from which a move to this node can start. It may
    /// be retired at any time, so a copy of it must be verified.
    pub(super) async fn replica_tree(&self, volume: &str) -> Option<PathBuf> {
        let generations = self.with_store(Store::generations).await.ok()?;
        generations
            .iter()
            .find_map(|it| it.trees.get(volume).cloned())
    }

    /// Runs `work` on a blocking thread, with exclusive access to the store.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ReplicaError> {
        let locate = || async {
            let directory = self.runtime.volumes_directory().await;
            let directory = directory.ok_or(ReplicaError::NoDirectory)?;
            let store = on_blocking_thread(move || Ok(Store::locate(&directory))).await?;
            Ok::<_, ReplicaError>(Arc::new(Mutex::new(store)))
        };
        let store = self.replicas.store.get_or_try_init(locate).await?;
        let store = store.clone().lock_owned().await;
        Ok(on_blocking_thread(move || work(&store)).await?)
    }
}

async fn on_blocking_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}
