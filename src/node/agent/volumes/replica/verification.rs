//! Compares the content of a replica with its stored checksums, once for all steps of a failover.
//!
//! A verification runs in the background, so it outlasts the request that started it. Its result holds
//! while no program changes the tree.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarmr_volume::Error;
use swarmr_volume::sync::{find_damaged_file, tree_stamp};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::store::{checksums_path, read_checksums};
use super::{DesiredReplicas, ReplicaError, Volumes};
use crate::volumes::blocking;

/// How long a result counts. It must exceed the time in which a group's other volumes are read.
const VALID_FOR: Duration = Duration::from_secs(12 * 3600);

#[derive(Debug, Clone)]
struct Verdict {
    damage: Option<String>,
    at: Instant,
}

/// Its work ends when the last receiver is dropped.
#[derive(Debug)]
struct Verification {
    tree: PathBuf,
    stamp: u64,
    verdict: watch::Receiver<Option<Verdict>>,
}

impl Verification {
    fn covers(&self, tree: &Path, stamp: u64) -> bool {
        let is_running = self.verdict.has_changed().is_ok();
        let verdict = self.verdict.borrow();
        let is_valid = (*verdict)
            .as_ref()
            .map_or(is_running, |it| it.at.elapsed() < VALID_FOR);
        self.tree == tree && self.stamp == stamp && is_valid
    }
}

/// The last verification of each volume.
#[derive(Debug, Default)]
pub(super) struct Verifications(parking_lot::Mutex<BTreeMap<String, Verification>>);

impl Verifications {
    pub(super) fn retain(&self, desired: &DesiredReplicas) {
        self.0.lock().retain(|volume, _| {
            desired.kept.contains_key(volume) || desired.promotions.contains_key(volume)
        });
    }
}

impl Volumes {
    /// Describes a damaged file in a generation's tree. Fails with `Verifying` after `patience`.
    pub(super) async fn verify_content(
        &self,
        volume: &str,
        tree: &Path,
        patience: Duration,
    ) -> Result<Option<String>, ReplicaError> {
        let root = tree.to_owned();
        let stamp = blocking::run(move |_| {
            // Release 0.3.0 stored none.
            let has_checksums = checksums_path(&root).try_exists().map_err(Error::Stream)?;
            has_checksums.then(|| tree_stamp(&root)).transpose()
        });
        let Some(stamp) = stamp.await? else {
            return Ok(None);
        };
        let mut verdict = self.verification(volume, tree, stamp);
        let damage = async {
            let verdict = verdict.wait_for(Option::is_some).await.ok()?;
            (*verdict).as_ref().map(|it| it.damage.clone())
        };
        let damage = timeout(patience, damage).await;
        damage
            .map_err(|_| ReplicaError::Verifying)?
            .ok_or_else(|| ReplicaError::Unverified(volume.to_owned()))
    }

    /// Joins the verification of this state of a tree, or starts it.
    fn verification(
        &self,
        volume: &str,
        tree: &Path,
        stamp: u64,
    ) -> watch::Receiver<Option<Verdict>> {
        let mut all = self.replicas.verifications.0.lock();
        if let Some(known) = all.get(volume).filter(|it| it.covers(tree, stamp)) {
            return known.verdict.clone();
        }
        let (sender, verdict) = watch::channel(None);
        let root = tree.to_owned();
        let reading = blocking::run(move |waiter| {
            let checksums = read_checksums(&root).map_err(Error::Stream)?;
            let checksums = checksums.unwrap_or_default();
            find_damaged_file(&root, &checksums, &mut || waiter.check())
        });
        let stop = self.stop.clone();
        let finished = self.replicas.store_changed.clone();
        tokio::spawn(async move {
            let read = tokio::select! {
                read = reading => read,
                () = sender.closed() => return,
                () = stop.cancelled() => return,
            };
            match read {
                Ok(damage) => {
                    let at = Instant::now();
                    sender.send_replace(Some(Verdict { damage, at }));
                    finished.notify_one();
                }
                Err(error) => tracing::warn!(%error, "cannot verify a replica"),
            }
        });
        let started = Verification {
            tree: tree.to_owned(),
            stamp,
            verdict: verdict.clone(),
        };
        all.insert(volume.to_owned(), started);
        verdict
    }
}
