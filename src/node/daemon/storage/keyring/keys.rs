//! The format of `node/keys`: a node's keys, in plain text or encrypted with the unlock key.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, anyhow};
use serde::{Deserialize, Serialize};
use swarmr_raft::Seal;
use swarmr_spec::UnlockKey;
use swarmr_state::encoding::codec;

use crate::storage::disk::write_atomically;

/// The AEAD associated data of the key file, which prevents another ciphertext from being
/// substituted for it.
const ASSOCIATED_DATA: &[u8] = b"node/keys";

/// The file's content.
#[derive(Serialize, Deserialize)]
pub(super) enum Stored {
    /// Readable by anyone with access to the disk.
    Open(Keys),
    /// The encoded keys, encrypted with the unlock key.
    Locked(Vec<u8>),
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Keys {
    pub(super) data: [u8; 32],
    /// How files were encrypted before `data` became the key. Kept until all of them are
    /// re-encrypted.
    pub(super) before: Before,
    /// Whether the data key was ever written to disk unencrypted. If so, it may be recoverable from
    /// the disk even after the file is replaced.
    pub(super) lay_open: bool,
    /// The unlock key that encrypts the file.
    #[serde(skip)]
    pub(super) lock: Option<UnlockKey>,
    /// The version of the cluster object that `lock` came from. A restarting manager replays older
    /// versions from its log, which must be ignored.
    pub(super) lock_version: u64,
    /// Whether the cluster's autolock setting applies to this node. A worker's keys are never
    /// locked.
    #[serde(skip)]
    pub(super) of_manager: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Before {
    Nothing,
    Plain,
    Key([u8; 32]),
}

impl Stored {
    /// Reads the file. Returns `None` if it does not exist.
    pub(super) fn read(path: &Path) -> anyhow::Result<Option<Self>> {
        match fs::read(path) {
            Ok(bytes) => codec::decode(&bytes).map(Some).map_err(|error| {
                anyhow!(
                    "cannot read {}: {error}. It holds the encryption key for the rest of the state directory: \
                     restore the file, or start over with an empty directory",
                    path.display()
                )
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }
}

impl Keys {
    /// Generates a data key. `before` describes how the existing files are encrypted.
    pub(super) fn fresh(before: Before) -> Self {
        Self {
            data: rand::random(),
            before,
            lay_open: false,
            lock: None,
            lock_version: 0,
            of_manager: false,
        }
    }

    /// Decrypts a locked file. Returns `None` if it was encrypted with another unlock key.
    pub(super) fn unlock(sealed: &[u8], key: &UnlockKey) -> Option<Self> {
        let opened = Seal::new(key.expose()).open(ASSOCIATED_DATA, sealed).ok()?;
        // Content from a newer version that cannot be decoded is treated like a wrong key.
        let mut keys: Self = codec::decode(&opened).ok()?;
        keys.lock = Some(key.clone());
        Some(keys)
    }

    /// Replaces the file atomically and durably.
    pub(super) fn write(&mut self, path: &Path) -> anyhow::Result<()> {
        self.lay_open |= self.lock.is_none();
        let stored = match &self.lock {
            None => Stored::Open(self.clone()),
            Some(lock) => {
                let mut bytes = codec::encode(&*self)?;
                Seal::new(lock.expose()).seal(ASSOCIATED_DATA, 0, &mut bytes);
                Stored::Locked(bytes)
            }
        };
        write_atomically(path, &codec::encode(&stored)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_format_is_compatible_with_older_releases() {
        let keys = |before, lay_open| Keys {
            data: [1; 32],
            before,
            lay_open,
            lock: None,
            lock_version: 7,
            of_manager: false,
        };
        let round_trip = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
            let stored: Stored = codec::decode(bytes)?;
            Ok(codec::encode(&stored)?)
        };
        let mut group = golden::Group::open("keys", golden::Form::Named);
        for (name, stored) in [
            ("open", Stored::Open(keys(Before::Nothing, true))),
            ("from-plain", Stored::Open(keys(Before::Plain, false))),
            ("from-key", Stored::Open(keys(Before::Key([2; 32]), false))),
            ("locked", Stored::Locked(vec![3; 40])),
        ] {
            group.check_sample(name, codec::encode(&stored).unwrap(), round_trip);
        }
        group.finish();
    }
}
