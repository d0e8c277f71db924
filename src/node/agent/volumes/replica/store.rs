//! The directory in which a node keeps its replicas. All calls block.
//!
//! | Path                                  | Content                                        |
//! |---------------------------------------|------------------------------------------------|
//! | `generations/SEQUENCE/manifest.json`  | the description of one snapshot                |
//! | `generations/SEQUENCE/volumes/NAME`   | one volume's tree, which is never changed      |
//! | `generations/SEQUENCE/checksums/NAME` | the checksums of its files                     |
//! | `spare/NAME`                          | the tree that the next round changes           |
//! | `incoming`                            | a generation that is being assembled           |
//! | `garbage/ID`                          | trees whose files have yet to be deleted       |
//!
//! Trees and generations change places only by renaming, so a kill leaves each of them complete. The
//! directory is the only record.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_protocol::replica::ReplicatedVolume;
use swarmr_spec::Timestamp;
use swarmr_state::objects::protection::AssignedReplication;
use swarmr_volume::TreeSize;

use crate::volumes::trash::sync_parent;

pub(in crate::volumes) const DIRECTORY: &str = "swarmr-replicas";
const GENERATIONS: &str = "generations";
const SPARE: &str = "spare";
const INCOMING: &str = "incoming";
const GARBAGE: &str = "garbage";
const MANIFEST: &str = "manifest.json";
const VOLUMES: &str = "volumes";
const CHECKSUMS: &str = "checksums";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) snapshot_at: Timestamp,
    /// The epochs of the assignment under which the snapshot was received.
    pub(super) epoch: u64,
    pub(super) oldest_valid_epoch: u64,
    pub(super) volumes: BTreeMap<String, ReplicatedVolume>,
    /// The size of each volume's tree, which a promotion checks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sizes: BTreeMap<String, TreeSize>,
    /// The log index of the failover for which this generation was chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) promoted_for: Option<u64>,
}

/// One verified snapshot of a group.
#[derive(Debug, Clone)]
pub(super) struct Generation {
    directory: PathBuf,
    pub(super) manifest: Manifest,
    /// The trees that are still here, by volume. The others were promoted or retired.
    pub(super) trees: BTreeMap<String, PathBuf>,
}

impl Generation {
    fn load(directory: PathBuf) -> io::Result<Self> {
        let manifest: Manifest = serde_json::from_slice(&fs::read(directory.join(MANIFEST))?)?;
        let mut trees = BTreeMap::new();
        for name in manifest.volumes.keys() {
            let tree = directory.join(VOLUMES).join(name);
            if tree.try_exists()? {
                trees.insert(name.clone(), tree);
            }
        }
        Ok(Self {
            directory,
            manifest,
            trees,
        })
    }

    pub(super) fn covers<'a>(&self, volumes: impl IntoIterator<Item = &'a String>) -> bool {
        volumes
            .into_iter()
            .all(|name| self.trees.contains_key(name))
    }

    pub(super) fn identity(&self, volume: &str) -> Option<u64> {
        self.manifest.volumes.get(volume)?.identity
    }

    /// Returns whether this belongs to the data that `replication` copies.
    pub(super) fn is_valid_for(&self, replication: &AssignedReplication) -> bool {
        (replication.oldest_valid_epoch..=replication.epoch).contains(&self.manifest.epoch)
    }

    /// Returns whether this is a later state of the same data as `earlier`. Otherwise the volume was
    /// replaced in between, or the cluster's state was restored, and `earlier` may be the last copy.
    fn continues(&self, earlier: &Self, volume: &str) -> bool {
        let epochs = self.manifest.oldest_valid_epoch..=self.manifest.epoch;
        self.identity(volume) == earlier.identity(volume)
            && epochs.contains(&earlier.manifest.epoch)
            && earlier.manifest.promoted_for.is_none()
    }
}

/// A generation whose tree of one volume is no longer needed as a replica.
#[derive(Debug)]
pub(super) struct Obsolete<'a> {
    pub(super) generation: &'a Generation,
    /// Whether the newest generation is a later state of the same data.
    pub(super) is_continued: bool,
}

/// Returns the generations of a volume other than the newest and the one that the state has
/// recorded. `generations` are in the order of [`Store::generations`].
pub(super) fn obsolete<'a>(
    generations: &'a [Generation],
    volume: &str,
    recorded: Option<Timestamp>,
) -> Vec<Obsolete<'a>> {
    let mut holding = generations
        .iter()
        .filter(|it| it.trees.contains_key(volume));
    let Some(newest) = holding.next() else {
        return Vec::new();
    };
    let newest_at = newest.manifest.snapshot_at;
    // A retried round can receive the same snapshot again.
    let recorded = recorded.filter(|at| *at != newest_at);
    holding
        .filter(|it| Some(it.manifest.snapshot_at) != recorded)
        .map(|generation| Obsolete {
            generation,
            is_continued: newest.continues(generation, volume),
        })
        .collect()
}

/// Returns the newest of `candidates` that has every write before `snapshot_at`.
pub(super) fn promotable<'a>(
    candidates: impl IntoIterator<Item = &'a Generation>,
    snapshot_at: Timestamp,
) -> Option<&'a Generation> {
    candidates
        .into_iter()
        .find(|it| it.manifest.snapshot_at >= snapshot_at)
}

/// The tree of one volume that a round may change.
#[derive(Debug)]
pub(super) struct SpareTree {
    pub(super) volume: String,
    pub(super) path: PathBuf,
    inode: u64,
    /// The volume's tree in the newest generation.
    pub(super) base: Option<PathBuf>,
    /// The checksums of its files, once a round has verified it.
    pub(super) checksums: Option<Vec<u8>>,
}

#[derive(Debug)]
pub(super) struct Store {
    root: PathBuf,
    /// The volumes in each manifest that was read, by sequence. They never change.
    groups: Mutex<BTreeMap<u64, Vec<String>>>,
}

impl Store {
    /// Locates the store for the engine's directory of volumes. It creates nothing.
    ///
    /// As for the trash, the place beside that directory is preferred, because the engine takes every
    /// directory inside it for a volume.
    pub(super) fn locate(volumes: &Path) -> Self {
        let beside = volumes.with_file_name(DIRECTORY);
        let inside = volumes.join(DIRECTORY);
        let is_inside = inside.exists() || (!beside.exists() && is_own_file_system(volumes));
        Self {
            root: if is_inside { inside } else { beside },
            groups: Mutex::default(),
        }
    }

    /// Returns all generations, newest first. They are ordered by arrival, because the times of their
    /// snapshots come from the clocks of different nodes.
    pub(super) fn generations(&self) -> io::Result<Vec<Generation>> {
        self.load_generations(|_| true)
    }

    /// Like [`Self::generations`], for those of any of `volumes`. It skips the other groups' manifests, so
    /// that a round does not read one for each replica on the node.
    pub(super) fn generations_of(&self, volumes: &[String]) -> io::Result<Vec<Generation>> {
        self.load_generations(|group| group.iter().any(|name| volumes.contains(name)))
    }

    fn load_generations(
        &self,
        is_wanted: impl Fn(&[String]) -> bool,
    ) -> io::Result<Vec<Generation>> {
        let sequences = self.sequences()?;
        let mut groups = self.groups.lock();
        groups.retain(|sequence, _| sequences.binary_search(sequence).is_ok());
        let mut generations = Vec::new();
        for sequence in sequences.into_iter().rev() {
            if groups.get(&sequence).is_some_and(|group| !is_wanted(group)) {
                continue;
            }
            let directory = self.generation_path(sequence);
            match Generation::load(directory.clone()) {
                Ok(generation) => {
                    let group: Vec<String> = generation.manifest.volumes.keys().cloned().collect();
                    if is_wanted(&group) {
                        generations.push(generation);
                    }
                    groups.insert(sequence, group);
                }
                Err(error) => tracing::warn!(
                    directory = %directory.display(),
                    %error,
                    "cannot read the manifest of a replica; its data is left alone"
                ),
            }
        }
        Ok(generations)
    }

    fn sequences(&self) -> io::Result<Vec<u64>> {
        let names = names_in(&self.root.join(GENERATIONS))?;
        let mut sequences: Vec<u64> = names.iter().filter_map(|it| it.parse().ok()).collect();
        sequences.sort_unstable();
        Ok(sequences)
    }

    fn generation_path(&self, sequence: u64) -> PathBuf {
        self.root.join(GENERATIONS).join(sequence.to_string())
    }

    fn spare_path(&self, volume: &str) -> PathBuf {
        self.root.join(SPARE).join(volume)
    }

    /// Returns a volume's spare tree. It is an obsolete tree if there is one, and otherwise empty.
    pub(super) fn open_spare(
        &self,
        volume: &str,
        recorded: Option<Timestamp>,
    ) -> io::Result<SpareTree> {
        if Path::new(volume).file_name() != Some(volume.as_ref()) {
            let message = format!("{volume:?} is not a valid volume name");
            return Err(io::Error::new(ErrorKind::InvalidInput, message));
        }
        for name in [GENERATIONS, SPARE, GARBAGE] {
            create_private(&self.root.join(name))?;
        }
        sync_parent(&self.root)?;
        let generations = self.generations_of(&[volume.to_owned()])?;
        self.recycle(&generations, volume, recorded)?;
        let path = self.spare_path(volume);
        create_private(&path)?;
        Ok(SpareTree {
            volume: volume.to_owned(),
            inode: fs::metadata(&path)?.ino(),
            path,
            base: generations
                .iter()
                .find_map(|it| it.trees.get(volume).cloned()),
            checksums: None,
        })
    }

    /// Retires the obsolete trees of a volume that its newest generation continues. One becomes the
    /// spare, and the others garbage.
    pub(super) fn recycle(
        &self,
        generations: &[Generation],
        volume: &str,
        recorded: Option<Timestamp>,
    ) -> io::Result<()> {
        let spare = self.spare_path(volume);
        let obsolete = obsolete(generations, volume, recorded);
        let continued = obsolete.iter().filter(|it| it.is_continued);
        for tree in continued.filter_map(|it| it.generation.trees.get(volume)) {
            if spare.try_exists()? {
                self.discard(tree)?;
            } else {
                rename_durably(tree, &spare)?;
            }
        }
        Ok(())
    }

    /// Makes the spare trees of a group the newest generation. They must be verified and flushed.
    pub(super) fn commit<'a>(
        &self,
        manifest: &Manifest,
        spares: impl IntoIterator<Item = &'a SpareTree>,
    ) -> io::Result<()> {
        self.discard_incoming()?;
        let incoming = self.root.join(INCOMING);
        create_private(&incoming.join(VOLUMES))?;
        create_private(&incoming.join(CHECKSUMS))?;
        write_manifest(&incoming, manifest)?;
        for spare in spares {
            if fs::metadata(&spare.path)?.ino() != spare.inode {
                return Err(io::Error::other("its spare was replaced during the round"));
            }
            let tree = incoming.join(VOLUMES).join(&spare.volume);
            if let Some(checksums) = &spare.checksums {
                write_atomically(&checksums_path(&tree), PRIVATE, checksums)?;
            }
            rename_durably(&spare.path, &tree)?;
        }
        let sequence = self.sequences()?.last().map_or(1, |last| last + 1);
        // A discarded generation may have had this number.
        self.groups.lock().remove(&sequence);
        rename_durably(&incoming, &self.generation_path(sequence))
    }

    /// Records that a failover promotes this generation, so that it continues with the same one after
    /// a kill.
    pub(super) fn mark_promoted(&self, generation: &Generation, failover: u64) -> io::Result<()> {
        let manifest = Manifest {
            promoted_for: Some(failover),
            ..generation.manifest.clone()
        };
        write_manifest(&generation.directory, &manifest)
    }

    /// Returns the names of the volumes that have a spare tree.
    pub(super) fn spares(&self) -> io::Result<Vec<String>> {
        names_in(&self.root.join(SPARE))
    }

    pub(super) fn discard_spare(&self, volume: &str) -> io::Result<()> {
        self.discard(&self.spare_path(volume))
    }

    /// Discards what an interrupted [`Self::commit`] has left.
    pub(super) fn discard_incoming(&self) -> io::Result<()> {
        self.discard(&self.root.join(INCOMING))
    }

    pub(super) fn discard_generation(&self, generation: &Generation) -> io::Result<()> {
        self.discard(&generation.directory)
    }

    /// Turns a directory on the store's file system into garbage. Succeeds if it does not exist.
    pub(super) fn discard(&self, directory: &Path) -> io::Result<()> {
        if !directory.exists() {
            return Ok(());
        }
        let garbage = self.root.join(GARBAGE);
        create_private(&garbage)?;
        let id = format!("{:016x}", rand::random::<u64>());
        rename_durably(directory, &garbage.join(id))
    }

    /// Returns the directories to delete. That can take long, and needs no lock on the store.
    pub(super) fn garbage(&self) -> io::Result<Vec<PathBuf>> {
        let garbage = self.root.join(GARBAGE);
        let names = names_in(&garbage)?;
        Ok(names.iter().map(|name| garbage.join(name)).collect())
    }
}

/// Renames, and flushes both directories. Otherwise a power loss could bring a tree back to a
/// generation after its files have changed.
pub(super) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)?;
    sync_parent(from)
}

/// Returns where the checksums of a generation's tree are.
pub(super) fn checksums_path(tree: &Path) -> PathBuf {
    let volumes = tree.parent().unwrap_or(tree);
    let name = tree.file_name().unwrap_or_default();
    volumes.with_file_name(CHECKSUMS).join(name)
}

/// Returns `None` for a tree that was stored without checksums.
pub(super) fn read_checksums(tree: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(checksums_path(tree)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

fn write_manifest(directory: &Path, manifest: &Manifest) -> io::Result<()> {
    let bytes = serde_json::to_vec(manifest)?;
    write_atomically(&directory.join(MANIFEST), PRIVATE, &bytes)
}

fn create_private(directory: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
}

/// Lists a directory. A daemon without access to the engine's directory has no replicas.
fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    use ErrorKind::{NotFound, PermissionDenied};
    let entries = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => return Ok(Vec::new()),
        listed => listed?,
    };
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// Returns whether nothing can be renamed into a directory from its parent.
fn is_own_file_system(directory: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
    let Some(own_device) = device(directory) else {
        return false;
    };
    // A bind mount has its parent's device. The kernel compares the mounts of a rename before it finds
    // that the source does not exist.
    let absent = format!("swarmr-{:016x}", rand::random::<u64>());
    let renamed = fs::rename(directory.with_file_name(&absent), directory.join(&absent));
    renamed.is_err_and(|error| error.kind() == ErrorKind::CrossesDevices)
        || directory.parent().and_then(device) != Some(own_device)
}
