//! Crash-consistent snapshots of a group of volumes, for replicas and backups.
//!
//! A snapshot is a `tree` beside each volume's data, which the next one updates. The services'
//! `command`s run first, then most changes are copied while the containers run, and `capture`
//! copies the rest in a pause.

mod backup_tree;
mod bind;
mod capture;
mod command;
mod drill;
mod error;
mod stack;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::EngineVolume;
use swarmr_spec::Timestamp;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::protection::SnapshotGroup;
use swarmr_volume::sync::{Mirror, Preparation};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::capture::Rendezvous;
pub(super) use self::stack::CaptureRequest;
pub(super) use self::tree::stored_unbound_identity;
use self::tree::{DirectoryId, Paths, Proceed, Tree};
use super::records::CopyError;
use super::{Claim, Purpose, Volumes, blocking, data_directory};
use crate::network_driver::NetworkDriver;

pub(super) use error::SnapshotError;

/// After an abandoned pause, the containers run for this many times its length before the next.
const REST_FACTOR: u32 = 5;
const REST_MAX: Duration = Duration::from_secs(30);

/// What a snapshot is for. Each use has its own tree, so that an upload never delays replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SnapshotUse {
    Replication,
    Backup,
    /// A tar archive.
    Archive,
    /// A stack snapshot, until it is complete and moves to the trash.
    Stack,
}

impl SnapshotUse {
    const fn directory_name(self) -> &'static str {
        match self {
            Self::Replication => "snapshot-replication",
            Self::Backup => "snapshot-backup",
            Self::Archive => "snapshot-archive",
            Self::Stack => "snapshot-stack",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TreeKey {
    usage: SnapshotUse,
    volume: String,
}

/// This node's snapshots.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// The trees of a group are locked in the order of their keys.
    trees: Mutex<BTreeMap<TreeKey, Arc<RwLock<Tree>>>>,
    /// The trees that are discarded as soon as they are released.
    unwanted: Arc<Mutex<BTreeSet<TreeKey>>>,
    /// When the next pause of a volume may begin, if the last one was abandoned.
    resting: Mutex<BTreeMap<String, Instant>>,
    /// When the last pause of each container ended, or `None` during one.
    resumed: watch::Sender<BTreeMap<String, Option<Instant>>>,
    /// The captures of stacks that the trees for backups hold, by volume.
    handovers: Mutex<BTreeMap<String, backup_tree::Handover>>,
    connections: OnceLock<Connections>,
}

/// The agent's other components that snapshots need.
#[derive(Debug)]
struct Connections {
    driver: Arc<dyn NetworkDriver>,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
}

/// The state of a group of volumes at one instant. It does not change while it is held.
#[derive(Debug)]
pub(super) struct Snapshot {
    capture: Capture,
    paths: Vec<Paths>,
    trees: Vec<OwnedRwLockReadGuard<Tree>>,
    _claims: Vec<Claim>,
}

/// When and of what a snapshot was taken. All its trees have the same.
#[derive(Debug, Clone, PartialEq)]
struct Capture {
    taken_at: Timestamp,
    instant: Instant,
    pause: Duration,
    origins: Vec<Origin>,
}

/// A volume of a snapshot. If any of this changes, the snapshot is of other data.
#[derive(Debug, Clone, PartialEq)]
struct Origin {
    volume: EngineVolume,
    identity: Option<u64>,
    bound_at: Option<u64>,
    directory: DirectoryId,
}

/// The claimed volumes of a group, in the order of their names.
#[derive(Default)]
struct Sources {
    origins: Vec<Origin>,
    paths: Vec<Paths>,
    claims: Vec<Claim>,
}

/// A snapshot that is being taken. It moves to the thread that changes the trees, so they stay
/// locked until that thread has stopped.
struct Work {
    trees: Vec<OwnedRwLockWriteGuard<Tree>>,
    origins: Vec<Origin>,
    paths: Vec<Paths>,
    claims: Vec<Claim>,
    has_reflinks: bool,
    preparations: Vec<Preparation>,
    /// Whether the pause may skip the entries for which no change was reported.
    trusts_events: bool,
    /// Whether nothing that the pause skipped had changed.
    is_verified: bool,
}

impl Snapshot {
    /// Every write that was acknowledged before this time is in the snapshot.
    pub(super) const fn taken_at(&self) -> Timestamp {
        self.capture.taken_at
    }

    pub(super) const fn pause(&self) -> Duration {
        self.capture.pause
    }

    /// Returns the directory with the volume's files. Its name is `_data`.
    pub(super) fn root(&self, volume: &str) -> Option<&Path> {
        Some(&self.paths[self.position(volume)?].root)
    }

    pub(super) fn mirror(&self, volume: &str) -> Option<&Mirror> {
        Some(&self.trees[self.position(volume)?].mirror)
    }

    pub(super) fn volume(&self, volume: &str) -> Option<&EngineVolume> {
        Some(&self.capture.origins[self.position(volume)?].volume)
    }

    pub(super) fn identity(&self, volume: &str) -> Option<u64> {
        self.capture.origins[self.position(volume)?].identity
    }

    /// Returns the identity of the volume's backups. Unlike [`Self::identity`], an unbound copy has one too.
    pub(super) fn backup_identity(&self, volume: &str) -> Result<u64, SnapshotError> {
        let position = self
            .position(volume)
            .ok_or_else(|| CopyError::Missing(volume.to_owned()))?;
        self.identity(volume)
            .map_or_else(|| self.paths[position].unbound_identity(), Ok)
    }

    /// Returns whether any snapshot on this node has found files in the volume.
    pub(super) fn had_content(&self, volume: &str) -> bool {
        self.position(volume)
            .is_some_and(|position| self.paths[position].had_content())
    }

    pub(super) fn is_empty(&self, volume: &str) -> Result<bool, SnapshotError> {
        let root = self.root(volume);
        let root = root.ok_or_else(|| CopyError::Missing(volume.to_owned()))?;
        swarmr_volume::is_empty(root).map_err(|error| SnapshotError::Copy {
            volume: volume.to_owned(),
            error,
        })
    }

    fn position(&self, volume: &str) -> Option<usize> {
        let mut origins = self.capture.origins.iter();
        origins.position(|origin| origin.volume.name == volume)
    }
}

impl Snapshots {
    pub(super) fn assignment(&self) -> Option<Arc<Assignment>> {
        self.connections.get()?.assignment.borrow().clone()
    }

    fn tree(&self, key: TreeKey) -> Arc<RwLock<Tree>> {
        self.trees.lock().entry(key).or_default().clone()
    }

    /// Forgets the trees that nothing uses, of the volumes that are not in `keep`.
    fn forget(&self, usage: SnapshotUse, keep: &BTreeSet<String>) {
        self.trees.lock().retain(|key, tree| {
            key.usage != usage || keep.contains(&key.volume) || Arc::strong_count(tree) > 1
        });
    }

    fn rest_until(&self, group: &SnapshotGroup) -> Option<Instant> {
        let mut resting = self.resting.lock();
        resting.retain(|_, until| *until > Instant::now());
        let times = group.volumes.iter().filter_map(|name| resting.get(name));
        times.max().copied()
    }
}

impl Volumes {
    pub(crate) fn connect_snapshots(
        &self,
        driver: Arc<dyn NetworkDriver>,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
    ) {
        let connections = Connections { driver, assignment };
        self.snapshots.connections.get_or_init(|| connections);
    }

    /// Returns a snapshot of the group that was at most `max_age` old at the time of the call. A new
    /// one waits until all holders of the previous one have dropped it.
    pub(super) async fn snapshot(
        self: &Arc<Self>,
        group: &SnapshotGroup,
        usage: SnapshotUse,
        max_age: Duration,
    ) -> Result<Snapshot, SnapshotError> {
        let requested = Instant::now();
        let names: BTreeSet<&String> = group.volumes.iter().collect();
        let mut locks = Vec::new();
        for name in &names {
            let volume = (*name).clone();
            locks.push(self.snapshots.tree(TreeKey { usage, volume }));
        }
        let is_recent =
            |capture: &Capture| requested.saturating_duration_since(capture.instant) <= max_age;

        let mut shared = Vec::new();
        for lock in &locks {
            shared.push(lock.clone().read_owned().await);
        }
        let sources = self.claim_sources(group, usage).await?;
        let capture = sources.common_capture(shared.iter().map(|tree| &**tree));
        if let Some(capture) = capture.filter(is_recent) {
            return Ok(Snapshot {
                capture,
                paths: sources.paths,
                trees: shared,
                _claims: sources.claims,
            });
        }
        drop(shared);
        drop(sources);

        let mut trees = Vec::new();
        for lock in locks {
            trees.push(lock.write_owned().await);
        }
        if let Some(until) = self.snapshots.rest_until(group) {
            sleep_until(until).await;
        }
        let sources = self.claim_sources(group, usage).await?;
        // Another caller may have taken one meanwhile.
        let capture = sources.common_capture(trees.iter().map(|tree| &**tree));
        let work = Work::new(trees, sources);
        match capture.filter(is_recent) {
            Some(capture) => Ok(work.into_snapshot(capture)),
            None => self.take_snapshot(group, work).await,
        }
    }

    async fn take_snapshot(
        self: &Arc<Self>,
        group: &SnapshotGroup,
        work: Work,
    ) -> Result<Snapshot, SnapshotError> {
        self.run_snapshot_commands(group).await?;
        let (mut work, mut capture) = self.copy_group(group, work).await?;
        if !work.is_verified {
            work.trusts_events = false;
            (work, capture) = self.copy_group(group, work).await?;
        }
        tracing::debug!(volumes = ?group.volumes, pause = ?capture.pause, "took a snapshot");
        Ok(work.into_snapshot(capture))
    }

    async fn copy_group(
        self: &Arc<Self>,
        group: &SnapshotGroup,
        work: Work,
    ) -> Result<(Work, Capture), SnapshotError> {
        let work = work.run(Work::prepare).await?;
        self.complete(std::slice::from_ref(group), work, None).await
    }

    /// Completes the prepared trees of all `groups` in one pause, and verifies them.
    async fn complete(
        self: &Arc<Self>,
        groups: &[SnapshotGroup],
        work: Work,
        rendezvous: Option<Rendezvous>,
    ) -> Result<(Work, Capture), SnapshotError> {
        let users = self.users_of_groups(groups).await?;
        let max_pause = groups.iter().map(|it| it.max_pause.to_std()).max();
        let max_pause = max_pause.unwrap_or_default();
        let capturing = self
            .clone()
            .capture(work, users.clone(), max_pause, rendezvous);
        let capturing = tokio::spawn(capturing);
        let captured = capturing.await.map_err(|_| SnapshotError::Interrupted)?;
        if let Err(SnapshotError::PauseTooLong { .. }) = &captured {
            let until = Instant::now() + REST_MAX.min(max_pause * REST_FACTOR);
            let volumes = groups.iter().flat_map(|it| &it.volumes);
            let volumes = volumes.map(|name| (name.clone(), until));
            self.snapshots.resting.lock().extend(volumes);
        }
        let (work, capture) = captured?;
        let running = self.users_of_groups(groups).await?;
        if let Some(new) = running.into_iter().find(|user| !users.contains(user)) {
            return Err(SnapshotError::NotPaused(new.name));
        }
        Ok((work.run(Work::verify).await?, capture))
    }

    /// Claims the volumes, and checks that this node has their current data.
    async fn claim_sources(
        &self,
        group: &SnapshotGroup,
        usage: SnapshotUse,
    ) -> Result<Sources, SnapshotError> {
        if let (Some(source), [name]) = (&group.host_path, &group.volumes[..]) {
            return self.bind_source(name, source).await;
        }
        let mut sources = Sources::default();
        for name in BTreeSet::from_iter(&group.volumes) {
            sources
                .claims
                .push(self.claims.claim(name, Purpose::Backup)?);
            self.check_not_moving(name)?;
            let volume = self.runtime.inspect_volume(name).await?;
            let volume = volume.ok_or_else(|| CopyError::Missing(name.clone()))?;
            let paths = Paths::new(name, data_directory(&volume)?, usage);
            let binding = self.assigned(name).and_then(|assigned| assigned.binding);
            if binding.as_ref().is_some_and(|it| it.node != self.node) {
                return Err(CopyError::Outdated(name.clone()).into());
            }
            self.check_source(&volume).await?;
            let record = self.update_record(&volume).await?;
            sources.origins.push(Origin {
                volume,
                identity: record.map(|it| it.identity),
                bound_at: binding.map(|it| it.since),
                directory: paths.directory_id()?,
            });
            sources.paths.push(paths);
        }
        Ok(sources)
    }

    async fn users_of_groups(
        &self,
        groups: &[SnapshotGroup],
    ) -> Result<Vec<VolumeUser>, SnapshotError> {
        let mut users: Vec<VolumeUser> = Vec::new();
        for group in groups {
            for user in self.group_users(group).await? {
                if !users.iter().any(|it| it.id == user.id) {
                    users.push(user);
                }
            }
        }
        Ok(users)
    }

    /// Returns the running containers that can write to a volume of the group, each once.
    async fn group_users(&self, group: &SnapshotGroup) -> Result<Vec<VolumeUser>, SnapshotError> {
        if let Some(source) = &group.host_path {
            return self.bind_users(source).await;
        }
        let mut users: Vec<VolumeUser> = Vec::new();
        for name in &group.volumes {
            for user in self.running_users(name).await? {
                if !users.iter().any(|it| it.id == user.id) {
                    users.push(user);
                }
            }
        }
        Ok(users)
    }

    /// Deletes the snapshots of all volumes except `keep`, also those of an earlier process. One that
    /// is held is deleted when it is released.
    pub(super) async fn discard_snapshots(&self, usage: SnapshotUse, keep: &BTreeSet<String>) {
        for (volume, directory) in self.trees_on_disk(usage).await {
            if !keep.contains(&volume) {
                self.discard(TreeKey { usage, volume }, directory).await;
            }
        }
        self.snapshots.forget(usage, keep);
    }

    /// Returns the volume and the directory of each snapshot for this use.
    async fn trees_on_disk(&self, usage: SnapshotUse) -> Vec<(String, PathBuf)> {
        let Some(volumes) = self.runtime.volumes_directory().await else {
            return Vec::new();
        };
        let listed = spawn_blocking(move || {
            [bind::directory(&volumes), volumes].map(|it| existing_trees(&it, usage))
        });
        let listed = listed.await.unwrap_or_default();
        listed.into_iter().flatten().collect()
    }

    async fn discard(&self, key: TreeKey, directory: PathBuf) {
        let remove = |mut tree: OwnedRwLockWriteGuard<Tree>| async move {
            // It logs its own errors.
            let _ = spawn_blocking(move || tree.discard(&directory)).await;
        };
        let lock = self.snapshots.tree(key.clone());
        if let Ok(tree) = lock.clone().try_write_owned() {
            return remove(tree).await;
        }
        let unwanted = self.snapshots.unwanted.clone();
        if unwanted.lock().insert(key.clone()) {
            tokio::spawn(async move {
                remove(lock.write_owned().await).await;
                unwanted.lock().remove(&key);
            });
        }
    }
}

/// Returns the directory of each snapshot for this use, by the name of its volume.
fn existing_trees(volumes: &Path, usage: SnapshotUse) -> BTreeMap<String, PathBuf> {
    let entries = fs::read_dir(volumes).into_iter().flatten().flatten();
    let trees = entries.filter_map(|entry| {
        let volume = entry.file_name().into_string().ok()?;
        let directory = entry.path().join(usage.directory_name());
        // The directories of the trash and of replicas are no volumes, and name their own entries.
        let is_tree = directory.exists() && entry.path().join("_data").exists();
        is_tree.then_some((volume, directory))
    });
    trees.collect()
}

impl Sources {
    /// Returns the capture of these trees, if they are one complete snapshot of these volumes.
    fn common_capture<'a>(&self, mut trees: impl Iterator<Item = &'a Tree>) -> Option<Capture> {
        let first = trees.next()?.capture.as_ref()?;
        let is_common = trees.all(|tree| tree.capture.as_ref() == Some(first));
        (is_common && first.origins == self.origins).then(|| first.clone())
    }
}

impl Work {
    fn new(trees: Vec<OwnedRwLockWriteGuard<Tree>>, sources: Sources) -> Self {
        Self {
            trees,
            origins: sources.origins,
            paths: sources.paths,
            claims: sources.claims,
            has_reflinks: false,
            preparations: Vec::new(),
            trusts_events: true,
            is_verified: false,
        }
    }

    /// Runs a step on a blocking thread, which is cancelled if the future is dropped.
    async fn run(
        mut self,
        step: fn(&mut Self, Proceed<'_>) -> Result<(), SnapshotError>,
    ) -> Result<Self, SnapshotError> {
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let joined = spawn_blocking(move || {
            let mut proceed = || {
                if cancel.is_cancelled() {
                    return Err(blocking::cancelled());
                }
                Ok(())
            };
            step(&mut self, &mut proceed).map(|()| self)
        });
        joined.await.map_err(|_| SnapshotError::Interrupted)?
    }

    fn prepare(&mut self, proceed: Proceed<'_>) -> Result<(), SnapshotError> {
        tree::check_volumes_have_content(&self.paths)?;
        for (tree, paths) in self.trees.iter_mut().zip(&self.paths) {
            self.preparations.push(tree.prepare(paths, proceed)?);
        }
        if self.trusts_events {
            for (tree, paths) in self.trees.iter_mut().zip(&self.paths) {
                tree.catch_up(paths, proceed)?;
            }
        }
        self.has_reflinks = self.paths.iter().all(Paths::has_reflinks);
        Ok(())
    }

    fn verify(&mut self, proceed: Proceed<'_>) -> Result<(), SnapshotError> {
        let trees = self.trees.iter_mut().zip(&self.paths);
        for ((tree, paths), preparation) in trees.zip(self.preparations.drain(..)) {
            match tree.verify(paths, preparation, proceed) {
                Err(error) if self.trusts_events => {
                    tracing::info!(%error, "repeating a snapshot with a walk of all files");
                    return Ok(());
                }
                verified => verified?,
            }
        }
        self.is_verified = true;
        tree::check_snapshots_have_content(&self.paths)
    }

    fn into_snapshot(self, capture: Capture) -> Snapshot {
        let trees = self.trees.into_iter().map(|mut tree| {
            tree.capture = Some(capture.clone());
            tree.downgrade()
        });
        Snapshot {
            trees: trees.collect(),
            capture,
            paths: self.paths,
            _claims: self.claims,
        }
    }
}
