//! The address of the local engine, as it is configured.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// The address of the local engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EngineAddress {
    /// The path of the engine's Unix socket.
    Unix(PathBuf),
    /// No engine: containers are simulated.
    Fake,
}

/// The error for a string that is not an engine address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid engine address {got:?}: expected unix:///PATH or fake")]
pub struct ParseEngineAddressError {
    got: String,
}

impl FromStr for EngineAddress {
    type Err = ParseEngineAddressError;

    fn from_str(text: &str) -> Result<Self, ParseEngineAddressError> {
        if text == "fake" {
            return Ok(Self::Fake);
        }
        text.strip_prefix("unix://")
            .filter(|path| path.starts_with('/'))
            .map(|path| Self::Unix(PathBuf::from(path)))
            .ok_or_else(|| ParseEngineAddressError {
                got: text.to_owned(),
            })
    }
}

impl fmt::Display for EngineAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Fake => f.write_str("fake"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_addresses_read_back() {
        for text in ["unix:///run/docker.sock", "fake"] {
            assert_eq!(text.parse::<EngineAddress>().unwrap().to_string(), text);
        }
        for text in ["", "unix://relative", "tcp://host:1", "/run/docker.sock"] {
            assert!(text.parse::<EngineAddress>().is_err(), "{text}");
        }
    }
}
