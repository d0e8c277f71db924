//! The file that keeps the copy of the engine's rules across restarts of the daemon.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tokio::fs;
use tokio::io::AsyncWriteExt as _;

use super::DropPolicies;
use super::engine_rules::Snapshot;

/// The rules for IPv4 and IPv6.
type Snapshots = (Snapshot, Snapshot);

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    boot_id: String,
    /// Without the rules of single containers.
    snapshots: Snapshots,
    #[serde(default)]
    complete: Option<Complete>,
    #[serde(default)]
    drop_policies: DropPolicies,
}

/// All rules, including those of single containers. They are valid while no container has stopped,
/// because its address may then belong to another.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Complete {
    snapshots: Snapshots,
    /// The indexes of the ports of the engine's bridges. A container that stops takes one with it.
    /// Other interfaces say nothing about that: a starting container's own end of its veth pair is
    /// still on the host when the engine writes its rules.
    interfaces: BTreeSet<u32>,
}

/// What the previous daemon knew of the host's iptables.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Saved {
    pub(super) v4: Snapshot,
    pub(super) v6: Snapshot,
    pub(super) drop_policies: DropPolicies,
}

/// Lists the indexes of the host's interfaces, or returns `None` if it cannot.
pub(super) type ListInterfaces = fn() -> Option<BTreeSet<u32>>;

/// A file with the container engine's iptables rules, which is valid until the host reboots.
#[derive(Debug)]
pub struct EngineRulesCache {
    path: PathBuf,
    boot_id: String,
    /// The file's content, if this process has written it.
    written: Option<Content>,
}

/// The arguments with which another process opens an [`EngineRulesCache`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EngineRulesFile {
    pub(crate) path: PathBuf,
    pub(crate) boot_id: String,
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

    /// Returns `None` if the path cannot be sent as text.
    pub(crate) fn file(&self) -> Option<EngineRulesFile> {
        Some(EngineRulesFile {
            path: self.path.to_str()?.into(),
            boot_id: self.boot_id.clone(),
        })
    }

    /// Returns `None` if the file is missing, damaged or from an earlier boot. The rules are then
    /// copied from the kernel again.
    pub(super) fn load(&self, interfaces: ListInterfaces) -> Option<Saved> {
        let bytes = std::fs::read(&self.path).ok()?;
        let content: Content = swarmr_msgpack::from_slice(&bytes).ok()?;
        if content.boot_id != self.boot_id {
            return None;
        }
        let is_valid =
            |it: &Complete| interfaces().is_some_and(|now| it.interfaces.is_subset(&now));
        let complete = content.complete.filter(is_valid);
        let (v4, v6) = complete.map_or(content.snapshots, |it| it.snapshots);
        Some(Saved {
            v4,
            v6,
            drop_policies: content.drop_policies,
        })
    }

    /// Writes the file if its content has changed. The rules must be those that the kernel has now,
    /// or should have. `bridge_ports` is awaited only if a container has rules.
    pub(super) async fn store(
        &mut self,
        v4: &Snapshot,
        v6: &Snapshot,
        drop_policies: DropPolicies,
        bridge_ports: impl Future<Output = Option<BTreeSet<u32>>>,
    ) -> io::Result<()> {
        let snapshots = (v4.without_container_rules(), v6.without_container_rules());
        let has_container_rules = snapshots.0 != *v4 || snapshots.1 != *v6;
        let interfaces = if has_container_rules {
            bridge_ports.await
        } else {
            None
        };
        let content = Content {
            boot_id: self.boot_id.clone(),
            snapshots,
            complete: interfaces.map(|interfaces| Complete {
                snapshots: (v4.clone(), v6.clone()),
                interfaces,
            }),
            drop_policies,
        };
        if self.written.as_ref() == Some(&content) {
            return Ok(());
        }
        let bytes = swarmr_msgpack::to_vec(&[], &content).map_err(io::Error::other)?;
        self.replace_file(&bytes).await?;
        self.written = Some(content);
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
        let policies = DropPolicies {
            v4: true,
            v6: false,
        };
        cache
            .store(&v4, &Snapshot::default(), policies, async {
                Some([1, 2].into())
            })
            .await
    }

    /// Loads the file after a container has stopped.
    fn load(cache: &EngineRulesCache) -> Option<Saved> {
        cache.load(|| Some([1, 3].into()))
    }

    #[tokio::test]
    async fn next_process_restores_everything_while_no_container_has_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = cache_in(directory.path(), "boot");
        store_sample(&mut cache).await.unwrap();

        let mut saved = cache.load(|| Some([1, 2, 3].into())).unwrap();
        assert!(saved.drop_policies.v4 && !saved.drop_policies.v6);
        let lost = saved.v4.update("", |_| Some(1));
        assert!(lost.iter().any(|it| it.script.contains("172.17.0.2")));
    }

    #[tokio::test]
    async fn next_process_restores_rules_of_bridges_but_not_of_containers() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = cache_in(directory.path(), "boot");
        store_sample(&mut cache).await.unwrap();

        let mut v4 = load(&cache_in(directory.path(), "boot")).unwrap().v4;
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
        assert_eq!(load(&cache_in(directory.path(), "next boot")), None);

        cache.clear().await.unwrap();
        assert_eq!(load(&cache), None);

        store_sample(&mut cache).await.unwrap();
        let bytes = std::fs::read(&cache.path).unwrap();
        std::fs::write(&cache.path, &bytes[..bytes.len() / 2]).unwrap();
        assert_eq!(load(&cache), None);
    }

    #[tokio::test]
    async fn full_disk_keeps_the_previous_file_until_the_next_write() {
        let directory = tempfile::tempdir().unwrap();
        let mut cache = cache_in(directory.path(), "boot");
        let empty = Saved::default();
        cache
            .store(&empty.v4, &empty.v6, empty.drop_policies, async { None })
            .await
            .unwrap();

        let temporary = directory.path().join("rules.new");
        std::os::unix::fs::symlink("/dev/full", &temporary).unwrap();
        let error = store_sample(&mut cache).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(load(&cache).unwrap(), empty);

        std::fs::remove_file(temporary).unwrap();
        store_sample(&mut cache).await.unwrap();
        assert_ne!(load(&cache).unwrap(), empty);
    }
}
