//! Fills a stack's volumes with the data of a Compose project, and gives it back.
//!
//! A directory is copied, and never changed. An anonymous volume exchanges its directory with the new
//! volume in one rename, so the data is always in exactly one of them.

use std::fs;
use std::io::{self, ErrorKind, PipeReader, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use swarmr_runtime::EngineVolume;
use swarmr_spec::import::ImportTransfer;
use swarmr_volume::Error;
use swarmr_volume::archive::Staged;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{POLL_PERIOD, Record, Volumes};
use crate::volumes::anonymous::exchange;
use crate::volumes::blocking::{self, Waiter};
use crate::volumes::{data_directory, space};

/// How long the containers of the removed stack may keep a volume from being removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_GRACE: Duration = Duration::from_secs(10);

impl Volumes {
    /// Checks that the data can be handed over. Drops the transfers that have none.
    pub(super) async fn check_transfers(&self, record: &mut Record) -> Result<()> {
        let mut bytes = 0;
        for transfer in std::mem::take(&mut record.transfers) {
            let source = transfer.source.clone();
            self.check_not_moving(&transfer.volume)?;
            self.check_unused(&transfer.volume).await?;
            if transfer.is_copy() {
                let path = PathBuf::from(&source);
                match spawn_blocking(move || size_of_directory(&path)).await? {
                    Ok(size) => bytes += size,
                    Err(error) if error.kind() == ErrorKind::NotFound && transfer.is_optional => {
                        continue;
                    }
                    Err(error) => bail!("cannot read the directory {source}: {error}"),
                }
            } else {
                let root = self.root_of(&source).await?;
                let root = root.with_context(|| format!("volume {source} does not exist"))?;
                record.inodes.insert(source, fs::metadata(root)?.ino());
            }
            record.transfers.push(transfer);
        }
        let directory = self.runtime.volumes_directory().await;
        if let Some(directory) = directory.filter(|_| bytes > 0)
            && let Err(shortage) = space::reserve(&directory, bytes)?
        {
            bail!(
                "the copies of the directories need {} MiB in {}, which has {} MiB free",
                shortage.needed >> 20,
                directory.display(),
                shortage.free >> 20
            );
        }
        Ok(())
    }

    async fn root_of(&self, name: &str) -> Result<Option<PathBuf>> {
        let volume = self.runtime.inspect_volume(name).await?;
        Ok(volume.as_ref().map(data_directory).transpose()?)
    }

    pub(super) async fn fill_volumes(&self, record: &Record) -> Result<()> {
        for transfer in &record.transfers {
            let ImportTransfer { source, volume, .. } = transfer;
            let filled = self.fill_volume(transfer).await;
            filled.with_context(|| format!("cannot fill volume {volume} from {source}"))?;
        }
        Ok(())
    }

    async fn fill_volume(&self, transfer: &ImportTransfer) -> Result<()> {
        let name = transfer.volume.as_str();
        // Content from an earlier import goes to the deleted volumes.
        self.remove(name).await?;
        let claim = self.claim_for_writing(name).await?;
        let desired = EngineVolume {
            labels: transfer.labels.clone(),
            ..EngineVolume::local(name)
        };
        let root = data_directory(&self.runtime.create_volume(&desired).await?)?;
        if transfer.is_copy() {
            let source = PathBuf::from(&transfer.source);
            blocking::run(move |waiter| {
                let _claim = claim;
                copy(&source, &root, waiter)
            })
            .await?;
        } else {
            self.check_unused(&transfer.source).await?;
            let source = self.root_of(&transfer.source).await?;
            // Not on another thread, where it could happen after the import was given up.
            exchange(&source.context("that volume was removed")?, &root)?;
        }
        self.report_changed.notify_one();
        Ok(())
    }

    /// Returns the directory of a volume, if that has the data of the anonymous volume `source`.
    async fn holder(&self, name: &str, source: &str, record: &Record) -> Result<Option<PathBuf>> {
        let Some(root) = self.root_of(name).await? else {
            return Ok(None);
        };
        let inode = fs::metadata(&root)?.ino();
        Ok((record.inodes.get(source) == Some(&inode)).then_some(root))
    }

    pub(super) async fn return_moved_data(&self, record: &Record) -> Result<()> {
        for transfer in &record.transfers {
            let ImportTransfer { source, volume, .. } = transfer;
            if transfer.is_copy() || self.holder(source, source, record).await?.is_some() {
                continue;
            }
            let users = self.users(source).await?;
            // Without its container, the data is easier to find under the new name.
            let (Some(user), Some(original)) = (users.first(), self.root_of(source).await?) else {
                continue;
            };
            let _claim = self.claim_for_writing(volume).await?;
            let Some(moved) = self.holder(volume, source, record).await? else {
                bail!(
                    "volume {volume} no longer has the data of container {0}; run `swarmr volume undelete \
                     {volume}`, or remove {0} to go on without it",
                    user.name
                );
            };
            // A user may have started it on the empty volume.
            self.runtime.stop(&user.id, STOP_GRACE).await?;
            exchange(&original, &moved)?;
        }
        Ok(())
    }

    /// A deployment would take a copy that remains for the current data.
    pub(super) async fn remove_filled_volumes(&self, record: &Record) -> Result<()> {
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        for transfer in &record.transfers {
            let ImportTransfer { source, volume, .. } = transfer;
            if self.holder(volume, source, record).await?.is_some() {
                continue;
            }
            while let Err(error) = self.remove(volume).await {
                ensure!(
                    Instant::now() < deadline,
                    "volume {volume} is outdated, and cannot be removed: {error}"
                );
                sleep(POLL_PERIOD).await;
            }
        }
        Ok(())
    }
}

fn size_of_directory(path: &Path) -> io::Result<u64> {
    let path = path.canonicalize()?;
    if !path.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    let size = swarmr_volume::tree_size(&path).map_err(io::Error::other)?;
    Ok(size.bytes)
}

/// Replaces the tree at `root` with a copy of `source`, completely or not at all.
fn copy(source: &Path, root: &Path, waiter: Waiter) -> swarmr_volume::Result<()> {
    let source = source.canonicalize().map_err(Error::Stream)?;
    let (pipe, output) = io::pipe().map_err(Error::Stream)?;
    let (staged, written) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| swarmr_volume::archive::write(&source, output));
        let staged = Staged::extract(root, Cancellable { pipe, waiter });
        (staged, writer.join())
    });
    match (staged, written) {
        // An archive gets its end only if it is complete.
        (Ok(staged), _) => staged.commit(root),
        // Each side fails when the other does, and the writer then only sees a closed pipe.
        (Err(_), Ok(Err(error))) if !matches!(error, Error::Stream(_)) => Err(error),
        (Err(error), _) => Err(error),
    }
}

struct Cancellable {
    pipe: PipeReader,
    waiter: Waiter,
}

impl Read for Cancellable {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.waiter.check()?;
        self.pipe.read(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[tokio::test]
    async fn a_copy_has_the_modes_and_none_of_the_earlier_files() {
        let directory = tempfile::tempdir().unwrap();
        let [source, root] = ["data", "volume"].map(|name| directory.path().join(name));
        for path in [&source, &root] {
            fs::create_dir(path).unwrap();
        }
        fs::write(source.join("rows"), vec![7; 1 << 20]).unwrap();
        fs::set_permissions(&source, Permissions::from_mode(0o700)).unwrap();
        fs::write(root.join("stale"), "").unwrap();
        let target = root.clone();
        let copied = blocking::run(move |waiter| copy(&source, &target, waiter));
        copied.await.unwrap();
        assert_eq!(fs::read(root.join("rows")).unwrap(), vec![7; 1 << 20]);
        assert_eq!(fs::metadata(&root).unwrap().mode() & 0o777, 0o700);
        assert!(!root.join("stale").exists());
    }
}
