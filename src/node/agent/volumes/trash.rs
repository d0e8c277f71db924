//! The directory in which a node keeps the data of deleted volumes. All calls block.
//!
//! Each entry is a directory with the data in `_data` and its description in `manifest.json`. Data
//! arrives and leaves by renaming, so it is always either in its volume or in a complete entry.
//! What a restore replaces on another disk stays there, and `_data` is a symbolic link to it.
//!
//! An entry can also be a volume's part of a stack snapshot, or only that. It stays until both have ended.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, RenameFlags};
use serde::{Deserialize, Serialize};
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_state::objects::stack_snapshot::SnapshotPart;
use swarmr_state::objects::volume::{DeletedVolume, DeletedVolumes};

pub(super) const DIRECTORY: &str = "swarmr-deleted-volumes";
const MANIFEST: &str = "manifest.json";
const DATA: &str = "_data";
/// Holds the space that exchanging an entry back needs for its manifests, in case the disk fills meanwhile.
const RESERVE: &str = "reserve";
const RESERVE_BYTES: usize = 16 << 10;
/// The most entries that a node reports. Older ones appear when newer ones are gone.
const REPORTED_MAX: usize = 1_000;
/// The most evictions that a node reports. It only has to cover the time between two reports.
const EVICTED_MAX: usize = 100;
/// The most entries of one slot's anonymous volume. A task that keeps crashing leaves one each time.
const ANONYMOUS_MAX: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) volume: DeletedVolume,
    /// The labels and driver options with which the volume is created again.
    pub(super) labels: BTreeMap<String, String>,
    pub(super) options: BTreeMap<String, String>,
    /// Whether it is the data of an anonymous volume, which has ended with its container.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_anonymous: bool,
    /// The ID of the stack snapshot of which it is a part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) snapshot: Option<String>,
    /// Whether it is not a deleted volume as well.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_snapshot_only: bool,
    /// Whether it is the empty part of a volume that a restore has created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) was_missing: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) successor: Option<Box<Successor>>,
}

/// The manifest that counts once an exchange has brought in the directory with this inode. It is written
/// beforehand, so that a daemon that is killed in between takes neither content for the other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Successor {
    inode: u64,
    manifest: Manifest,
}

#[derive(Debug, Clone)]
pub(super) struct Entry {
    directory: PathBuf,
    pub(super) manifest: Manifest,
    /// Counts the copies of this value.
    copies: Arc<()>,
}

impl Entry {
    fn new(directory: PathBuf, manifest: Manifest) -> Self {
        Self {
            directory,
            manifest,
            copies: Arc::default(),
        }
    }

    /// Returns whether a reader holds a copy of this entry of the trash.
    pub(super) fn is_being_read(&self) -> bool {
        Arc::strong_count(&self.copies) > 1
    }

    pub(super) fn data(&self) -> PathBuf {
        self.directory.join(DATA)
    }

    fn write_manifest(&self) -> io::Result<()> {
        let bytes = serde_json::to_vec(&self.manifest)?;
        write_atomically(&self.directory.join(MANIFEST), PRIVATE, &bytes)
    }
}

#[derive(Debug)]
pub(super) struct Trash {
    /// The engine's directory of volumes.
    volumes: PathBuf,
    /// Oldest first.
    entries: Vec<Entry>,
    evicted: Vec<DeletedVolume>,
    /// Directories that are no longer entries, and whose files have yet to be deleted.
    garbage: Vec<PathBuf>,
}

impl Trash {
    pub(super) fn open(volumes: PathBuf) -> io::Result<Self> {
        let mut trash = Self {
            volumes,
            entries: Vec::new(),
            evicted: Vec::new(),
            garbage: Vec::new(),
        };
        for location in trash.locations() {
            let directories = match fs::read_dir(location) {
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotFound | ErrorKind::PermissionDenied
                    ) =>
                {
                    continue;
                }
                listed => listed?,
            };
            for directory in directories {
                trash.load(directory?.path());
            }
        }
        trash
            .entries
            .sort_by_key(|it| it.manifest.volume.deleted_at);
        Ok(trash)
    }

    /// Returns the possible places of the trash. The first is preferred, because the engine takes every
    /// directory in the second for a volume. That is used if it is a file system of its own.
    fn locations(&self) -> [PathBuf; 2] {
        [
            self.volumes.with_file_name(DIRECTORY),
            self.volumes.join(DIRECTORY),
        ]
    }

    fn load(&mut self, directory: PathBuf) {
        let is_absent = |name| matches!(directory.join(name).try_exists(), Ok(false));
        if is_absent(MANIFEST) || is_absent(DATA) {
            // The daemon was killed while it added or removed this entry.
            self.garbage.push(directory);
            return;
        }
        let manifest = fs::read(directory.join(MANIFEST))
            .and_then(|bytes| Ok(serde_json::from_slice::<Manifest>(&bytes)?));
        match manifest {
            Ok(mut manifest) => {
                let inode = fs::metadata(directory.join(DATA)).map(|it| it.ino()).ok();
                let successor = manifest.successor.take();
                let successor = successor.filter(|it| Some(it.inode) == inode);
                let manifest = successor.map_or(manifest, |it| it.manifest);
                self.entries.push(Entry::new(directory, manifest));
            }
            Err(error) => tracing::warn!(
                directory = %directory.display(),
                %error,
                "cannot read the manifest of a deleted volume; its data is left alone"
            ),
        }
    }

    /// Adds an entry. `place_data` must rename a directory to the path that it is given, or create
    /// one there.
    pub(super) fn add(
        &mut self,
        manifest: Manifest,
        place_data: impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<Entry> {
        let [preferred, fallback] = self.locations();
        let entry = match create_entry(&preferred, manifest.clone(), &place_data) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                create_entry(&fallback, manifest, &place_data)?
            }
            created => created?,
        };
        self.entries.push(entry.clone());
        Ok(entry)
    }

    /// Like [`Self::add`], for data that will be exchanged with `root`. That may be on another disk,
    /// through a symbolic link or a mount, and the volume must then stay there.
    pub(super) fn add_replacement(
        &mut self,
        manifest: Manifest,
        root: &Path,
        place_data: impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<Entry> {
        if !root.is_symlink() {
            match self.add(manifest.clone(), &place_data) {
                Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
                added => return added,
            }
        }
        let beside = root
            .canonicalize()?
            .with_file_name(external_name(&manifest.volume.id));
        self.add(manifest, |data| {
            symlink(&beside, data)?;
            place_data(&beside)
        })
    }

    /// Exchanges an entry's data with the directory `root`, whose previous content `manifest` describes.
    /// The entry is removed if there is no manifest, or if that content is empty and not part of a snapshot.
    pub(super) fn exchange(
        &mut self,
        entry: &Entry,
        root: &Path,
        manifest: Option<Manifest>,
    ) -> io::Result<()> {
        let is_empty = fs::read_dir(root)?.next().is_none();
        let resolved = root.canonicalize()?;
        let (data, root) = match external_data(&entry.directory) {
            Some(data) if data.parent() == resolved.parent() => (data, resolved.as_path()),
            _ => (entry.data(), root),
        };
        let manifest = manifest.filter(|it| !is_empty || it.snapshot.is_some());
        let reserve = entry.directory.join(RESERVE);
        // Only an entry that has been exchanged has one.
        let _ = fs::remove_file(&reserve);
        if let Some(manifest) = manifest.clone().filter(|it| it.snapshot.is_some()) {
            let inode = fs::metadata(root)?.ino();
            let mut announced = entry.clone();
            announced.manifest.successor = Some(Box::new(Successor { inode, manifest }));
            announced.write_manifest()?;
        }
        rustix::fs::renameat_with(CWD, data, CWD, root, RenameFlags::EXCHANGE)?;
        sync_parent(root)?;
        let Some(manifest) = manifest else {
            return self.remove(entry);
        };
        self.entries.retain(|it| it.directory != entry.directory);
        let entry = Entry::new(entry.directory.clone(), manifest);
        self.entries.push(entry.clone());
        entry.write_manifest()?;
        if entry.manifest.snapshot.is_some() {
            // On a full disk it takes what is left, which was enough for this exchange.
            let _ = fs::write(reserve, vec![0; RESERVE_BYTES]);
        }
        Ok(())
    }

    /// Removes an entry. Its files stay until they are deleted as [`Self::take_garbage`] describes.
    pub(super) fn remove(&mut self, entry: &Entry) -> io::Result<()> {
        match fs::remove_file(entry.directory.join(MANIFEST)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed?,
        }
        // A power loss must not bring back an entry whose data is partly deleted.
        if let Ok(directory) = File::open(&entry.directory) {
            directory.sync_all()?;
        }
        self.entries.retain(|it| it.directory != entry.directory);
        self.garbage.push(entry.directory.clone());
        Ok(())
    }

    pub(super) fn mark_missing(&mut self, snapshot: &str, volume: &str) {
        if let Some(part) = self.part(snapshot, volume).cloned() {
            self.edit(&part, |manifest| manifest.was_missing = true);
        }
    }

    /// Ends an entry's time as a deleted volume.
    pub(super) fn expire(&mut self, entry: &Entry) -> io::Result<()> {
        if entry.manifest.snapshot.is_none() {
            return self.remove(entry);
        }
        self.edit(entry, |manifest| manifest.is_snapshot_only = true);
        Ok(())
    }

    /// Ends an entry's time as a part of a snapshot.
    pub(super) fn release_part(&mut self, entry: &Entry) -> io::Result<()> {
        if entry.manifest.is_snapshot_only {
            return self.remove(entry);
        }
        self.edit(entry, |manifest| manifest.snapshot = None);
        Ok(())
    }

    fn edit(&mut self, entry: &Entry, edit: impl FnOnce(&mut Manifest)) {
        let mut entries = self.entries.iter_mut();
        if let Some(stored) = entries.find(|it| it.directory == entry.directory) {
            edit(&mut stored.manifest);
            // A full disk must not stop the sweep. The next process decides the same again.
            if let Err(error) = stored.write_manifest() {
                tracing::warn!(%error, "cannot update the manifest of a deleted volume");
            }
        }
    }

    /// Removes an anonymous volume of this name if there are too many. The newest stays, and so do the
    /// largest and then the oldest, because the tasks after a crash have started empty.
    pub(super) fn limit_anonymous(&mut self, name: &str) -> io::Result<()> {
        let is_match = |it: &&Entry| it.manifest.is_anonymous && it.manifest.volume.name == name;
        let earlier = Vec::from_iter(self.entries.iter().filter(is_match).rev().skip(1));
        if earlier.len() < ANONYMOUS_MAX {
            return Ok(());
        }
        let size = |it: &&Entry| it.manifest.volume.size.unwrap_or(u64::MAX);
        let smallest = earlier.into_iter().min_by_key(size).cloned();
        smallest.map_or(Ok(()), |entry| self.remove(&entry))
    }

    /// Records that a volume's data was deleted before its retention had passed.
    pub(super) fn record_eviction(&mut self, volume: DeletedVolume) {
        tracing::warn!(
            volume = volume.name,
            "purged a deleted volume early, because the disk is low"
        );
        if self.evicted.len() == EVICTED_MAX {
            self.evicted.remove(0);
        }
        self.evicted.push(volume);
    }

    /// Returns the directories that the caller must delete. That can take long, so it should first
    /// release its lock on the trash.
    pub(super) fn take_garbage(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.garbage)
            .into_iter()
            .flat_map(|directory| [external_data(&directory), Some(directory)])
            .flatten()
            .collect()
    }

    pub(super) fn find(&self, id: &str) -> Option<&Entry> {
        self.deleted().find(|it| it.manifest.volume.id == id)
    }

    pub(super) fn part(&self, snapshot: &str, volume: &str) -> Option<&Entry> {
        self.entries.iter().find(|it| {
            it.manifest.snapshot.as_deref() == Some(snapshot) && it.manifest.volume.name == volume
        })
    }

    /// Oldest first.
    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the entries that are deleted volumes, oldest first.
    pub(super) fn deleted(&self) -> impl Iterator<Item = &Entry> {
        self.entries
            .iter()
            .filter(|it| !it.manifest.is_snapshot_only)
    }

    pub(super) fn report(&self) -> DeletedVolumes {
        let deleted = Vec::from_iter(self.deleted());
        let newest = &deleted[deleted.len().saturating_sub(REPORTED_MAX)..];
        let parts = self.entries.iter().rev().filter_map(|it| {
            Some(SnapshotPart {
                snapshot: it.manifest.snapshot.clone()?,
                volume: it.manifest.volume.name.clone(),
                size: it.manifest.volume.size,
            })
        });
        DeletedVolumes {
            retained: newest.iter().map(|it| it.manifest.volume.clone()).collect(),
            evicted: self.evicted.clone(),
            snapshot_parts: parts.take(REPORTED_MAX).collect(),
        }
    }
}

fn external_name(id: &str) -> String {
    format!(".swarmr-deleted-{id}")
}

/// Returns the directory outside the trash that an entry owns. The target of a user's own link is not one.
fn external_data(directory: &Path) -> Option<PathBuf> {
    let name = external_name(directory.file_name()?.to_str()?);
    let target = fs::read_link(directory.join(DATA)).ok()?;
    target.ends_with(name).then_some(target)
}

fn create_entry(
    location: &Path,
    manifest: Manifest,
    place_data: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<Entry> {
    let entry = Entry::new(location.join(&manifest.volume.id), manifest);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&entry.directory)?;
    let created = entry
        .write_manifest()
        .and_then(|()| sync_parent(&entry.directory))
        .and_then(|()| sync_parent(location))
        .and_then(|()| place_data(&entry.data()));
    if let Err(error) = created {
        // It has no data yet. If this fails too, the next start deletes it.
        let _ = fs::remove_dir_all(&entry.directory);
        return Err(error);
    }
    // The rename must be durable before the engine removes the volume's directory.
    if let Err(error) = sync_parent(&entry.data()) {
        tracing::warn!(%error, "cannot flush the data of a deleted volume");
    }
    Ok(entry)
}

pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent()
        .map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A manifest as format level 4 writes it.
    const STORED: &str = r#"{"volume": {"id": "kept", "name": "rows", "namespace": {"name": "default", "created_at": null},
        "deleted_at": "2026-01-02T03:04:05Z", "reason": "removed", "size": 5}, "labels": {}, "options": {}}"#;

    #[test]
    fn a_crash_loop_does_not_displace_the_first_anonymous_volume() {
        let root = tempfile::tempdir().unwrap();
        let mut trash = Trash::open(root.path().join("volumes")).unwrap();
        for number in 0..9 {
            let mut manifest: Manifest = serde_json::from_str(STORED).unwrap();
            manifest.volume.id = number.to_string();
            manifest.volume.size = Some(if number == 6 { 100 } else { 5 });
            manifest.is_anonymous = number > 0;
            trash.add(manifest, |data| fs::create_dir(data)).unwrap();
            trash.limit_anonymous("rows").unwrap();
        }
        let kept = trash.report().retained.into_iter().map(|it| it.id);
        assert_eq!(Vec::from_iter(kept), ["0", "1", "2", "3", "6", "8"]);
    }

    #[test]
    fn a_part_is_the_replaced_content_wherever_an_exchange_was_interrupted() {
        let root = tempfile::tempdir().unwrap();
        let volumes = root.path().join("volumes");
        let data = volumes.join("rows/_data");
        fs::create_dir_all(&data).unwrap();
        let interim: Manifest = serde_json::from_str(STORED).unwrap();
        let manifest = Manifest {
            snapshot: Some("undo".to_owned()),
            ..interim.clone()
        };
        let mut trash = Trash::open(volumes.clone()).unwrap();
        let mut entry = trash.add(interim, |data| fs::create_dir(data)).unwrap();
        let inode = fs::metadata(&data).unwrap().ino();
        entry.manifest.successor = Some(Box::new(Successor { inode, manifest }));
        entry.write_manifest().unwrap();
        let has_part = || {
            Trash::open(volumes.clone())
                .unwrap()
                .part("undo", "rows")
                .is_some()
        };
        assert!(!has_part());
        rustix::fs::renameat_with(CWD, entry.data(), CWD, &data, RenameFlags::EXCHANGE).unwrap();
        assert!(has_part());
    }

    #[test]
    fn an_entry_stays_until_it_is_neither_a_deleted_volume_nor_a_part() {
        let root = tempfile::tempdir().unwrap();
        let mut trash = Trash::open(root.path().join("volumes")).unwrap();
        let mut manifest: Manifest = serde_json::from_str(STORED).unwrap();
        manifest.snapshot = Some("undo".to_owned());
        let entry = trash.add(manifest, |data| fs::create_dir(data)).unwrap();
        trash.expire(&entry).unwrap();
        assert!(trash.find("kept").is_none());
        let part = trash.part("undo", "rows").cloned().unwrap();
        trash.release_part(&part).unwrap();
        assert!(trash.entries().is_empty());
    }

    #[test]
    fn only_unfinished_entries_are_garbage() {
        let root = tempfile::tempdir().unwrap();
        let location = root.path().join(DIRECTORY);
        for (name, manifest, has_data) in [
            ("kept", Some(STORED), true),
            ("unreadable", Some("{"), true),
            ("not-yet-filled", Some(STORED), false),
            ("partly-purged", None, true),
        ] {
            let entry = location.join(name);
            fs::create_dir_all(if has_data {
                entry.join(DATA)
            } else {
                entry.clone()
            })
            .unwrap();
            if let Some(manifest) = manifest {
                fs::write(entry.join(MANIFEST), manifest).unwrap();
            }
        }
        let mut trash = Trash::open(root.path().join("volumes")).unwrap();
        assert_eq!(trash.report().retained.len(), 1);
        assert_eq!(
            trash.find("kept").unwrap().data(),
            location.join("kept/_data")
        );
        let mut garbage = trash.take_garbage();
        garbage.sort();
        assert_eq!(
            garbage,
            ["not-yet-filled", "partly-purged"].map(|name| location.join(name))
        );
    }
}
