//! The key that unlocks locked managers, in Docker's format: `SWMKEY-1-` and 32 bytes in base64.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "SWMKEY-1-";
const BYTES: usize = 32;

/// The key that decrypts a manager's data at rest. `Display` prints the key, and `Debug` redacts
/// it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct UnlockKey([u8; BYTES]);

/// An error from parsing an unlock key. It never includes the input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnlockKeyError {
    #[error(
        "invalid unlock key: expected the prefix \"SWMKEY-1-\"; run \"swarmr unlock-key\" on an unlocked \
         manager to show the key"
    )]
    Prefix,
    #[error(
        "invalid unlock key: {got} characters follow \"SWMKEY-1-\" instead of 43; was it copied whole?"
    )]
    Length { got: usize },
    #[error("invalid unlock key: only letters, digits, + and / are allowed; was it mistyped?")]
    Character,
}

impl UnlockKey {
    /// Creates a key from fresh random bits.
    pub fn from_bits(bits: [u128; 2]) -> Self {
        let mut key = [0; BYTES];
        key[..16].copy_from_slice(&bits[0].to_be_bytes());
        key[16..].copy_from_slice(&bits[1].to_be_bytes());
        Self(key)
    }

    /// Parses a key, ignoring surrounding whitespace.
    pub fn parse(text: &str) -> Result<Self, UnlockKeyError> {
        let written = text.trim().strip_prefix(PREFIX);
        let written = written.ok_or(UnlockKeyError::Prefix)?;
        let got = written.chars().count();
        if got != (BYTES * 4).div_ceil(3) {
            return Err(UnlockKeyError::Length { got });
        }
        let bytes = STANDARD_NO_PAD.decode(written).ok();
        let key = bytes.and_then(|bytes| bytes.try_into().ok());
        key.map(Self).ok_or(UnlockKeyError::Character)
    }

    /// Returns the raw bytes, for encryption and decryption.
    pub const fn expose(&self) -> &[u8; BYTES] {
        &self.0
    }
}

impl fmt::Display for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", STANDARD_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey")
    }
}

impl TryFrom<String> for UnlockKey {
    type Error = UnlockKeyError;

    fn try_from(text: String) -> Result<Self, UnlockKeyError> {
        Self::parse(&text)
    }
}

impl From<UnlockKey> for String {
    fn from(key: UnlockKey) -> Self {
        key.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_unlock_key_round_trips() {
        let text = "SWMKEY-1-7c37Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8";
        let key = UnlockKey::parse(&format!(" {text}\n")).unwrap();
        assert_eq!(key.to_string(), text);
        assert!(!format!("{key:?}").contains("7c37"));
    }

    #[test]
    fn invalid_key_is_rejected_with_the_reason() {
        let good = UnlockKey::from_bits([1, u128::MAX]).to_string();
        assert!(UnlockKey::parse(&good).is_ok());
        let error = |text: &str| UnlockKey::parse(text).unwrap_err();
        assert_eq!(error("hello"), UnlockKeyError::Prefix);
        assert_eq!(error(""), UnlockKeyError::Prefix);
        for cut in PREFIX.len()..good.len() {
            let got = cut - PREFIX.len();
            assert_eq!(error(&good[..cut]), UnlockKeyError::Length { got });
        }
        let odd = format!("{}-{}", &good[..20], &good[21..]);
        assert_eq!(error(&odd), UnlockKeyError::Character);
    }
}
