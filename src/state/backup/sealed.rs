//! Authenticated encryption in chunks, which cannot be modified, omitted or reordered undetected.
//!
//! ```text
//!  0 "SWARMR BACKUP 1\n"
//! 16 a random 32-byte salt; the file's key is derived from it and the backup key
//! 48 chunks of 1 MiB, the last one shorter, each with a 16-byte tag
//! ```
//! The cipher is AES-256-GCM. A chunk's nonce consists of its number and a flag for the last chunk.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

use super::BackupKey;

const MAGIC: &[u8; 16] = b"SWARMR BACKUP 1\n";
/// Length of each file's random salt.
pub const SALT_BYTES: usize = 32;
const HEAD_BYTES: usize = MAGIC.len() + SALT_BYTES;
const PIECE_BYTES: usize = 1 << 20;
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

/// Encrypts `plain`. The salt must be unique per file.
pub(super) fn seal(
    plain: &[u8],
    key: &BackupKey,
    salt: [u8; SALT_BYTES],
) -> Result<Vec<u8>, SealedError> {
    let cipher = cipher(key, &salt)?;
    let mut sealed = Vec::with_capacity(HEAD_BYTES + plain.len() + TAG_BYTES);
    sealed.extend_from_slice(MAGIC);
    sealed.extend_from_slice(&salt);
    let last = plain.len().saturating_sub(1) / PIECE_BYTES;
    for number in 0..=last {
        let end = plain.len().min((number + 1) * PIECE_BYTES);
        let mut piece = plain[number * PIECE_BYTES..end].to_vec();
        cipher
            .seal_in_place_append_tag(nonce(number, number == last), Aad::from(MAGIC), &mut piece)
            .map_err(|_| SealedError::Library)?;
        sealed.extend_from_slice(&piece);
    }
    Ok(sealed)
}

/// Decrypts the output of [`seal`]. Fails unless all of it is intact.
pub(super) fn open(sealed: &[u8], key: &BackupKey) -> Result<Vec<u8>, SealedError> {
    let (head, mut rest) = sealed
        .split_at_checked(HEAD_BYTES)
        .filter(|(head, _)| head.starts_with(MAGIC))
        .ok_or(SealedError::NotABackup)?;
    let cipher = cipher(key, &head[MAGIC.len()..])?;
    let mut plain = Vec::with_capacity(rest.len());
    for number in 0.. {
        let (piece, after) = rest
            .split_at_checked(PIECE_BYTES + TAG_BYTES)
            .unwrap_or((rest, &[]));
        let mut piece = piece.to_vec();
        let opened = cipher.open_in_place(
            nonce(number, after.is_empty()),
            Aad::from(MAGIC),
            &mut piece,
        );
        let opened = opened.map_err(|_| match number {
            0 => SealedError::WrongKey,
            number => SealedError::Damaged(HEAD_BYTES + number * (PIECE_BYTES + TAG_BYTES)),
        })?;
        plain.extend_from_slice(opened);
        rest = after;
        if rest.is_empty() {
            break;
        }
    }
    Ok(plain)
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

    #[test]
    fn sealing_round_trips_at_any_length() {
        for length in [0, 1, PIECE_BYTES, PIECE_BYTES + 1, 3 * PIECE_BYTES] {
            let plain: Vec<u8> = (0..length).map(|byte| byte as u8).collect();
            let sealed = seal(&plain, &KEY, [9; SALT_BYTES]).unwrap();
            assert_eq!(open(&sealed, &KEY).unwrap(), plain, "{length}");
            let other = open(&sealed, &BackupKey::new([8; 32]));
            assert_eq!(other, Err(SealedError::WrongKey));
        }
    }

    #[test]
    fn nothing_can_be_changed_cut_off_or_moved() {
        let plain = [vec![1; PIECE_BYTES], vec![2; PIECE_BYTES], vec![3; 9]].concat();
        let sealed = seal(&plain, &KEY, [9; SALT_BYTES]).unwrap();
        let second = HEAD_BYTES + PIECE_BYTES + TAG_BYTES;
        let third = second + PIECE_BYTES + TAG_BYTES;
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
        moved[HEAD_BYTES..third].rotate_left(PIECE_BYTES + TAG_BYTES);
        assert_eq!(open(&moved, &KEY), Err(SealedError::WrongKey));
        let mut without = sealed;
        without.drain(second..third);
        assert_eq!(open(&without, &KEY), Err(SealedError::Damaged(second)));
    }
}
