//! Backup destinations: a location and the credentials that open it.

use serde::{Deserialize, Serialize};

use super::Location;
use crate::parse::ParseError;
use crate::secret::SecretPayload;
use crate::validate::is_name_char;

const MAX_NAME_LENGTH: usize = 63;
/// The limit of a password, an access key or a region.
const MAX_LINE_BYTES: usize = 1 << 10;
/// The limit of a certificate bundle, an SSH key or a list of host keys.
const MAX_FILE_BYTES: usize = 64 << 10;

/// A place that stores backups. It holds secrets, so it cannot be serialized as text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DestinationSpec {
    pub location: Location,
    /// Encrypts the repositories. It is one line, without the line break.
    pub password: SecretPayload,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
    /// One line, without the line break.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_access_key: Option<SecretPayload>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The certificates in PEM format that an S3 server is verified against.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_certificate: Option<String>,
    /// A private key without a passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh_key: Option<SecretPayload>,
    /// The SFTP server's host keys, in the format of OpenSSH's `known_hosts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_hosts: Option<String>,
}

/// The reason why a destination is invalid. It never holds a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DestinationError {
    #[error("{kind} destination needs {flag}")]
    Missing {
        kind: &'static str,
        flag: &'static str,
    },
    #[error("{flag} applies only to {kind} destination; remove it")]
    Unused {
        kind: &'static str,
        flag: &'static str,
    },
    #[error(
        "invalid {flag}: expected one line of 1 to 1024 bytes of text, without spaces at its ends"
    )]
    InvalidLine { flag: &'static str },
    #[error("invalid {flag}: expected {expected}, in at most 64 KiB")]
    InvalidFile {
        flag: &'static str,
        expected: &'static str,
    },
}

/// The kind of location that a setting applies to.
struct Scope {
    kind: &'static str,
    applies: bool,
}

impl Scope {
    fn allow<T>(&self, flag: &'static str, value: Option<T>) -> Result<(), DestinationError> {
        if value.is_some() && !self.applies {
            let kind = self.kind;
            return Err(DestinationError::Unused { kind, flag });
        }
        Ok(())
    }

    fn require<T>(&self, flag: &'static str, value: Option<T>) -> Result<(), DestinationError> {
        if value.is_none() && self.applies {
            let kind = self.kind;
            return Err(DestinationError::Missing { kind, flag });
        }
        self.allow(flag, value)
    }
}

impl DestinationSpec {
    /// Returns a destination that has no credential except its password.
    pub const fn new(location: Location, password: SecretPayload) -> Self {
        Self {
            location,
            password,
            access_key_id: None,
            secret_access_key: None,
            region: None,
            ca_certificate: None,
            ssh_key: None,
            known_hosts: None,
        }
    }

    /// Checks that it has exactly the credentials that its location uses, and their form.
    pub fn validate(&self) -> Result<(), DestinationError> {
        self.validate_presence()?;
        check_line("--password-file", self.password.expose())?;
        if let Some(id) = &self.access_key_id {
            check_line("--access-key-id", id.as_bytes())?;
        }
        if let Some(key) = &self.secret_access_key {
            check_line("--secret-key-file", key.expose())?;
        }
        if let Some(region) = &self.region {
            check_line("--region", region.as_bytes())?;
        }
        if let Some(pem) = &self.ca_certificate {
            let expected = "certificates in PEM format";
            check_file("--ca-file", pem.as_bytes(), "CERTIFICATE-----", expected)?;
        }
        if let Some(key) = &self.ssh_key {
            let expected = "a private key, not a .pub file";
            check_file("--ssh-key-file", key.expose(), "PRIVATE KEY-----", expected)?;
        }
        if let Some(hosts) = &self.known_hosts {
            let expected = "the server's host keys, as ssh-keyscan prints them";
            check_file("--known-hosts-file", hosts.as_bytes(), " ", expected)?;
        }
        Ok(())
    }

    fn validate_presence(&self) -> Result<(), DestinationError> {
        // Without keys, restic would look for those of the host, which differ between nodes.
        let s3 = Scope {
            kind: "an S3",
            applies: matches!(self.location, Location::S3 { .. }),
        };
        s3.require("--access-key-id", self.access_key_id.as_ref())?;
        s3.require("--secret-key-file", self.secret_access_key.as_ref())?;
        s3.allow("--region", self.region.as_ref())?;
        let https = Scope {
            kind: "an s3:https://",
            applies: matches!(
                &self.location,
                Location::S3 { endpoint, .. } if endpoint.starts_with("https:")
            ),
        };
        https.allow("--ca-file", self.ca_certificate.as_ref())?;
        let sftp = Scope {
            kind: "an SFTP",
            applies: matches!(self.location, Location::Sftp { .. }),
        };
        sftp.require("--ssh-key-file", self.ssh_key.as_ref())?;
        sftp.require("--known-hosts-file", self.known_hosts.as_ref())
    }
}

/// restic trims a password that it reads from a file, but not one from its environment. A trimmed
/// line therefore opens the repository either way.
fn check_line(flag: &'static str, bytes: &[u8]) -> Result<(), DestinationError> {
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    let is_valid = (1..=MAX_LINE_BYTES).contains(&text.len())
        && text.trim() == text
        && !text.starts_with('\u{feff}')
        && !text.contains(char::is_control);
    if is_valid {
        Ok(())
    } else {
        Err(DestinationError::InvalidLine { flag })
    }
}

fn check_file(
    flag: &'static str,
    bytes: &[u8],
    marker: &str,
    expected: &'static str,
) -> Result<(), DestinationError> {
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    if text.len() <= MAX_FILE_BYTES && text.trim().contains(marker) {
        Ok(())
    } else {
        Err(DestinationError::InvalidFile { flag, expected })
    }
}

pub fn validate_destination_name(name: &str) -> Result<(), ParseError> {
    let is_valid = name.len() <= MAX_NAME_LENGTH
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(is_name_char);
    if is_valid {
        return Ok(());
    }
    let allowed = format!(
        "1 to {MAX_NAME_LENGTH} characters from a-z, A-Z, 0-9, _, . and -, starting with a letter or digit"
    );
    Err(ParseError::new("destination name", name, allowed))
}
