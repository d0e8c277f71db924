//! Records of where this node's images came from, for the facts that the engine does not keep.
//!
//! An engine offers no way to set the registry digest of an image that it loads, and the containerd
//! image store does not report which images it pulled. The file is outside `agent/` because images
//! stay in the engine when the node leaves its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_protocol::image::Provenance;
use swarmr_runtime::images::{ImageEngine, ImageView};
use swarmr_spec::{Digest, Timestamp, image};
use swarmr_state::encoding::codec;
use tokio::sync::Mutex as AsyncMutex;
use tokio::task::spawn_blocking;

const FILE: &str = "image-records";
/// The records of removed images are dropped once there are more than this many records.
const PRUNE_ABOVE: usize = 256;
/// Maximum number of aliases, and of repositories, recorded per image. The limit is needed because
/// other nodes supply these names.
const NAMES_MAX: usize = 32;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct RecordFile {
    /// The time at which an upgraded node began to keep records. Images tagged earlier are of
    /// unknown origin.
    untracked_until: Option<Timestamp>,
    /// The records, keyed by the image's ID in this node's engine.
    images: BTreeMap<Digest, Provenance>,
    /// The images that the cluster has brought to this node. Only these and its own builds are
    /// ever collected.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    brought: BTreeMap<Digest, TrackedImage>,
    /// Whether swarmr has built an image on this node. Otherwise the build cache is the user's alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_built: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TrackedImage {
    /// The references for which tasks have used it.
    pub(super) references: Vec<String>,
    pub(super) used_at: Timestamp,
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) struct Records {
    path: PathBuf,
    content: Mutex<RecordFile>,
    writing: AsyncMutex<()>,
}

impl Records {
    /// Reads the records file, or creates it. `untracked_until` is used only if the file is
    /// created.
    pub(super) fn open(state_dir: &Path, untracked_until: Option<Timestamp>) -> Self {
        let path = state_dir.join(FILE);
        let read = fs::read(&path);
        let read = read.and_then(|bytes| codec::decode(&bytes).map_err(io::Error::other));
        let content = read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "cannot read the image records");
            }
            let empty = RecordFile {
                untracked_until,
                ..RecordFile::default()
            };
            write(&path, &empty);
            empty
        });
        Self {
            path,
            content: Mutex::new(content),
            writing: AsyncMutex::new(()),
        }
    }

    /// Returns an image's provenance, combining its record with what the engine reports.
    pub(super) fn provenance(&self, view: &ImageView) -> Provenance {
        let content = self.content.lock();
        let is_old = |until| view.tagged_at.is_some_and(|tagged| tagged < until);
        let recorded = content.images.get(&view.id).cloned();
        let mut provenance = recorded.unwrap_or_else(|| Provenance {
            unverified_manifest: view.is_manifest.then_some(view.id),
            is_untracked: content.untracked_until.is_some_and(is_old),
            ..Provenance::default()
        });
        if view.is_built_by_swarmr() {
            // No registry has to be queried to find out where this image came from.
            provenance.unverified_manifest = None;
        }
        for reference in &view.registry_references {
            provenance.repositories.push(image::repository(reference));
            provenance.aliases.extend(image::digest(reference));
        }
        normalize(&mut provenance);
        provenance
    }

    pub(super) fn contains(&self, id: Digest) -> bool {
        self.content.lock().images.contains_key(&id)
    }

    /// Returns the IDs of the images that have `alias` as another digest. The engine may no longer
    /// have them.
    pub(super) fn known_as(&self, alias: Digest) -> Vec<Digest> {
        let content = self.content.lock();
        let images = content.images.iter();
        let images = images.filter(|(_, provenance)| provenance.aliases.contains(&alias));
        images.map(|(id, _)| *id).collect()
    }

    /// Changes the record of an image, and waits until the record is written to disk.
    pub(super) async fn update(&self, view: &ImageView, change: impl FnOnce(&mut Provenance)) {
        let _writing = self.writing.lock().await;
        let mut provenance = self.provenance(view);
        change(&mut provenance);
        normalize(&mut provenance);
        let previous = self
            .content
            .lock()
            .images
            .insert(view.id, provenance.clone());
        if previous != Some(provenance) {
            self.save().await;
        }
    }

    pub(super) fn brought(&self) -> BTreeMap<Digest, TrackedImage> {
        self.content.lock().brought.clone()
    }

    pub(super) fn has_built(&self) -> bool {
        self.content.lock().has_built
    }

    /// Returns whether swarmr has built this image on this node, and if so records that it builds here.
    pub(super) async fn record_if_built_here(&self, view: &ImageView) -> bool {
        let is_built_here =
            view.is_built_by_swarmr() && self.provenance(view).copied_from.is_none();
        if is_built_here {
            self.record_build().await;
        }
        is_built_here
    }

    /// Records that swarmr builds on this node.
    pub(super) async fn record_build(&self) {
        if !self.has_built() {
            let _writing = self.writing.lock().await;
            self.content.lock().has_built = true;
            self.save().await;
        }
    }

    /// Records that a task uses an image, if the cluster has brought it here. `is_new` means that it
    /// has just done so.
    pub(super) async fn record_use(
        &self,
        view: &ImageView,
        reference: &str,
        is_new: bool,
        now: Timestamp,
    ) {
        let _writing = self.writing.lock().await;
        let is_changed = {
            let brought = &mut self.content.lock().brought;
            if !is_new && !brought.contains_key(&view.id) {
                return;
            }
            let record = brought.entry(view.id).or_default();
            let is_changed = !record.references.iter().any(|it| it == reference);
            if is_changed {
                record.references.push(reference.to_owned());
                dedup_and_truncate(&mut record.references);
            }
            record.used_at = now;
            record.bytes = view.bytes;
            is_changed
        };
        // The time of use is saved with the next change, because it only orders the collection.
        if is_changed {
            self.save().await;
        }
    }

    /// Makes an image the user's own, which is never collected.
    pub(super) async fn untrack_unless_used_since(&self, id: Digest, since: Timestamp) {
        let _writing = self.writing.lock().await;
        let used_at = self
            .content
            .lock()
            .brought
            .get(&id)
            .map(|record| record.used_at);
        if used_at.is_some_and(|used_at| used_at < since) {
            self.content.lock().brought.remove(&id);
            self.save().await;
        }
    }

    /// Drops the records of an image that is no longer in the engine.
    pub(super) async fn forget(&self, id: Digest) {
        let _writing = self.writing.lock().await;
        self.content.lock().brought.remove(&id);
        self.content.lock().images.remove(&id);
        self.save().await;
    }

    /// Drops the records of removed images, so that the file's size is bounded by the number of
    /// images in the engine.
    pub(super) async fn prune(&self, engine: &dyn ImageEngine) {
        // Read the keys before listing the engine's images, so that a record added in between is
        // kept.
        let mut removed: BTreeSet<Digest> = self.content.lock().images.keys().copied().collect();
        removed.extend(self.content.lock().brought.keys());
        if removed.len() <= PRUNE_ABOVE {
            return;
        }
        let Ok(images) = engine.images().await else {
            return;
        };
        for id in images.iter().filter_map(|it| it.id.parse::<Digest>().ok()) {
            removed.remove(&id);
        }
        if !removed.is_empty() {
            let _writing = self.writing.lock().await;
            self.content
                .lock()
                .images
                .retain(|id, _| !removed.contains(id));
            self.content
                .lock()
                .brought
                .retain(|id, _| !removed.contains(id));
            self.save().await;
        }
    }

    async fn save(&self) {
        let path = self.path.clone();
        let content = self.content.lock().clone();
        // `write` logs its own failures.
        let _ = spawn_blocking(move || write(&path, &content)).await;
    }
}

fn normalize(provenance: &mut Provenance) {
    dedup_and_truncate(&mut provenance.aliases);
    dedup_and_truncate(&mut provenance.repositories);
}

/// Removes duplicates, and keeps the latest `NAMES_MAX` entries.
fn dedup_and_truncate<T: Ord + Clone>(list: &mut Vec<T>) {
    let mut seen = BTreeSet::new();
    list.retain(|entry| seen.insert(entry.clone()));
    list.drain(..list.len().saturating_sub(NAMES_MAX));
}

fn write(path: &Path, content: &RecordFile) {
    let bytes = codec::encode(content).map_err(io::Error::other);
    if let Err(error) = bytes.and_then(|bytes| write_atomically(path, PRIVATE, &bytes)) {
        tracing::error!(path = %path.display(), %error, "cannot write the image records");
    }
}

#[cfg(test)]
mod tests {
    use swarmr_protocol::image::{ImageOrigin, ImagePlatform};
    use swarmr_spec::NodeId;

    use super::*;

    #[test]
    fn only_images_tagged_before_an_upgrade_are_untracked() {
        let origin = |records: &Records, tagged_at: Option<i64>| {
            let view = ImageView {
                id: Digest::from_bytes([1; 32]),
                layers: Vec::new(),
                platform: ImagePlatform::default(),
                is_manifest: false,
                tags: vec!["app:1".to_owned()],
                registry_references: Vec::new(),
                bytes: 0,
                created_at: Timestamp(0),
                tagged_at: tagged_at.map(Timestamp),
            };
            records.provenance(&view).origin("app")
        };
        let upgraded = tempfile::tempdir().unwrap();
        let new = tempfile::tempdir().unwrap();
        Records::open(upgraded.path(), Some(Timestamp(10)));
        Records::open(new.path(), None);
        // Reopening after a restart must not change the recorded time of the upgrade.
        let upgraded = Records::open(upgraded.path(), Some(Timestamp(99)));
        let new = Records::open(new.path(), Some(Timestamp(99)));
        assert_eq!(origin(&upgraded, Some(5)), ImageOrigin::Untracked);
        assert_eq!(origin(&upgraded, Some(15)), ImageOrigin::Local);
        assert_eq!(origin(&upgraded, None), ImageOrigin::Local);
        assert_eq!(origin(&new, Some(5)), ImageOrigin::Local);
    }

    #[test]
    fn image_records_are_read_by_every_release() {
        let digest = Digest::from_bytes([0xab; 32]);
        let provenance = Provenance {
            aliases: vec![digest],
            repositories: vec!["app".to_owned()],
            copied_from: Some(NodeId::from_bits(1)),
            unverified_manifest: Some(digest),
            is_untracked: true,
        };
        let file = RecordFile {
            untracked_until: Some(Timestamp(7)),
            images: BTreeMap::from([(digest, provenance)]),
            ..RecordFile::default()
        };
        let mut group = golden::Group::open("image-records", golden::Form::Named);
        group.check_sample("file", codec::encode(&file).unwrap(), |bytes| {
            let file: RecordFile = codec::decode(bytes)?;
            anyhow::Ok(codec::encode(&file)?)
        });
        group.finish();
    }
}
