//! The state directory: `node/ tls/ raft/ agent/`, a VERSION file, and a lock that is held while
//! the daemon runs. The `keyring` encrypts the secrets in it.
//!
//! VERSION holds the format level (`ClusterVersion`) of the node's cluster. A swarmr release that
//! does not support that level refuses to start on the directory, because it would misread the
//! data.

use std::fs::{self, File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;
use nix::fcntl::{Flock, FlockArg};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarmr_agent::Vault as _;
use swarmr_control::compute;
use swarmr_net::identity::{NodeIdentity, PeerIdentity};
use swarmr_os::file;
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::objects::host_network::HostAddress;

use super::keyring::Keyring;

const LOCK: &str = "lock";
const VERSION: &str = "VERSION";
/// The directory that keeps the log of a replaced Raft group.
const PREVIOUS_RAFT: &str = "raft.before";
/// The directory that keeps a log whose history differed from the other managers'.
const DIVERGED_RAFT: &str = "raft.diverged";
const SUBDIRECTORIES: [&str; 4] = ["node", "tls", "raft", "agent"];

/// The settings that a node needs to rejoin after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) listen: SocketAddr,
    /// The address that other nodes dial.
    pub(crate) advertise: SocketAddr,
    pub(crate) data_path_addr: Ipv4Addr,
    /// This node's ID in the Raft group, once it has one.
    pub(crate) raft_id: Option<u64>,
    /// The last known addresses of the managers.
    pub(crate) managers: Vec<ManagerAddr>,
    /// Log index of the latest certificate change that this node's certificate reflects.
    #[serde(default)]
    pub(crate) certificates_since: u64,
    /// If this host is a clone, the address of the original node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) twin_of: Option<String>,
    /// The IP address that was first advertised, and its interface; `None` if that address was
    /// never assigned to a local interface.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) advertise_interface: Option<HostAddress>,
    /// The addresses that were advertised before, oldest first. A twin may still use one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) former_addresses: Vec<std::net::IpAddr>,
    /// Like `advertise_interface`, but for `data_path_addr`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) data_path_interface: Option<HostAddress>,
}

/// The state directory, locked by this process.
#[derive(Debug, Clone)]
pub(crate) struct StateDirectory {
    root: PathBuf,
    keyring: Keyring,
    level: Arc<Mutex<ClusterVersion>>,
    /// Set while the private key or an agent file may still be encrypted with the previous data
    /// key, or unencrypted.
    needs_reencryption: Arc<AtomicBool>,
    lock: Arc<Mutex<Flock<File>>>,
    /// Held while the identity is saved. A new node's first renewal can coincide with the saving of
    /// its first certificate, and both use the same temporary files.
    identity_lock: Arc<Mutex<()>>,
}

impl StateDirectory {
    /// Opens or creates the directory. Fails if its format is unknown or another daemon is using
    /// it.
    pub(crate) fn open(root: &Path) -> anyhow::Result<Self> {
        let what = || format!("state directory {}", root.display());
        let lock = create_and_lock(root)?;
        let level = read_level(&root.join(VERSION))?;
        let directory = Self {
            root: root.to_owned(),
            keyring: Keyring::load(root, level)?,
            level: Arc::new(Mutex::new(level)),
            needs_reencryption: Arc::default(),
            lock: Arc::new(Mutex::new(lock)),
            identity_lock: Arc::default(),
        };
        for part in SUBDIRECTORIES {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(root.join(part))
                .with_context(what)?;
        }
        Ok(directory)
    }

    /// Returns whether the settings are missing. On a member of a cluster, that means that the
    /// directory was deleted or replaced.
    pub(crate) fn is_lost(&self) -> bool {
        matches!(self.settings_path().try_exists(), Ok(false))
    }

    /// Creates and locks the directory again if it was deleted or replaced.
    fn reclaim(&self) -> anyhow::Result<()> {
        let mut lock = self.lock.lock();
        let identity =
            |file: std::io::Result<fs::Metadata>| file.map(|it| (it.dev(), it.ino())).ok();
        if identity(fs::metadata(self.root.join(LOCK))) != identity(lock.metadata()) {
            *lock = create_and_lock(&self.root)?;
        }
        Ok(())
    }

    /// Returns the directory's format level.
    pub(crate) fn level(&self) -> ClusterVersion {
        *self.level.lock()
    }

    /// Raises the directory's level, unless it is already as high. Existing files still have to be
    /// re-encrypted.
    pub(crate) fn raise_level(&self, level: ClusterVersion) -> anyhow::Result<()> {
        self.set_level(level.max(self.level()))
    }

    fn set_level(&self, level: ClusterVersion) -> anyhow::Result<()> {
        let mut current = self.level.lock();
        if *current != level {
            write_atomically(&self.root.join(VERSION), format!("{level}\n").as_bytes())?;
            *current = level;
        }
        self.keyring.apply_level(level);
        Ok(())
    }

    pub(crate) const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn tls(&self) -> PathBuf {
        self.root.join("tls")
    }

    /// Saves the certificate, and its private key encrypted by the keyring.
    pub(crate) fn save_identity(&self, identity: &NodeIdentity) -> anyhow::Result<()> {
        compute::in_place(|| {
            let _saving = self.identity_lock.lock();
            let key = self.keyring.seal_private_key(&identity.key().to_pem())?;
            let saved = identity.save(&self.tls(), &key);
            saved.context("cannot save the certificate")
        })
    }

    /// Loads the saved identity. The keyring must be unlocked.
    pub(crate) fn load_identity(&self) -> anyhow::Result<Option<NodeIdentity>> {
        NodeIdentity::load(&self.tls(), |key| self.keyring.open_private_key(key))
            .context("cannot read the certificate")
    }

    /// Re-encrypts the private key and the agent's files if they may not use the newest data key.
    /// The manager re-encrypts its Raft log itself. Must run before anything else reads these
    /// files.
    pub(crate) fn reencrypt(&self) -> anyhow::Result<()> {
        self.needs_reencryption.store(true, Ordering::Relaxed);
        if self.keyring.renew()? {
            // Delete the archived Raft log. Its key is being discarded, and may have been stored
            // unprotected.
            remove(&self.root.join(PREVIOUS_RAFT))?;
            remove(&self.diverged_raft())?;
            for name in swarmr_agent::SEALED {
                self.reencrypt_file(name)?;
            }
            if let Some(identity) = self.load_identity()? {
                self.save_identity(&identity)?;
            }
        }
        self.needs_reencryption.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Re-encrypts one of the agent's files.
    fn reencrypt_file(&self, name: &str) -> anyhow::Result<()> {
        let path = self.root.join("agent").join(name);
        let what = || format!("cannot encrypt {}", path.display());
        if !path.exists() {
            return Ok(());
        }
        let bytes = fs::read(&path).with_context(what)?;
        match self.keyring.open(name, bytes) {
            Ok(bytes) => {
                let sealed = self.keyring.seal(name, &bytes).with_context(what)?;
                write_atomically(&path, &sealed)
            }
            // The agent treats an unreadable file as absent.
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot decrypt the file; leaving it unchanged");
                Ok(())
            }
        }
    }

    /// Discards the previous data key. Call this once the Raft log uses the newest key, or if there
    /// is no log. If `reencrypt` failed, the previous key is kept and the next start retries.
    pub(crate) fn discard_previous_key(&self) -> anyhow::Result<()> {
        if self.needs_reencryption.load(Ordering::Relaxed) {
            Ok(())
        } else {
            self.keyring.discard_previous_key()
        }
    }

    /// Returns this node's identity, even while its keys are locked.
    pub(crate) fn subject(&self) -> anyhow::Result<Option<PeerIdentity>> {
        NodeIdentity::saved_subject(&self.tls()).context("cannot read the certificate")
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.root.join("raft")
    }

    /// Returns the directory in which a new Raft group's log is written before it replaces the
    /// current log.
    pub(crate) fn next_raft(&self) -> PathBuf {
        self.root.join("raft.next")
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the directory of a manager's audit log. It is unencrypted, because it holds no
    /// secrets and other tools may collect it.
    pub(crate) fn audit(&self) -> PathBuf {
        self.root.join("audit")
    }

    /// Returns the mount point of the in-memory file system that holds the tasks' secrets and
    /// configs.
    pub(crate) fn memory(&self) -> PathBuf {
        self.root.join("memory")
    }

    /// Returns the file with the copy of the engine's iptables rules.
    pub(crate) fn engine_rules(&self) -> PathBuf {
        self.root.join("engine-rules")
    }

    /// Returns the directory of the tasks' scratch volumes.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.root.join("scratch")
    }

    /// Returns the fake engine's state directory. It is not in `SUBDIRECTORIES`, because those directories
    /// are cleared when the node leaves its cluster, and an engine's state must survive that.
    pub(crate) fn fake_engine(&self) -> PathBuf {
        self.root.join("fake-engine")
    }

    fn settings_path(&self) -> PathBuf {
        self.root.join("node").join("settings.json")
    }

    /// Loads the saved settings. Returns `None` if this host is not in a cluster.
    pub(crate) fn load_settings(&self) -> anyhow::Result<Option<Settings>> {
        let path = self.settings_path();
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).with_context(|| {
                format!(
                    "cannot parse {}: it is corrupt or from another version of swarmr",
                    path.display()
                )
            }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    pub(crate) fn save_settings(&self, settings: &Settings) -> anyhow::Result<()> {
        write_atomically(&self.settings_path(), &serde_json::to_vec_pretty(settings)?)
    }

    /// Deletes the log of a Raft group that this node has left.
    pub(crate) fn clear_raft(&self) -> anyhow::Result<()> {
        self.clear("raft")
    }

    /// Moves a newly written log into place if it belongs to `raft_id`. Otherwise deletes it as the
    /// remains of an interrupted attempt.
    pub(crate) fn commit_or_discard_next_raft(&self, raft_id: u64) -> anyhow::Result<()> {
        let next = self.next_raft();
        let path = self.raft();
        if !next.exists() {
            return Ok(());
        }
        if swarmr_raft::member_of(&next) != Some(raft_id) {
            return remove(&next);
        }
        self.archive_raft()?;
        remove(&path)?;
        fs::rename(&next, &path)
            .with_context(|| format!("cannot move the new Raft log to {}", path.display()))?;
        sync(&self.root)
    }

    /// Moves the log of a replaced group aside, in case it has to be inspected.
    pub(crate) fn archive_raft(&self) -> anyhow::Result<()> {
        self.move_raft_to(&self.root.join(PREVIOUS_RAFT))
    }

    /// Moves the audit log next to the archived Raft log, because the new Raft group may reuse the
    /// record numbers.
    pub(crate) fn archive_audit(&self) -> anyhow::Result<()> {
        self.move_audit_to(&self.root.join(PREVIOUS_RAFT))
    }

    pub(crate) fn diverged_raft(&self) -> PathBuf {
        self.root.join(DIVERGED_RAFT)
    }

    /// Moves a log that differs from the other managers' aside, with its audit records.
    pub(crate) fn set_diverged_raft_aside(&self) -> anyhow::Result<()> {
        if swarmr_raft::member_of(&self.raft()).is_none() {
            return Ok(());
        }
        self.move_raft_to(&self.diverged_raft())?;
        self.move_audit_to(&self.diverged_raft())
    }

    fn move_raft_to(&self, target: &Path) -> anyhow::Result<()> {
        let path = self.raft();
        if swarmr_raft::member_of(&path).is_none() {
            return Ok(());
        }
        remove(target)?;
        fs::rename(&path, target).with_context(|| format!("cannot move {} aside", path.display()))
    }

    fn move_audit_to(&self, parent: &Path) -> anyhow::Result<()> {
        match fs::rename(self.audit(), parent.join("audit")) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).context("cannot move the audit log aside")
            }
            _ => Ok(()),
        }
    }

    /// Deletes all cluster data. The settings are deleted first, so that after a crash partway
    /// through the node is in no cluster, rather than a member without its keys or its log.
    pub(crate) fn clear_all(&self) -> anyhow::Result<()> {
        self.reclaim()?;
        let settings = self.settings_path();
        match fs::remove_file(&settings) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("cannot remove {}", settings.display()));
            }
            Err(_) => {}
            Ok(()) => sync(&self.root.join("node"))?,
        }
        for part in ["node", "raft", "agent", "tls"] {
            self.clear(part)?;
        }
        remove(&self.next_raft())?;
        remove(&self.root.join(PREVIOUS_RAFT))?;
        remove(&self.diverged_raft())?;
        remove(&self.audit())?;
        // Make the recreated directories durable. Otherwise a crash could lose them, together with
        // the files that the next cluster writes into them.
        sync(&self.root)?;
        self.keyring.forget();
        self.needs_reencryption.store(false, Ordering::Relaxed);
        // The next cluster may run an older release.
        self.set_level(ClusterVersion::FIRST)
    }

    fn clear(&self, part: &str) -> anyhow::Result<()> {
        let path = self.root.join(part);
        remove(&path)?;
        fs::DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .with_context(|| format!("cannot clear {}", path.display()))
    }
}

/// Creates the directory if necessary, and locks it.
fn create_and_lock(root: &Path) -> anyhow::Result<Flock<File>> {
    let what = || format!("state directory {}", root.display());
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(root)
        .and_then(|()| fs::set_permissions(root, fs::Permissions::from_mode(0o700)))
        .with_context(|| {
            format!(
                "cannot use {}: run swarmr as root, or choose a writable directory with --state-dir",
                what()
            )
        })?;
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(root.join(LOCK))
        .with_context(what)?;
    Flock::lock(lock, FlockArg::LockExclusiveNonblock).map_err(|(_, _)| {
        anyhow::anyhow!(
            "{} is in use by another swarmr daemon: stop that daemon, or choose another directory with \
             --state-dir",
            what()
        )
    })
}

/// Reads the directory's level. A new directory starts at the first level.
fn read_level(path: &Path) -> anyhow::Result<ClusterVersion> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            write_atomically(path, format!("{}\n", ClusterVersion::FIRST).as_bytes())?;
            return Ok(ClusterVersion::FIRST);
        }
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let known = ClusterVersion::FIRST..=ClusterVersion::NEWEST;
    let level = text.trim().parse::<ClusterVersion>().ok();
    let level = level.filter(|level| known.contains(level));
    level.with_context(|| {
        format!(
            "{} specifies level {:?}, but this swarmr supports {} to {}: run the version that last used \
             this directory, or a later one; to start over, choose an empty directory with --state-dir",
            path.display(),
            text.trim(),
            known.start(),
            known.end()
        )
    })
}

/// Removes a directory if it exists.
fn remove(path: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot clear {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Replaces a file atomically and durably.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let written = compute::in_place(|| file::write_atomically(path, file::PRIVATE, bytes));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Makes a directory's entries durable.
fn sync(directory: &Path) -> anyhow::Result<()> {
    File::open(directory)
        .and_then(|directory| compute::in_place(|| directory.sync_all()))
        .with_context(|| format!("cannot write {}", directory.display()))
}

#[cfg(test)]
mod tests;
