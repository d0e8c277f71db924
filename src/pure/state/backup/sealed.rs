//! Authenticated encryption in chunks, which cannot be modified, omitted or reordered undetected.
//!
//! ```text
//!  0 "SWARMR BACKUP 1\n"
//! 16 a random 32-byte salt; the file's key is derived from it and the backup key
//! 48 chunks of 1 MiB, the last one shorter, each with a 16-byte tag
//! ```
//! The cipher is AES-256-GCM. A chunk's nonce consists of its number and a flag for the last chunk.

use std::io::{self, Read, Write};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

use super::BackupKey;

const MAGIC: &[u8; 16] = b"SWARMR BACKUP 1\n";
/// Length of each file's random salt.
pub const SALT_BYTES: usize = 32;
const HEAD_BYTES: usize = MAGIC.len() + SALT_BYTES;
const CHUNK_BYTES: usize = 1 << 20;
const TAG_BYTES: usize = 16;

/// An error encrypting or decrypting a backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealedError {
    #[error("the file is not a swarmr backup, or was created by a newer version")]
    NotABackup,
    #[error("wrong backup key, or the file is damaged or truncated in its first 1 MiB")]
    WrongKey,
    #[error("the file is damaged or truncated within 1 MiB after byte {0}")]
    Damaged(usize),
    #[error("cannot encrypt or decrypt the backup: internal error in the cryptographic library")]
    Library,
}

/// Encrypts what is written to it, one chunk at a time.
pub(super) struct Sealer<'a> {
    out: &'a mut dyn Write,
    cipher: LessSafeKey,
    number: usize,
    chunk: Vec<u8>,
}

impl<'a> Sealer<'a> {
    /// The salt must be unique per file.
    pub(super) fn new(
        out: &'a mut dyn Write,
        key: &BackupKey,
        salt: [u8; SALT_BYTES],
    ) -> io::Result<Self> {
        out.write_all(&[&MAGIC[..], &salt].concat())?;
        Ok(Self {
            out,
            cipher: cipher(key, &salt).map_err(io::Error::other)?,
            number: 0,
            chunk: Vec::new(),
        })
    }

    /// Writes the last chunk, without which the file is invalid.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.seal(true)
    }

    fn seal(&mut self, is_last: bool) -> io::Result<()> {
        let nonce = nonce(self.number, is_last);
        self.cipher
            .seal_in_place_append_tag(nonce, Aad::from(MAGIC), &mut self.chunk)
            .map_err(|_| io::Error::other(SealedError::Library))?;
        self.number += 1;
        let written = self.out.write_all(&self.chunk);
        self.chunk.clear();
        written
    }
}

impl Write for Sealer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // A full chunk is known not to be the last one only when more data follows.
        if self.chunk.len() == CHUNK_BYTES && !bytes.is_empty() {
            self.seal(false)?;
        }
        let length = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..length]);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decrypts the output of a [`Sealer`]. It yields only authenticated data, and ends only after the
/// last chunk.
pub(super) struct Opener<'a> {
    sealed: &'a mut dyn Read,
    /// `None` until the file's head has been read.
    cipher: Option<LessSafeKey>,
    key: &'a BackupKey,
    number: usize,
    plain: io::Cursor<Vec<u8>>,
    /// The first byte of the next chunk, which shows that the current one is not the last.
    lookahead: Option<u8>,
    failure: Option<SealedError>,
}

impl<'a> Opener<'a> {
    pub(super) fn new(sealed: &'a mut dyn Read, key: &'a BackupKey) -> Self {
        Self {
            sealed,
            cipher: None,
            key,
            number: 0,
            plain: io::Cursor::default(),
            lookahead: None,
            failure: None,
        }
    }

    /// Returns the reason why reading failed, if the file is at fault.
    pub(super) fn failure(self) -> Option<SealedError> {
        self.failure
    }

    /// Reads and decrypts the next chunk.
    fn open(&mut self) -> io::Result<Result<(), SealedError>> {
        let mut chunk = std::mem::take(&mut self.plain).into_inner();
        let cipher = match &self.cipher {
            Some(cipher) => cipher,
            None => {
                let mut head = Vec::new();
                self.sealed.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
                let salt = head.strip_prefix(MAGIC).filter(|it| it.len() == SALT_BYTES);
                let salt = salt.ok_or(SealedError::NotABackup);
                match salt.and_then(|salt| cipher(self.key, salt)) {
                    Ok(cipher) => self.cipher.insert(cipher),
                    Err(error) => return Ok(Err(error)),
                }
            }
        };
        chunk.clear();
        chunk.extend(self.lookahead.take());
        let needed = CHUNK_BYTES + TAG_BYTES + 1;
        let missing = (needed - chunk.len()) as u64;
        self.sealed.take(missing).read_to_end(&mut chunk)?;
        if chunk.len() == needed {
            self.lookahead = chunk.pop();
        }
        let nonce = nonce(self.number, self.lookahead.is_none());
        let Ok(opened) = cipher.open_in_place(nonce, Aad::from(MAGIC), &mut chunk) else {
            return Ok(Err(match self.number {
                0 => SealedError::WrongKey,
                number => SealedError::Damaged(HEAD_BYTES + number * (CHUNK_BYTES + TAG_BYTES)),
            }));
        };
        let length = opened.len();
        chunk.truncate(length);
        self.plain = io::Cursor::new(chunk);
        self.number += 1;
        Ok(Ok(()))
    }
}

impl Read for Opener<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_used_up = self.plain.position() == self.plain.get_ref().len() as u64;
        let has_more = self.number == 0 || self.lookahead.is_some();
        if is_used_up && has_more && self.failure.is_none() {
            self.failure = self.open()?.err();
        }
        match &self.failure {
            Some(failure) => Err(io::Error::other(failure.clone())),
            None => self.plain.read(buffer),
        }
    }
}

fn cipher(key: &BackupKey, salt: &[u8]) -> Result<LessSafeKey, SealedError> {
    let derived = Salt::new(HKDF_SHA256, salt).extract(key.bytes());
    let key = derived.expand(&[MAGIC], &AES_256_GCM);
    let key: UnboundKey = key.map_err(|_| SealedError::Library)?.into();
    Ok(LessSafeKey::new(key))
}

fn nonce(number: usize, is_last: bool) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
    bytes[8] = u8::from(is_last);
    Nonce::assume_unique_for_key(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: BackupKey = BackupKey::new([7; 32]);

    fn seal(plain: &[u8], key: &BackupKey, salt: [u8; SALT_BYTES]) -> io::Result<Vec<u8>> {
        let mut sealed = Vec::new();
        let mut sealer = Sealer::new(&mut sealed, key, salt)?;
        sealer.write_all(plain)?;
        sealer.finish()?;
        Ok(sealed)
    }

    fn open(mut sealed: &[u8], key: &BackupKey) -> Result<Vec<u8>, SealedError> {
        let mut opener = Opener::new(&mut sealed, key);
        let mut plain = Vec::new();
        match opener.read_to_end(&mut plain) {
            Ok(_) => Ok(plain),
            Err(_) => Err(opener.failure().unwrap()),
        }
    }

    #[test]
    fn sealing_round_trips_at_any_length() {
        for length in [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let plain: Vec<u8> = (0..length).map(|byte| byte as u8).collect();
            let sealed = seal(&plain, &KEY, [9; SALT_BYTES]).unwrap();
            assert_eq!(open(&sealed, &KEY).unwrap(), plain, "{length}");
            let other = open(&sealed, &BackupKey::new([8; 32]));
            assert_eq!(other, Err(SealedError::WrongKey));
        }
    }

    #[test]
    fn tampering_truncation_and_reordering_are_detected() {
        let plain = [vec![1; CHUNK_BYTES], vec![2; CHUNK_BYTES], vec![3; 9]].concat();
        let sealed = seal(&plain, &KEY, [9; SALT_BYTES]).unwrap();
        let second = HEAD_BYTES + CHUNK_BYTES + TAG_BYTES;
        let third = second + CHUNK_BYTES + TAG_BYTES;
        for byte in (0..sealed.len()).step_by(65_521) {
            let mut bad = sealed.clone();
            bad[byte] ^= 1;
            let error = match byte {
                _ if byte < MAGIC.len() => SealedError::NotABackup,
                _ if byte < second => SealedError::WrongKey,
                _ if byte < third => SealedError::Damaged(second),
                _ => SealedError::Damaged(third),
            };
            assert_eq!(open(&bad, &KEY), Err(error), "byte {byte}");
        }
        for (end, error) in [
            (0, SealedError::NotABackup),
            (HEAD_BYTES, SealedError::WrongKey),
            (second, SealedError::WrongKey),
            (third, SealedError::Damaged(second)),
            (sealed.len() - 1, SealedError::Damaged(third)),
        ] {
            assert_eq!(open(&sealed[..end], &KEY), Err(error), "cut at {end}");
        }
        let mut moved = sealed.clone();
        moved[HEAD_BYTES..third].rotate_left(CHUNK_BYTES + TAG_BYTES);
        assert_eq!(open(&moved, &KEY), Err(SealedError::WrongKey));
        let mut without = sealed;
        without.drain(second..third);
        assert_eq!(open(&without, &KEY), Err(SealedError::Damaged(second)));
    }
}
