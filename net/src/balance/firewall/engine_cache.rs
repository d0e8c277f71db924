//! The file that keeps the copy of the engine's rules across restarts of the daemon.

use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tokio::fs;
use tokio::io::AsyncWriteExt as _;

use super::engine_rules::Snapshot;

/// The rules for IPv4 and IPv6.
type Snapshots = (Snapshot, Snapshot);

#[derive(Serialize, Deserialize)]
struct Content {
    boot_id: String,
    snapshots: Snapshots,
}

/// A file with the container engine's iptables rules, which is valid until the host reboots.
#[derive(Debug)]
pub struct EngineRulesCache {
    path: PathBuf,
    boot_id: String,
    /// The file's content, if this process has written it.
    written: Option<Snapshots>,
}

impl EngineRulesCache {
    /// `path` must be in a directory that only root can write.
    pub fn new(path: PathBuf, boot_id: String) -> Self {
        Self {
            path,
            boot_id,
            written: None,
        }
    }

    /// Returns `None` if the file is missing, damaged or from an earlier boot. The rules are then
    /// copied from the kernel again.
    pub(super) fn load(&self) -> Option<Snapshots> {
        let bytes = std::fs::read(&self.path).ok()?;
        let content: Content = rmp_serde::from_slice(&bytes).ok()?;
        (content.boot_id == self.boot_id).then_some(content.snapshots)
    }

    /// Writes the file if the rules have changed. Leaves out the rules of single containers, because
    /// their addresses may belong to other containers by the time a daemon loads the file.
    pub(super) async fn store(&mut self, v4: &Snapshot, v6: &Snapshot) -> io::Result<()> {
        let snapshots = (v4.without_container_rules(), v6.without_container_rules());
        if self.written.as_ref() == Some(&snapshots) {
            return Ok(());
        }
        let content = Content {
            boot_id: self.boot_id.clone(),
            snapshots,
        };
        let bytes = rmp_serde::to_vec_named(&content).map_err(io::Error::other)?;
        self.replace_file(&bytes).await?;
        self.written = Some(content.snapshots);
        Ok(())
    }

    pub(super) async fn clear(&mut self) -> io::Result<()> {
        self.written = None;
        match fs::remove_file(&self.path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Does not sync: a busy disk would delay the data path, and the file need not survive a crash of
    /// the host.
    async fn replace_file(&self, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.path.with_extension("new");
        let mut file = fs::File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(swarmr_os::file::PRIVATE)
            .open(&temporary)
            .await?;
        file.write_all(bytes).await?;
        file.flush().await?;
        fs::rename(&temporary, &self.path).await
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn cache_in(directory: &Path, boot_id: &str) -> EngineRulesCache {
        EngineRulesCache::new(directory.join("rules"), boot_id.to_owned())
    }

    async fn store_sample(cache: &mut EngineRulesCache) -> io::Result<()> {
        let mut v4 = Snapshot::default();
        v4.update(include_str!("samples/engine-28-ipv4.rules"), |_| Some(1));
        cache.store(&v4, &Snapshot::default()).await
    }

    #[tokio::test]
    async fn next_process_restores_rules_of_bridges_but_not_of_containers() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = cache_in(directory.path(), "boot");
        store_sample(&mut cache).await.unwrap();

        let (mut v4, _) = cache_in(directory.path(), "boot").load().unwrap();
        let lost = v4.update("", |_| Some(1));
        let script: String = lost.into_iter().map(|table| table.script).collect();
        assert!(script.contains("-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE"));
        assert!(script.contains("-A DOCKER ! -i docker0 -o docker0 -j DROP"));
        assert!(!script.contains("172.17.0.2"), "{script}");
    }

    #[tokio::test]
    async fn nothing_is_loaded_after_a_reboot_damage_or_clearing() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = cache_in(directory.path(), "boot");
        store_sample(&mut cache).await.unwrap();
        assert_eq!(cache_in(directory.path(), "next boot").load(), None);

        cache.clear().await.unwrap();
        assert_eq!(cache.load(), None);

        store_sample(&mut cache).await.unwrap();
        let bytes = std::fs::read(&cache.path).unwrap();
        std::fs::write(&cache.path, &bytes[..bytes.len() / 2]).unwrap();
        assert_eq!(cache.load(), None);
    }

    #[tokio::test]
    async fn full_disk_keeps_the_previous_file_until_the_next_write() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = cache_in(directory.path(), "boot");
        let empty = Snapshots::default();
        cache.store(&empty.0, &empty.1).await.unwrap();

        let temporary = directory.path().join("rules.new");
        std::os::unix::fs::symlink("/dev/full", &temporary).unwrap();
        let error = store_sample(&mut cache).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(cache.load().unwrap(), empty);

        std::fs::remove_file(temporary).unwrap();
        store_sample(&mut cache).await.unwrap();
        assert_ne!(cache.load().unwrap(), empty);
    }
}
