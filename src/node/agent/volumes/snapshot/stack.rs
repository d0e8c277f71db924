//! This node's share of a snapshot across nodes, in the steps of `ArchiveMessage::Capture`.
//!
//! All groups of the request become one `Work`, so that the node pauses once. The trees of a kept snapshot
//! are flushed and then move to the trash. Those of a failed one stay for a moment, for the second attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use swarmr_protocol::volume::{ArchiveError, CapturePurpose, SnapshotCost};
use swarmr_state::objects::protection::SnapshotGroup;
use swarmr_state::objects::volume::DeletionReason;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::capture::Rendezvous;
use super::tree::{Paths, Proceed, file_error};
use super::{Capture, SnapshotError, SnapshotUse, Sources, TreeKey, Work};
use crate::node::disk::Disk;
use crate::volumes::archive::ManagerStream;
use crate::volumes::{Volumes, space};

/// A node that has waited this long for the others copies again before the pause.
const CATCH_UP_AFTER: Duration = Duration::from_millis(500);
/// How long the trees of a failed capture stay.
const RETRY_WITHIN: Duration = Duration::from_secs(10);
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

/// The fields of `ArchiveMessage::Capture`.
#[derive(Debug)]
pub(in crate::volumes) struct CaptureRequest {
    pub(in crate::volumes) id: String,
    pub(in crate::volumes) groups: Vec<SnapshotGroup>,
    pub(in crate::volumes) purpose: CapturePurpose,
    pub(in crate::volumes) walks_all: bool,
}

/// What a kept snapshot of some volumes needs, and what their disk has.
struct Measurement {
    cost: SnapshotCost,
    /// The size of each volume, if it was measured in time.
    sizes: Vec<Option<u64>>,
    /// What the disk can take before it is low.
    spare_bytes: u64,
}

impl From<SnapshotError> for ArchiveError {
    fn from(error: SnapshotError) -> Self {
        Self::Failed(error.without_policy_advice())
    }
}

impl Volumes {
    pub(in crate::volumes) async fn measure_snapshot(
        &self,
        volumes: Vec<String>,
    ) -> Result<SnapshotCost, ArchiveError> {
        let group = SnapshotGroup {
            volumes,
            ..SnapshotGroup::default()
        };
        let paths = self.claim_sources(&group, SnapshotUse::Stack).await?.paths;
        Ok(self.measure(paths).await?.cost)
    }

    pub(in crate::volumes) async fn serve_capture(
        self: &Arc<Self>,
        request: CaptureRequest,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let capturing = Box::pin(self.capture_in_steps(&request, manager));
        let result = match manager.while_working(capturing).await {
            Ok(result) => result,
            Err(error) => Err(error.into()),
        };
        if result.is_err() && request.purpose == CapturePurpose::Keep {
            let volumes = self.clone();
            tokio::spawn(async move {
                sleep(RETRY_WITHIN).await;
                volumes.discard_unfinished_captures().await;
            });
        }
        result
    }

    pub(in crate::volumes) async fn discard_unfinished_captures(&self) {
        let keep = BTreeSet::new();
        self.discard_snapshots(SnapshotUse::Stack, &keep).await;
    }

    async fn capture_in_steps(
        self: &Arc<Self>,
        request: &CaptureRequest,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let groups = &request.groups;
        let is_kept = request.purpose == CapturePurpose::Keep;
        let mut work = self.begin_work(request).await?;
        let mut sizes = Vec::new();
        if is_kept {
            sizes = self.make_room_for(work.paths.clone()).await?;
        }
        for group in groups {
            // A release does not wait for that.
            if let Some(until) = self.snapshots.rest_until(group).filter(|_| !is_kept) {
                sleep_until(until).await;
            }
            self.run_snapshot_commands(group).await?;
        }
        work = work.run(Work::prepare).await?;
        let prepared_at = Instant::now();
        manager.synchronize(&[]).await?;

        if prepared_at.elapsed() > CATCH_UP_AFTER {
            work.preparations.clear();
            work = work.run(Work::prepare).await?;
        }
        manager.synchronize(&[]).await?;

        let (work, capture) = self.pause_with_others(groups, work, manager).await?;
        if !work.is_verified {
            let reason = "a file changed without an event, so the snapshot may lack that change";
            return Err(ArchiveError::Failed(reason.to_owned()));
        }
        manager.synchronize(&[]).await?;

        tracing::debug!(snapshot = request.id, pause = ?capture.pause, "took a snapshot");
        if is_kept {
            return self.keep(&request.id, work, sizes).await;
        }
        self.hand_over_snapshot(&request.id, &work.into_snapshot(capture));
        Ok(())
    }

    /// Locks the trees of all groups, and claims their volumes, in the order of their names.
    async fn begin_work(&self, request: &CaptureRequest) -> Result<Work, SnapshotError> {
        let usage = match request.purpose {
            CapturePurpose::Keep => SnapshotUse::Stack,
            CapturePurpose::Backup => SnapshotUse::Backup,
        };
        let mut members = BTreeMap::new();
        for group in &request.groups {
            for name in &group.volumes {
                let member = SnapshotGroup {
                    volumes: vec![name.clone()],
                    host_path: group.host_path.clone(),
                    ..SnapshotGroup::default()
                };
                members.insert(name.clone(), member);
            }
        }
        let mut trees = Vec::new();
        for name in members.keys() {
            let volume = name.clone();
            let lock = self.snapshots.tree(TreeKey { usage, volume });
            trees.push(lock.write_owned().await);
        }
        let mut sources = Sources::default();
        for member in members.values() {
            let claimed = self.claim_sources(member, usage).await?;
            sources.origins.extend(claimed.origins);
            sources.paths.extend(claimed.paths);
            sources.claims.extend(claimed.claims);
        }
        let mut work = Work::new(trees, sources);
        work.trusts_events = !request.walks_all;
        Ok(work)
    }

    /// Stays paused from its `Ready` to the manager's `Proceed`, unless the deadline passes.
    async fn pause_with_others(
        self: &Arc<Self>,
        groups: &[SnapshotGroup],
        work: Work,
        manager: &ManagerStream,
    ) -> Result<(Work, Capture), ArchiveError> {
        let (copied, has_copied) = oneshot::channel();
        let (all_copied, resume) = oneshot::channel();
        let rendezvous = Some(Rendezvous { copied, resume });
        let relaying = async move {
            if has_copied.await.is_ok() {
                manager.synchronize(&[]).await?;
                // If the pause has ended already, it reports that itself.
                let _ = all_copied.send(());
            }
            Ok::<_, io::Error>(())
        };
        let (completed, relayed) = tokio::join!(self.complete(groups, work, rendezvous), relaying);
        relayed?;
        Ok(completed?)
    }

    async fn keep(
        &self,
        id: &str,
        work: Work,
        sizes: Vec<Option<u64>>,
    ) -> Result<(), ArchiveError> {
        let mut work = work.run(Work::flush).await?;
        let mut manifests = Vec::new();
        for (origin, size) in work.origins.iter().zip(sizes) {
            let mut manifest = self.sized_manifest(&origin.volume, DeletionReason::Replaced, size);
            manifest.snapshot = Some(id.to_owned());
            manifest.is_snapshot_only = true;
            manifests.push(manifest);
        }
        let id = id.to_owned();
        let kept = self.with_trash(move |trash| {
            // The whole value moves here, so that its claims last as long as its trees.
            let work = &mut work;
            let trees = work.trees.iter_mut().zip(&work.paths);
            for ((tree, paths), manifest) in trees.zip(manifests) {
                // The first attempt may have succeeded here, and failed on another node.
                if let Some(earlier) = trash.part(&id, &manifest.volume.name).cloned() {
                    trash.remove(&earlier)?;
                }
                trash.add(manifest, |data| fs::rename(&paths.root, data))?;
                tree.discard(&paths.directory);
            }
            Ok(())
        });
        let kept = kept.await;
        self.trash_changed();
        Ok(kept?)
    }

    /// Gives up older snapshots until a copy leaves the disk above its threshold. Returns the volumes' sizes.
    async fn make_room_for(&self, paths: Vec<Paths>) -> Result<Vec<Option<u64>>, ArchiveError> {
        let Measurement {
            cost,
            sizes,
            spare_bytes,
        } = self.measure(paths).await?;
        if cost.copied_bytes >= cost.room {
            return Err(ArchiveError::Conflict(format!(
                "a snapshot of {} MiB would leave its disk low; free some space",
                cost.copied_bytes.div_ceil(1 << 20)
            )));
        }
        let mut lacking = cost.copied_bytes.saturating_sub(spare_bytes);
        if lacking > 0 {
            let retention = self.retention.clone();
            self.with_trash(move |trash| {
                let spare = retention.lock().spare_parts(trash);
                for part in spare {
                    if lacking > 0 {
                        lacking = lacking.saturating_sub(part.manifest.volume.size.unwrap_or(0));
                        trash.remove(&part)?;
                    }
                }
                Ok(())
            })
            .await?;
            self.trash_changed();
            self.delete_garbage().await?;
        }
        Ok(sizes)
    }

    async fn measure(&self, paths: Vec<Paths>) -> Result<Measurement, SnapshotError> {
        let retention = self.retention.clone();
        let older_bytes = self.with_trash(move |trash| {
            let spare = retention.lock().spare_parts(trash).into_iter();
            Ok(spare.filter_map(|it| it.manifest.volume.size).sum::<u64>())
        });
        let older_bytes = older_bytes.await?;
        let measured = spawn_blocking(move || measure_trees(&paths, older_bytes)).await;
        measured.map_err(|_| SnapshotError::Interrupted)?
    }
}

/// `older_bytes` is the size of the snapshots that could make way.
fn measure_trees(group: &[Paths], older_bytes: u64) -> Result<Measurement, SnapshotError> {
    let deadline = std::time::Instant::now() + MEASURE_TIMEOUT;
    let mut cost = SnapshotCost::default();
    let mut sizes = Vec::new();
    let mut spare_bytes = u64::MAX;
    for paths in group {
        let home = paths.data.parent().unwrap_or(&paths.data);
        check_same_disk(home)?;
        let mut entries = 0_u64;
        let mut count = || {
            entries += 1;
            if std::time::Instant::now() > deadline {
                return Err(io::Error::from(io::ErrorKind::TimedOut));
            }
            Ok(())
        };
        let size = match swarmr_volume::disk_usage(&paths.data, &mut count) {
            Ok(size) => Some(size),
            Err(swarmr_volume::Error::Stream(_)) => None,
            Err(error) => return Err(paths.copy_error(error)),
        };
        cost.entries += entries;
        cost.has_data |= entries > 1 || size.is_none();
        cost.is_incomplete |= size.is_none();
        if !swarmr_volume::shares_blocks(&paths.data, home) {
            // A failed attempt may have copied a part of it.
            let copied = swarmr_volume::allocated(&paths.root).bytes;
            cost.copied_bytes += size.unwrap_or(0).saturating_sub(copied);
        }
        sizes.push(size);
        // A cache must not cost a release its snapshot.
        let threshold = Disk::of(home).map_or(0, |disk| disk.bytes.threshold);
        space::make_room(home, cost.copied_bytes.saturating_add(threshold));
        if let Some(disk) = Disk::of(home) {
            let spare = disk.bytes.free.saturating_sub(disk.bytes.threshold);
            spare_bytes = spare_bytes.min(if disk.inodes.is_low() { 0 } else { spare });
        }
    }
    // Snapshots that share their blocks may free nothing.
    let is_copied = cost.copied_bytes > 0 && spare_bytes > 0;
    cost.room = spare_bytes.saturating_add(if is_copied { older_bytes } else { 0 });
    Ok(Measurement {
        cost,
        sizes,
        spare_bytes,
    })
}

/// A tree in the volume's directory `home` moves to the trash by renaming.
fn check_same_disk(home: &Path) -> Result<(), SnapshotError> {
    let device = |path: &Path| fs::metadata(path).map(|it| it.dev()).ok();
    if home.parent().and_then(device) == device(home) {
        return Ok(());
    }
    let problem = "it is on another file system than the engine's other volumes";
    Err(file_error(home)(io::Error::other(problem)))
}

impl Work {
    fn flush(&mut self, _proceed: Proceed<'_>) -> Result<(), SnapshotError> {
        self.paths.iter().try_for_each(|paths| {
            swarmr_volume::flush_tree(&paths.root).map_err(|error| paths.copy_error(error))
        })
    }
}
