//! The state directory: `node/ tls/ raft/ agent/`, a VERSION, and a lock held while the daemon runs.
//! What is secret in it is sealed by the `keyring`.
//!
//! VERSION is the level of the cluster that the node is in: an older swarmr, which would misread what
//! managers write since, does not start on the directory.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use swarmr_net::identity::{NodeIdentity, PeerIdentity};

use super::keyring::Keyring;
use crate::agent::{self, Vault as _};
use crate::state::Level;
use crate::state::assignment::ManagerAddr;
use crate::state::host_network::HostAddress;

const VERSION: &str = "VERSION";
/// The log of a group that is over.
const FORMER_RAFT: &str = "raft.before";
const PARTS: [&str; 4] = ["node", "tls", "raft", "agent"];

/// What a node must remember of itself to come back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) listen: SocketAddr,
    /// What other nodes dial.
    pub(crate) advertise: SocketAddr,
    pub(crate) data_path_addr: Ipv4Addr,
    /// This node's number in the Raft group, once it has one.
    pub(crate) raft_id: Option<u64>,
    /// Where managers were last known to be.
    pub(crate) managers: Vec<ManagerAddr>,
    /// The log index of the newest change to certificates that this node's follows.
    #[serde(default)]
    pub(crate) certificates_since: u64,
    /// Where the node lives whose disk this one is a copy of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) twin_of: Option<String>,
    /// The address that was first advertised, and its interface; `None` if no interface ever had it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) advertise_interface: Option<HostAddress>,
    /// The same for `data_path_addr`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) data_path_interface: Option<HostAddress>,
}

/// The directory, locked.
#[derive(Debug, Clone)]
pub(crate) struct StateDirectory {
    root: PathBuf,
    keyring: Keyring,
    level: Arc<Mutex<Level>>,
    /// Set while a smaller file may still be as it was before the newest key.
    is_behind: Arc<AtomicBool>,
    _lock: Arc<nix::fcntl::Flock<File>>,
}

impl StateDirectory {
    /// Opens or makes it. Refuses one of another format, and one that another daemon uses.
    pub(crate) fn open(root: &Path) -> anyhow::Result<Self> {
        let what = || format!("state directory {}", root.display());
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(root)
            .and_then(|()| fs::set_permissions(root, fs::Permissions::from_mode(0o700)))
            .with_context(|| {
                format!(
                    "{} cannot be used: run swarmr as root, or give --state-dir a directory that can be written",
                    what()
                )
            })?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(root.join("lock"))
            .with_context(what)?;
        let lock = nix::fcntl::Flock::lock(lock, nix::fcntl::FlockArg::LockExclusiveNonblock).map_err(|(_, _)| {
            anyhow::anyhow!(
                "{} is in use by another swarmr daemon: stop that one, or give --state-dir another directory",
                what()
            )
        })?;
        let level = read_level(&root.join(VERSION))?;
        let directory = Self {
            root: root.to_owned(),
            keyring: Keyring::load(root, level)?,
            level: Arc::new(Mutex::new(level)),
            is_behind: Arc::default(),
            _lock: Arc::new(lock),
        };
        for part in PARTS {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(root.join(part))
                .with_context(what)?;
        }
        Ok(directory)
    }

    /// What the directory is written in.
    pub(super) fn level(&self) -> Level {
        *self.level.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the directory in that level from now on, if it is not already. What is in it is still to be
    /// sealed anew.
    pub(super) fn raise_level(&self, level: Level) -> anyhow::Result<()> {
        self.set_level(level.max(self.level()))
    }

    fn set_level(&self, level: Level) -> anyhow::Result<()> {
        let mut held = self.level.lock().unwrap_or_else(PoisonError::into_inner);
        if *held != level {
            write_atomically(&self.root.join(VERSION), format!("{level}\n").as_bytes())?;
            *held = level;
        }
        self.keyring.follow_level(level);
        Ok(())
    }

    pub(super) const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    fn tls(&self) -> PathBuf {
        self.root.join("tls")
    }

    /// Keeps the certificate, with its private key under the keyring's seal.
    pub(super) fn save_identity(&self, identity: &NodeIdentity) -> anyhow::Result<()> {
        let key = self.keyring.seal_private_key(&identity.key().to_pem())?;
        identity
            .save(&self.tls(), &key)
            .context("cannot keep the certificate")
    }

    /// What was saved; the keyring must be open.
    pub(super) fn load_identity(&self) -> anyhow::Result<Option<NodeIdentity>> {
        NodeIdentity::load(&self.tls(), |key| self.keyring.open_private_key(key))
            .context("cannot read the certificate")
    }

    /// Writes the smaller files anew that are not sealed with the newest key; the manager does it with
    /// its log. Before anything else reads them.
    pub(super) fn seal_anew(&self) -> anyhow::Result<()> {
        self.is_behind.store(true, Ordering::Relaxed);
        if self.keyring.renew()? {
            // Its key goes, and may have lain here for anybody.
            remove(&self.root.join(FORMER_RAFT))?;
            for name in agent::SEALED {
                self.seal_file_anew(name)?;
            }
            if let Some(identity) = self.load_identity()? {
                self.save_identity(&identity)?;
            }
        }
        self.is_behind.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// One of the agent's.
    fn seal_file_anew(&self, name: &str) -> anyhow::Result<()> {
        let path = self.root.join("agent").join(name);
        let what = || format!("cannot seal {}", path.display());
        if !path.exists() {
            return Ok(());
        }
        let bytes = fs::read(&path).with_context(what)?;
        match self.keyring.open(name, bytes) {
            Ok(bytes) => {
                let sealed = self.keyring.seal(name, &bytes).with_context(what)?;
                write_atomically(&path, &sealed)
            }
            // To the agent it is as good as absent.
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot be read, left as it is");
                Ok(())
            }
        }
    }

    /// Gives up the former key once the log is sealed with the newest too, or there is none. Where a smaller
    /// file could not be, the next start tries it again.
    pub(super) fn settle(&self) -> anyhow::Result<()> {
        match self.is_behind.load(Ordering::Relaxed) {
            true => Ok(()),
            false => self.keyring.settle(),
        }
    }

    /// Who this node is, also while its keys are locked.
    pub(super) fn subject(&self) -> anyhow::Result<Option<PeerIdentity>> {
        NodeIdentity::saved_subject(&self.tls()).context("cannot read the certificate")
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.root.join("raft")
    }

    /// Where the log of another group is written before it takes the place of this one's.
    pub(crate) fn next_raft(&self) -> PathBuf {
        self.root.join("raft.next")
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Where a manager writes the audit trail. In the clear, for there is no secret in it and others may
    /// want to collect it.
    pub(crate) fn audit(&self) -> PathBuf {
        self.root.join("audit")
    }

    /// Where secrets and configs are mounted from memory while tasks have them.
    pub(crate) fn memory(&self) -> PathBuf {
        self.root.join("memory")
    }

    /// What the fake engine keeps of its containers; beside the parts, for an engine outlives them.
    pub(crate) fn fake_engine(&self) -> PathBuf {
        self.root.join("fake-engine")
    }

    fn settings_path(&self) -> PathBuf {
        self.root.join("node").join("settings.json")
    }

    /// What was saved, `None` for a machine that is in no cluster.
    pub(crate) fn load_settings(&self) -> anyhow::Result<Option<Settings>> {
        let path = self.settings_path();
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).with_context(|| {
                format!(
                    "{} is not what this version of swarmr writes",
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

    /// Forgets a Raft group that this node is no longer in.
    pub(crate) fn clear_raft(&self) -> anyhow::Result<()> {
        self.clear("raft")
    }

    /// Puts the log of this member in its place, if it was written beside it; what a crash left of an
    /// attempt at another goes.
    pub(crate) fn settle_raft(&self, raft_id: u64) -> anyhow::Result<()> {
        let (next, path) = (self.next_raft(), self.raft());
        if !next.exists() {
            return Ok(());
        }
        if swarmr_raft::member_of(&next) != Some(raft_id) {
            return remove(&next);
        }
        self.shelve_raft()?;
        remove(&path)?;
        fs::rename(&next, &path)
            .with_context(|| format!("cannot put {} in place", path.display()))?;
        sync(&self.root)
    }

    /// Lays the log of a group that is over aside: something may have to be looked up in it.
    pub(crate) fn shelve_raft(&self) -> anyhow::Result<()> {
        let path = self.raft();
        if swarmr_raft::member_of(&path).is_none() {
            return Ok(());
        }
        let former = self.root.join(FORMER_RAFT);
        remove(&former)?;
        fs::rename(&path, former).with_context(|| format!("cannot lay {} aside", path.display()))
    }

    /// The same for the audit trail: the group that goes on may have other records of the same numbers.
    pub(crate) fn shelve_audit(&self) -> anyhow::Result<()> {
        let former = self.root.join(FORMER_RAFT).join("audit");
        match fs::rename(self.audit(), former) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(error).context("cannot lay the audit trail aside")
            }
            _ => Ok(()),
        }
    }

    /// Forgets the cluster. What makes a start take up a place in it goes first: after a crash in
    /// between the node is in no cluster, and not in one without its keys or its log.
    pub(crate) fn clear_all(&self) -> anyhow::Result<()> {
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
        remove(&self.root.join(FORMER_RAFT))?;
        remove(&self.audit())?;
        // The directories are new, and the next cluster's files must not vanish with them.
        sync(&self.root)?;
        self.keyring.forget();
        self.is_behind.store(false, Ordering::Relaxed);
        // The next cluster may be one of an older release.
        self.set_level(Level::FIRST)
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

/// What a directory is written in; a new one is nobody's yet.
fn read_level(path: &Path) -> anyhow::Result<Level> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            write_atomically(path, format!("{}\n", Level::FIRST).as_bytes())?;
            return Ok(Level::FIRST);
        }
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let known = Level::FIRST..=Level::NEWEST;
    let level = text.trim().parse::<Level>().ok();
    let level = level.filter(|level| known.contains(level));
    level.with_context(|| {
        format!(
            "{} says level {:?}, and this swarmr understands {} to {}: run the version that was here before, or a later \
             one; to begin anew, give --state-dir an empty directory",
            path.display(),
            text.trim(),
            known.start(),
            known.end()
        )
    })
}

/// Removes a directory, if it is there.
fn remove(path: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot clear {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Writes a file whole or not at all, and makes it last.
pub(super) fn write_atomically(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let what = || format!("cannot write {}", path.display());
    let directory = path.parent().with_context(what)?;
    let mut file = tempfile::NamedTempFile::new_in(directory).with_context(what)?;
    file.write_all(bytes).with_context(what)?;
    file.as_file().sync_all().with_context(what)?;
    file.persist(path).with_context(what)?;
    sync(directory)
}

/// Makes the names in a directory last.
fn sync(directory: &Path) -> anyhow::Result<()> {
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .with_context(|| format!("cannot write {}", directory.display()))
}

#[cfg(test)]
mod tests;
