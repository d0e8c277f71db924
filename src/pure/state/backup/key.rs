//! The backup key: 256 random bits, with a text form that can be copied.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

const PREFIX: &str = "SWMBAK-1-";

/// The key that encrypts a backup. Only [`BackupKey::reveal`] prints it.
#[derive(Clone, PartialEq, Eq)]
pub struct BackupKey([u8; 32]);

/// The text is not a valid backup key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid backup key: expected {PREFIX} followed by 43 characters")]
pub struct InvalidKey;

impl BackupKey {
    /// Creates a key from newly generated random bytes.
    pub const fn new(random: [u8; 32]) -> Self {
        Self(random)
    }

    /// Returns the key's text form, for the user to store.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(self.0))
    }

    pub const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupKey").finish_non_exhaustive()
    }
}

impl FromStr for BackupKey {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(InvalidKey)?;
        let bytes = URL_SAFE_NO_PAD.decode(digits).map_err(|_| InvalidKey)?;
        bytes.try_into().map(Self).map_err(|_| InvalidKey)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_key_round_trips_and_is_redacted() {
        let key = BackupKey::new([7; 32]);
        assert_eq!(format!("{}\n", key.reveal()).parse(), Ok(key.clone()));
        assert!(!format!("{key:?}").contains(&key.reveal()[9..]));
        for text in ["", "SWMBAK-1-", "SWMKEY-1-abc", &key.reveal()[..20]] {
            assert_eq!(text.parse::<BackupKey>(), Err(InvalidKey), "{text:?}");
        }
    }
}
