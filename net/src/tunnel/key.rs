//! WireGuard's X25519 keys.

use std::fmt;
use std::str::FromStr;

use boringtun::x25519;
use rand::Rng;
use serde::{Deserialize, Serialize};
use thiserror::Error;

const LENGTH: usize = 32;

/// A private key. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PrivateKey([u8; LENGTH]);

/// The public key by which peers identify a host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PublicKey([u8; LENGTH]);

/// A string is not a valid key.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid tunnel key: expected {} hexadecimal digits", 2 * LENGTH)]
pub struct KeyError;

impl PrivateKey {
    /// Generates a random key.
    pub fn generate() -> Self {
        let mut bytes = [0; LENGTH];
        rand::rng().fill_bytes(&mut bytes);
        Self(bytes)
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(x25519::PublicKey::from(&self.secret()).to_bytes())
    }

    pub(super) const fn bytes(&self) -> [u8; LENGTH] {
        self.0
    }

    pub(super) fn secret(&self) -> x25519::StaticSecret {
        x25519::StaticSecret::from(self.0)
    }
}

impl PublicKey {
    pub(super) fn point(self) -> x25519::PublicKey {
        x25519::PublicKey::from(self.0)
    }

    pub(super) const fn bytes(self) -> [u8; LENGTH] {
        self.0
    }

    /// Returns a prefix that is long enough to identify the key.
    pub(super) fn short(self) -> String {
        self.to_string()[..8].to_owned()
    }

    pub(super) const fn from_bytes(bytes: [u8; LENGTH]) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKey(of {})", self.public())
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<PrivateKey> for String {
    fn from(key: PrivateKey) -> Self {
        PublicKey(key.0).to_string()
    }
}

impl From<PublicKey> for String {
    fn from(key: PublicKey) -> Self {
        key.to_string()
    }
}

impl TryFrom<String> for PrivateKey {
    type Error = KeyError;

    fn try_from(text: String) -> Result<Self, KeyError> {
        parse(&text).map(Self)
    }
}

impl TryFrom<String> for PublicKey {
    type Error = KeyError;

    fn try_from(text: String) -> Result<Self, KeyError> {
        parse(&text).map(Self)
    }
}

impl FromStr for PrivateKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        parse(text).map(Self)
    }
}

impl FromStr for PublicKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        parse(text).map(Self)
    }
}

fn parse(text: &str) -> Result<[u8; LENGTH], KeyError> {
    let mut bytes = [0; LENGTH];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| KeyError)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip() {
        let key = PrivateKey::generate();
        let text = String::from(key.clone());
        assert_eq!(text.parse::<PrivateKey>().unwrap(), key);
        let public = key.public();
        assert_eq!(public.to_string().parse::<PublicKey>().unwrap(), public);
        assert_ne!(PrivateKey::generate().public(), public);
    }

    #[test]
    fn invalid_keys_are_rejected() {
        for text in ["", "00", &"g".repeat(64), &"é".repeat(32), &"0".repeat(65)] {
            assert_eq!(text.parse::<PublicKey>(), Err(KeyError), "{text:?}");
        }
    }

    #[test]
    fn debug_redacts_the_private_key() {
        let key = PrivateKey::generate();
        let debug_text = format!("{key:?}");
        assert!(!debug_text.contains(&String::from(key)));
    }
}
