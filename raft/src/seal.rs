//! Authenticated encryption at rest. Without the key, data on the disk can be neither read nor
//! modified undetected.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, Nonce, RandomizedNonceKey};

const TAG_BYTES: usize = 16;
const NONCE_BYTES: usize = 12;

/// An encryption key for AES-256-GCM-SIV with random nonces. No log grows large enough to require a
/// new key, and a repeated nonce would reveal only that two records are identical.
#[derive(Clone)]
pub struct Seal(Arc<RandomizedNonceKey>);

/// Decryption failed: the key or the associated data is wrong, or the ciphertext was modified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("decryption failed: the data was modified, moved or encrypted with a different key")]
pub struct Unopened;

impl Seal {
    pub const KEY_BYTES: usize = 32;
    /// Number of bytes that encryption adds.
    pub const EXTRA_BYTES: usize = TAG_BYTES + NONCE_BYTES;

    pub fn new(key: &[u8; Self::KEY_BYTES]) -> Self {
        let key = RandomizedNonceKey::new(&AES_256_GCM_SIV, key)
            .expect("the key has the required length");
        Self(Arc::new(key))
    }

    /// Encrypts `bytes[from..]` in place. `associated_data` is the associated data, which decryption must
    /// match.
    pub fn seal(&self, associated_data: &[u8], from: usize, bytes: &mut Vec<u8>) {
        let (nonce, tag) = self
            .0
            .seal_in_place_separate_tag(Aad::from(associated_data), &mut bytes[from..])
            .expect("in-memory data is below the AEAD size limit");
        bytes.extend_from_slice(tag.as_ref());
        bytes.extend_from_slice(nonce.as_ref());
    }

    /// Decrypts data that was encrypted with `associated_data` as its associated data.
    pub fn open(&self, associated_data: &[u8], sealed: &[u8]) -> Result<Vec<u8>, Unopened> {
        let end = sealed.len().checked_sub(NONCE_BYTES).ok_or(Unopened)?;
        let (sealed, nonce) = sealed.split_at(end);
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| Unopened)?;
        let mut bytes = sealed.to_vec();
        let opened = self
            .0
            .open_in_place(nonce, Aad::from(associated_data), &mut bytes);
        let length = opened.map_err(|_| Unopened)?.len();
        bytes.truncate(length);
        Ok(bytes)
    }
}

impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seal")
    }
}

/// The encryption settings for a member's directory.
#[derive(Clone, Debug)]
pub struct Sealing {
    pub seal: Seal,
    /// The previous encryption settings, which existing files may still use. The member re-encrypts
    /// those files with `seal` when it starts.
    pub former: Former,
}

impl Sealing {
    /// Returns whether no file is expected to need rewriting.
    pub(crate) const fn is_settled(&self) -> bool {
        matches!(self.former, Former::Nothing)
    }
}

/// The previous encryption, which is accepted in addition to the current key.
#[derive(Clone, Debug)]
pub enum Former {
    Nothing,
    /// Unencrypted files. Anyone with write access to the disk could forge these.
    Plain,
    Seal(Seal),
}

/// Decrypted bytes, and whether they were stored with the current encryption settings.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_current: bool,
}

/// The reason why stored bytes were rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OpenError {
    #[error(transparent)]
    Unopened(#[from] Unopened),
    #[error("the data is encrypted, but no key was provided")]
    NoKey,
    #[error("the data is not encrypted, but the rest of the store is")]
    NotSealed,
}

/// Decrypts stored bytes if necessary. `is_sealed` is the flag from their own header.
pub(crate) fn open(
    sealing: Option<&Sealing>,
    is_sealed: bool,
    associated_data: &[u8],
    bytes: &[u8],
) -> Result<Opened, OpenError> {
    let opened = |bytes, is_current| Opened { bytes, is_current };
    match (sealing, is_sealed) {
        (None, false) => Ok(opened(bytes.to_vec(), true)),
        (None, true) => Err(OpenError::NoKey),
        (Some(sealing), false) => match sealing.former {
            Former::Plain => Ok(opened(bytes.to_vec(), false)),
            Former::Nothing | Former::Seal(_) => Err(OpenError::NotSealed),
        },
        (Some(sealing), true) => match (sealing.seal.open(associated_data, bytes), &sealing.former)
        {
            (Ok(bytes), _) => Ok(opened(bytes, true)),
            (Err(_), Former::Seal(previous)) => {
                Ok(opened(previous.open(associated_data, bytes)?, false))
            }
            (Err(error), _) => Err(error.into()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(seal: &Seal, associated_data: &[u8]) -> Vec<u8> {
        let mut bytes = b"head: body".to_vec();
        seal.seal(associated_data, 6, &mut bytes);
        assert_eq!(bytes.len(), 10 + Seal::EXTRA_BYTES);
        assert_eq!(&bytes[..6], b"head: ");
        bytes.split_off(6)
    }

    #[test]
    fn opening_requires_intact_data_same_aad_and_key() {
        let seal = Seal::new(&[1; 32]);
        let other = Seal::new(&[2; 32]);
        let bytes = sealed(&seal, b"here");
        assert_ne!(bytes, sealed(&seal, b"here"), "a nonce was reused");
        assert_eq!(seal.open(b"here", &bytes).unwrap(), b"body");
        assert_eq!(seal.open(b"there", &bytes), Err(Unopened));
        assert_eq!(other.open(b"here", &bytes), Err(Unopened));
        for at in 0..bytes.len() {
            assert_eq!(seal.open(b"here", &bytes[..at]), Err(Unopened));
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            assert_eq!(seal.open(b"here", &bad), Err(Unopened), "byte {at}");
        }
    }

    #[test]
    fn previous_sealing_is_accepted_only_during_migration() {
        let seal = Seal::new(&[1; 32]);
        let older = Seal::new(&[2; 32]);
        let new = sealed(&seal, b"x");
        let old = sealed(&older, b"x");
        let try_all = |former| {
            let sealing = Sealing {
                seal: seal.clone(),
                former,
            };
            let open = |is_sealed, bytes| {
                let opened = open(Some(&sealing), is_sealed, b"x", bytes);
                opened.ok().map(|opened| opened.is_current)
            };
            [open(true, &new), open(true, &old), open(false, b"body")]
        };
        assert_eq!(try_all(Former::Nothing), [Some(true), None, None]);
        assert_eq!(try_all(Former::Plain), [Some(true), None, Some(false)]);
        let former = Former::Seal(older.clone());
        assert_eq!(try_all(former), [Some(true), Some(false), None]);
        assert_eq!(open(None, true, b"x", &new).unwrap_err(), OpenError::NoKey);
    }
}
