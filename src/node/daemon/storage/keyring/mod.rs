//! The encryption keys for the state directory, stored in one file.
//!
//! One data key encrypts the log, the snapshots, the certificate's private key and the agent's
//! files. It is stored in `node/keys`, and only that file is encrypted with the cluster's unlock
//! key, if there is one. Locking, rotating the unlock key and disabling the lock therefore each
//! replace one small file atomically.

mod following;
pub(crate) mod fuzzing;
mod keys;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::bail;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::{Mutex, MutexGuard};
use swarmr_agent::Vault;
use swarmr_raft::{Former, Seal, Sealing};
use swarmr_spec::UnlockKey;
use swarmr_state::{ClusterVersion, Feature};

use self::keys::{Before, Keys, Stored};

pub(crate) use self::following::{follow, follow_autolock};

/// The AEAD associated data of the private key, which prevents another ciphertext from being
/// substituted for it.
const PRIVATE_KEY: &str = "tls/node.pem";

/// The prefix of a file that is encrypted as a whole. No other file here starts with it.
const MAGIC: &[u8] = b"SEALED 1\n";

const BEGIN: &str = "-----BEGIN SEALED PRIVATE KEY-----\n";
const END: &str = "\n-----END SEALED PRIVATE KEY-----\n";

/// Advice for an operator whose state directory is incomplete.
const RECOVERY_ADVICE: &str =
    "restore the whole state directory from one point in time, or start over with an empty one";

/// The unlock key does not decrypt this node's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrongKey;

/// This node's keys. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Keyring {
    path: PathBuf,
    /// Paths whose existence shows that a Raft log or a certificate is stored. If either exists
    /// before any keys do, the directory has unencrypted files.
    data_markers: [PathBuf; 2],
    key_state: Arc<Mutex<KeyState>>,
}

enum KeyState {
    /// Nothing is encrypted, because the node may still be downgraded to a release without
    /// encryption.
    Disabled,
    /// No keys have been needed yet.
    Nothing,
    /// The encrypted keys, as stored in the file.
    Locked(Vec<u8>),
    Open(Box<Keys>),
}

impl std::fmt::Debug for KeyState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Disabled => "Unwanted",
            Self::Nothing => "Nothing",
            Self::Locked(_) => "Locked",
            Self::Open(_) => "Open",
        })
    }
}

impl KeyState {
    /// Returns the state for a directory without keys.
    fn without_keys(level: ClusterVersion) -> Self {
        if level.supports(Feature::EncryptionAtRest) {
            Self::Nothing
        } else {
            Self::Disabled
        }
    }
}

impl Keyring {
    /// Loads the existing keys. New keys are created only when they are needed.
    pub(crate) fn load(root: &Path, level: ClusterVersion) -> anyhow::Result<Self> {
        let path = root.join("node").join("keys");
        let key_state = match Stored::read(&path)? {
            Some(Stored::Open(keys)) => KeyState::Open(Box::new(keys)),
            Some(Stored::Locked(sealed)) => KeyState::Locked(sealed),
            None => KeyState::without_keys(level),
        };
        Ok(Self {
            path,
            data_markers: [root.join("raft/FORMAT"), root.join(PRIVATE_KEY)],
            key_state: Arc::new(Mutex::new(key_state)),
        })
    }

    /// Returns whether the unlock key is needed before anything else can be read.
    pub(crate) fn is_locked(&self) -> bool {
        matches!(*self.key_state(), KeyState::Locked(_))
    }

    /// Returns whether everything is encrypted with the newest key.
    pub(crate) fn is_reencrypted(&self) -> bool {
        matches!(&*self.key_state(), KeyState::Open(keys) if keys.before == Before::Nothing)
    }

    /// Enables or disables key creation according to the directory's level. Existing keys are
    /// unaffected.
    pub(crate) fn apply_level(&self, level: ClusterVersion) {
        let mut key_state = self.key_state();
        if matches!(*key_state, KeyState::Disabled | KeyState::Nothing) {
            *key_state = KeyState::without_keys(level);
        }
    }

    /// Unlocks the keys for the lifetime of this process.
    pub(crate) fn unlock(&self, key: &UnlockKey) -> Result<(), WrongKey> {
        let mut key_state = self.key_state();
        match &*key_state {
            KeyState::Disabled | KeyState::Nothing => Err(WrongKey),
            KeyState::Open(keys) if keys.lock.as_ref() == Some(key) => Ok(()),
            KeyState::Open(_) => Err(WrongKey),
            KeyState::Locked(sealed) => {
                let keys = Keys::unlock(sealed, key).ok_or(WrongKey)?;
                *key_state = KeyState::Open(Box::new(keys));
                Ok(())
            }
        }
    }

    /// Applies the autolock setting from `version` of the cluster object. The change is durable
    /// when this returns.
    pub(crate) fn follow(&self, lock: Option<&UnlockKey>, version: u64) -> anyhow::Result<()> {
        let mut key_state = self.key_state();
        let KeyState::Open(keys) = &mut *key_state else {
            return Ok(());
        };
        if !keys.of_manager || version <= keys.lock_version {
            return Ok(());
        }
        let mut changed = (**keys).clone();
        changed.lock_version = version;
        if changed.lock.as_ref() != lock {
            changed.lock = lock.cloned();
            changed.write(&self.path)?;
            let locked = changed.lock.is_some();
            tracing::info!(
                locked,
                "applied the cluster's autolock setting to this manager's keys"
            );
        }
        **keys = changed;
        Ok(())
    }

    /// Creates the first data key. If autolock is on and the data key was ever stored unencrypted,
    /// replaces that key. Returns whether some files may not use the newest key.
    pub(crate) fn renew(&self) -> anyhow::Result<bool> {
        self.change(|keys| {
            if keys.lock.is_some() && keys.lay_open && keys.before == Before::Nothing {
                keys.before = Before::Key(keys.data);
                keys.data = rand::random();
                keys.lay_open = false;
            }
        })?;
        let has_older = self.with_keys(|keys| keys.before != Before::Nothing)?;
        Ok(has_older == Some(true))
    }

    /// Returns the encryption settings for a manager's Raft log, or `None` if encryption is
    /// disabled. After this call, the cluster's autolock setting applies to the keys.
    pub(crate) fn sealing(&self) -> anyhow::Result<Option<Sealing>> {
        self.change(|keys| keys.of_manager = true)?;
        self.with_keys(|keys| Sealing {
            seal: Seal::new(&keys.data),
            former: match &keys.before {
                Before::Nothing => Former::Nothing,
                Before::Plain => Former::Plain,
                Before::Key(key) => Former::Seal(Seal::new(key)),
            },
        })
    }

    /// Records that everything is encrypted with the newest key.
    pub(crate) fn discard_previous_key(&self) -> anyhow::Result<()> {
        self.change(|keys| keys.before = Before::Nothing)
    }

    /// Removes the lock when a manager becomes a worker. Workers start unattended and hold no
    /// cluster state.
    pub(crate) fn remove_lock(&self) -> anyhow::Result<()> {
        self.change(|keys| {
            keys.of_manager = false;
            keys.lock = None;
            keys.lock_version = 0;
        })
    }

    /// Drops the keys of a cluster that this node has left.
    pub(crate) fn forget(&self) {
        *self.key_state() = KeyState::Nothing;
    }

    /// Returns the stored form of a private key.
    pub(crate) fn seal_private_key(&self, pem: &str) -> anyhow::Result<String> {
        let sealed = self.seal(PRIVATE_KEY, pem.as_bytes())?;
        Ok(if sealed.starts_with(MAGIC) {
            format!("{BEGIN}{}{END}", STANDARD.encode(sealed))
        } else {
            pem.to_owned()
        })
    }

    /// Decodes a stored private key, including one written before encryption was enabled.
    pub(crate) fn open_private_key(&self, written: &str) -> Result<String, String> {
        let sealed = written.strip_prefix(BEGIN);
        let Some(sealed) = sealed.and_then(|rest| rest.strip_suffix(END)) else {
            return Ok(written.to_owned());
        };
        let bytes = STANDARD.decode(sealed).map_err(|error| error.to_string())?;
        let pem = self
            .open(PRIVATE_KEY, bytes)
            .map_err(|error| error.to_string())?;
        String::from_utf8(pem).map_err(|error| error.to_string())
    }

    fn key_state(&self) -> MutexGuard<'_, KeyState> {
        self.key_state.lock()
    }

    /// Calls `read` on the keys. Returns `None` if encryption is disabled.
    fn with_keys<T>(&self, read: impl FnOnce(&Keys) -> T) -> anyhow::Result<Option<T>> {
        self.change(|_| {})?;
        match &*self.key_state() {
            KeyState::Open(keys) => Ok(Some(read(keys))),
            KeyState::Disabled => Ok(None),
            KeyState::Nothing | KeyState::Locked(_) => bail!("this node's keys are locked"),
        }
    }

    /// Applies `change` to the keys, on disk first and then in memory. Creates the keys if
    /// necessary. Does nothing if encryption is disabled.
    fn change(&self, change: impl FnOnce(&mut Keys)) -> anyhow::Result<()> {
        let mut key_state = self.key_state();
        let before = match &*key_state {
            KeyState::Disabled => return Ok(()),
            KeyState::Open(keys) => Some((**keys).clone()),
            KeyState::Nothing => None,
            KeyState::Locked(_) => bail!("this node's keys are locked"),
        };
        let mut changed = before.clone().unwrap_or_else(|| {
            Keys::fresh(if self.data_markers.iter().any(|path| path.exists()) {
                Before::Plain
            } else {
                Before::Nothing
            })
        });
        change(&mut changed);
        if before.as_ref() != Some(&changed) {
            changed.write(&self.path)?;
            *key_state = KeyState::Open(Box::new(changed));
        }
        Ok(())
    }
}

impl Vault for Keyring {
    fn seal(&self, name: &str, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let seal = self.with_keys(|keys| Seal::new(&keys.data));
        let Some(seal) = seal.map_err(io::Error::other)? else {
            return Ok(bytes.to_vec());
        };
        let mut sealed = [MAGIC, bytes].concat();
        seal.seal(name.as_bytes(), MAGIC.len(), &mut sealed);
        Ok(sealed)
    }

    fn open(&self, name: &str, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(sealed) = bytes.strip_prefix(MAGIC) else {
            return Ok(bytes);
        };
        let path = self.path.display();
        let key_state = self.key_state();
        let keys = match &*key_state {
            KeyState::Open(keys) => keys,
            KeyState::Locked(_) => {
                let reason = format!("the key file {path} is locked: run swarmr unlock");
                return Err(io::Error::other(reason));
            }
            KeyState::Disabled | KeyState::Nothing => {
                let reason = format!("the key file {path} is missing: {RECOVERY_ADVICE}");
                return Err(io::Error::other(reason));
            }
        };
        let open = |key| Seal::new(key).open(name.as_bytes(), sealed);
        let opened = match (open(&keys.data), &keys.before) {
            (Err(_), Before::Key(key)) => open(key),
            (opened, _) => opened,
        };
        opened.map_err(|error| {
            let reason =
                format!("{error}. The key file {path} may not belong to it: {RECOVERY_ADVICE}");
            io::Error::new(io::ErrorKind::InvalidData, reason)
        })
    }
}

#[cfg(test)]
mod tests;
