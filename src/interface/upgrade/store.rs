//! The directory `upgrade` in the state directory: artifacts, the record of the latest switch, and a
//! lock. Everything here blocks.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use digest_io::IoWrapper;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_protocol::upgrade::{
    ARTIFACT_BYTES_MAX, ArtifactChunk, ArtifactFormat, CHUNK_BYTES, TRANSFER_IN_PROGRESS,
    UPGRADE_IN_PROGRESS, UpgradeArtifact, UpgradeOrder, UpgradePhase, UpgradeProgress,
};
use swarmr_spec::Digest;

const RECORD: &str = "record.json";
const LOCK: &str = "lock";
const ARTIFACTS: &str = "artifacts";
/// An artifact that is not verified yet.
const PARTIAL: &str = "partial";

#[derive(Debug, Clone)]
pub(crate) struct Store {
    directory: PathBuf,
}

/// Later releases read this, and after a rollback earlier ones do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    pub(crate) order: Option<UpgradeOrder>,
    pub(crate) progress: Option<UpgradeProgress>,
    /// The package that the latest successful switch installed. It is kept, so that the package
    /// manager can roll the next upgrade back.
    pub(crate) package: Option<InstalledPackage>,
    /// What a rollback installs.
    pub(crate) previous: Option<UpgradeArtifact>,
    /// What `previous` was before a later upgrade was prepared, until that one's switch starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) superseded: Option<UpgradeArtifact>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InstalledPackage {
    pub(crate) artifact: UpgradeArtifact,
    /// The digest of the program in it.
    pub(crate) program: Digest,
}

impl Store {
    pub(crate) fn new(state_dir: &Path) -> Self {
        Self {
            directory: state_dir.join("upgrade"),
        }
    }

    fn create(&self) -> Result<()> {
        let path = self.directory.join(ARTIFACTS);
        let created = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path);
        created.with_context(|| format!("cannot create {}", path.display()))
    }

    /// Takes the lock, which a switch holds from its start to its end.
    pub(crate) fn lock(&self) -> Result<File> {
        let lock = self.try_lock()?;
        lock.with_context(|| {
            format!("{UPGRADE_IN_PROGRESS} on this node: wait until it has finished")
        })
    }

    fn try_lock(&self) -> Result<Option<File>> {
        self.create()?;
        let path = self.directory.join(LOCK);
        let what = || format!("cannot lock {}", path.display());
        let file = File::create(&path).with_context(what)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error).with_context(what),
        }
    }

    pub(crate) fn record(&self) -> Result<Record> {
        let path = self.directory.join(RECORD);
        let what = || format!("cannot read {}", path.display());
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).with_context(what),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Record::default()),
            Err(error) => Err(error).with_context(what),
        }
    }

    /// The caller must hold the lock.
    pub(crate) fn save(&self, record: &Record) -> Result<()> {
        let path = self.directory.join(RECORD);
        write_atomically(&path, PRIVATE, &serde_json::to_vec(record)?)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the progress of the latest switch. The caller must not hold the lock.
    pub(crate) fn progress(&self) -> Result<Option<UpgradeProgress>> {
        let is_running = |it: &&mut UpgradeProgress| it.phase == UpgradePhase::Running;
        let mut progress = self.record()?.progress;
        if progress.as_mut().filter(is_running).is_some()
            && let Some(_lock) = self.try_lock()?
        {
            // It may have finished since the first read.
            progress = self.record()?.progress;
            if let Some(progress) = progress.as_mut().filter(is_running) {
                progress.phase = UpgradePhase::Interrupted;
            }
        }
        Ok(progress)
    }

    pub(crate) fn artifact(&self, digest: Digest) -> PathBuf {
        self.directory.join(ARTIFACTS).join(digest.hex())
    }

    pub(crate) fn write_chunk(&self, chunk: &ArtifactChunk) -> Result<()> {
        self.create()?;
        let partial = self.artifact(chunk.digest).with_extension(PARTIAL);
        let written = self.append(&partial, chunk);
        if written.is_err() {
            // On a full disk, it would hold space that the daemon needs.
            let _ = fs::remove_file(&partial);
        }
        written
            .with_context(|| format!("cannot store the artifact in {}", self.directory.display()))
    }

    fn append(&self, partial: &Path, chunk: &ArtifactChunk) -> Result<()> {
        let end = chunk.offset.saturating_add(chunk.bytes.len() as u64);
        ensure!(
            end <= ARTIFACT_BYTES_MAX,
            "it is larger than {} MiB",
            ARTIFACT_BYTES_MAX >> 20
        );
        let mut file = match chunk.offset {
            0 => File::create(partial)?,
            _ => File::options().append(true).open(partial)?,
        };
        ensure!(
            file.metadata()?.len() == chunk.offset,
            "{TRANSFER_IN_PROGRESS} it at the same time"
        );
        file.write_all(&chunk.bytes)?;
        if chunk.is_last {
            self.commit(partial, chunk.digest)?;
        }
        Ok(())
    }

    /// Copies a file that has this digest into the store.
    pub(crate) fn import(&self, file: &Path, digest: Digest) -> Result<()> {
        self.create()?;
        let partial = self.artifact(digest).with_extension(PARTIAL);
        let copied = fs::copy(file, &partial).map_err(anyhow::Error::from);
        let imported = copied.and_then(|_| self.commit(&partial, digest));
        if imported.is_err() {
            let _ = fs::remove_file(&partial);
        }
        imported.with_context(|| {
            format!(
                "cannot copy {} to {}",
                file.display(),
                self.directory.display()
            )
        })
    }

    /// Returns an artifact that restores the installed program, which has this digest.
    pub(crate) fn keep(
        &self,
        record: &Record,
        installed: &Path,
        digest: Digest,
    ) -> Result<UpgradeArtifact> {
        if let Some(package) = record.package.filter(|package| package.program == digest) {
            return Ok(package.artifact);
        }
        self.import(installed, digest)?;
        let format = ArtifactFormat::Program;
        Ok(UpgradeArtifact { digest, format })
    }

    fn commit(&self, partial: &Path, digest: Digest) -> Result<()> {
        verify(partial, digest)?;
        File::open(partial)?.sync_all()?;
        fs::rename(partial, self.artifact(digest))?;
        Ok(File::open(self.directory.join(ARTIFACTS))?.sync_all()?)
    }

    /// Deletes all artifacts except those of `record`, and `pending`. One that cannot be deleted is
    /// left for the next time.
    pub(crate) fn prune(&self, record: &Record, pending: Option<UpgradeArtifact>) {
        let kept = [
            record.previous,
            record.superseded,
            record.package.map(|it| it.artifact),
            pending,
        ];
        let kept: Vec<PathBuf> = kept
            .iter()
            .flatten()
            .map(|it| self.artifact(it.digest))
            .collect();
        let entries = fs::read_dir(self.directory.join(ARTIFACTS));
        for entry in entries.into_iter().flatten().flatten() {
            if !kept.contains(&entry.path()) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

pub(crate) fn digest_of(path: &Path) -> Result<Digest> {
    let what = || format!("cannot read {}", path.display());
    let file = File::open(path).with_context(what)?;
    let mut hasher = IoWrapper(Sha256::new());
    io::copy(
        &mut BufReader::with_capacity(CHUNK_BYTES, file),
        &mut hasher,
    )
    .with_context(what)?;
    Ok(Digest::from_bytes(hasher.0.finalize().into()))
}

pub(crate) fn verify(path: &Path, expected: Digest) -> Result<()> {
    match digest_of(path)? {
        found if found == expected => Ok(()),
        found => bail!("its checksum is {found}, expected {expected}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(content: &str) -> Digest {
        Digest::from_bytes(Sha256::digest(content).into())
    }

    fn chunk(whole: &str, offset: u64, part: &'static str) -> ArtifactChunk {
        ArtifactChunk {
            digest: digest(whole),
            offset,
            bytes: part.into(),
            is_last: offset + part.len() as u64 == whole.len() as u64,
        }
    }

    fn stored(store: &Store) -> usize {
        fs::read_dir(store.directory.join(ARTIFACTS))
            .unwrap()
            .count()
    }

    #[test]
    fn only_a_complete_and_verified_artifact_is_stored() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(directory.path());
        for (last, reason) in [
            (chunk("abcd", 2, "cx"), "its checksum is"),
            (chunk("abcd", 3, "d"), "another client"),
            (
                chunk("abcd", ARTIFACT_BYTES_MAX, "d"),
                "larger than 1024 MiB",
            ),
        ] {
            store.write_chunk(&chunk("abcd", 0, "ab")).unwrap();
            let error = format!("{:#}", store.write_chunk(&last).unwrap_err());
            assert!(error.contains(reason), "{error}");
            assert_eq!(stored(&store), 0);
        }
        // An upload that was abandoned starts again.
        store.write_chunk(&chunk("abcd", 0, "abc")).unwrap();
        store.write_chunk(&chunk("abcd", 0, "ab")).unwrap();
        assert!(!store.artifact(digest("abcd")).exists());
        store.write_chunk(&chunk("abcd", 2, "cd")).unwrap();
        assert_eq!(fs::read(store.artifact(digest("abcd"))).unwrap(), b"abcd");
    }

    #[test]
    fn pruning_keeps_what_a_rollback_needs() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(directory.path());
        for content in ["old", "older"] {
            store.write_chunk(&chunk(content, 0, content)).unwrap();
        }
        let record = Record {
            previous: Some(UpgradeArtifact {
                digest: digest("old"),
                format: ArtifactFormat::Program,
            }),
            ..Record::default()
        };
        store.prune(&record, None);
        assert!(store.artifact(digest("old")).exists());
        assert_eq!(stored(&store), 1);
    }

    #[test]
    fn a_running_switch_without_its_lock_was_interrupted() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(directory.path());
        assert_eq!(store.progress().unwrap(), None);
        let lock = store.lock().unwrap();
        let record = Record {
            progress: Some(UpgradeProgress {
                attempt: 1,
                phase: UpgradePhase::Running,
                message: String::new(),
            }),
            ..Record::default()
        };
        store.save(&record).unwrap();
        let phase = || store.progress().unwrap().unwrap().phase;
        assert_eq!(phase(), UpgradePhase::Running);
        assert!(store.lock().is_err());
        lock.unlock().unwrap();
        assert_eq!(phase(), UpgradePhase::Interrupted);
    }
}
