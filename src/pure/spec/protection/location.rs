//! The address of a backup destination, in the syntax of restic's repositories.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::parse::{ParseError, port_number};
use crate::validate::is_name_char;

const MAX_LENGTH: usize = 1024;
const SYNTAX: &str =
    "s3:https://HOST/BUCKET[/PREFIX], sftp://USER@HOST[:PORT]/PATH or an absolute path";

/// Where a destination stores its repositories. No part ends with a slash, or holds a credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    S3 {
        /// The scheme, host and optional port, such as `https://s3.example.com:9000`.
        endpoint: String,
        bucket: String,
        /// Empty for the root of the bucket.
        prefix: String,
    },
    Sftp {
        user: String,
        /// A name, an IPv4 address, or an IPv6 address without brackets.
        host: String,
        port: Option<u16>,
        /// As in restic, it is relative to the user's home directory unless it starts with a slash,
        /// which is then the second one after the host.
        path: String,
    },
    /// An absolute path, at which every node mounts the same shared file system.
    Path(String),
}

impl Location {
    /// Replaces the location in `text` with `placeholder`, and likewise each word that has a part of it
    /// or an IP address.
    pub fn conceal(&self, text: &str, placeholder: &str) -> String {
        let (host, path) = match self {
            Self::S3 {
                endpoint, bucket, ..
            } => (endpoint.split(['/', ':']).nth(3), format!("/{bucket}")),
            Self::Sftp { host, path, .. } => (Some(host.as_str()), format!("{path}/")),
            Self::Path(path) => (None, path.clone()),
        };
        let is_address = |part: &str| {
            part.parse::<Ipv4Addr>().is_ok()
                || host.is_some_and(|host| part == host || part.ends_with(&format!(".{host}")))
        };
        let is_revealing = |word: &str| {
            !word.starts_with(placeholder)
                && (word.contains(&path)
                    || word
                        .split(|char| !is_name_char(char))
                        .any(|part| is_address(part.trim_end_matches('.')))
                    || word
                        .split(['[', ']', '@'])
                        .any(|part| part.trim_end_matches(':').parse::<Ipv6Addr>().is_ok()))
        };
        let text = text.replace(&self.to_string(), placeholder);
        let words = text.split(' ').map(|word| {
            if is_revealing(word) {
                placeholder
            } else {
                word
            }
        });
        Vec::from_iter(words).join(" ")
    }
}

impl FromStr for Location {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let trimmed = text.trim_end_matches('/');
        let location = if text.len() > MAX_LENGTH {
            None
        } else if let Some(url) = trimmed.strip_prefix("s3:") {
            parse_s3(url)
        } else if let Some(url) = trimmed.strip_prefix("sftp://") {
            parse_sftp(url)
        } else {
            parse_path(trimmed)
        };
        location.ok_or_else(|| match without_password(text) {
            Some(redacted) => {
                let allowed = format!("{SYNTAX}, without a password or key");
                ParseError::new("location", &redacted, allowed)
            }
            None => ParseError::new("location", text, SYNTAX),
        })
    }
}

fn parse_s3(url: &str) -> Option<Location> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_once('/')?;
    split_host_and_port(authority)?;
    if !matches!(scheme, "http" | "https") || !is_url_path(path) {
        return None;
    }
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    Some(Location::S3 {
        endpoint: format!("{scheme}://{authority}"),
        bucket: bucket.to_owned(),
        prefix: prefix.to_owned(),
    })
}

fn parse_sftp(url: &str) -> Option<Location> {
    let (authority, path) = url.split_once('/')?;
    let (user, address) = authority.split_once('@')?;
    let (host, port) = split_host_and_port(address)?;
    if !is_ssh_word(user) || !is_url_path(path.strip_prefix('/').unwrap_or(path)) {
        return None;
    }
    Some(Location::Sftp {
        user: user.to_owned(),
        host: host.to_owned(),
        port,
        path: path.to_owned(),
    })
}

fn parse_path(path: &str) -> Option<Location> {
    let is_valid = is_normalized(path.strip_prefix('/')?) && !path.contains(char::is_control);
    is_valid.then(|| Location::Path(path.to_owned()))
}

fn split_host_and_port(address: &str) -> Option<(&str, Option<u16>)> {
    let (host, rest) = if let Some(bracketed) = address.strip_prefix('[') {
        let parts = bracketed.split_once(']');
        parts.filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok())?
    } else {
        let parts = address.split_at(address.find(':').unwrap_or(address.len()));
        Some(parts).filter(|(host, _)| is_ssh_word(host))?
    };
    if rest.is_empty() {
        return Some((host, None));
    }
    let port = port_number(rest.strip_prefix(':')?).ok()?;
    Some((host, Some(port)))
}

/// Returns whether `ssh` reads `word` as one name, and not as an option.
fn is_ssh_word(word: &str) -> bool {
    !word.is_empty() && !word.starts_with('-') && word.chars().all(is_name_char)
}

/// Returns whether `path` is normalized and means the same with and without URL decoding.
fn is_url_path(path: &str) -> bool {
    let is_allowed = |char: char| is_name_char(char) || matches!(char, '/' | '+' | '=' | '~');
    is_normalized(path) && path.chars().all(is_allowed)
}

fn is_normalized(relative_path: &str) -> bool {
    let mut parts = relative_path.split('/');
    parts.all(|part| !matches!(part, "" | "." | ".."))
}

/// Hides the user information of a URL that has a password, so that an error does not repeat it.
fn without_password(text: &str) -> Option<String> {
    let (scheme, rest) = text.split_once("://")?;
    let (user_information, address) = rest.rsplit_once('@')?;
    let has_password = user_information.contains(':');
    has_password.then(|| format!("{scheme}://***@{address}"))
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::S3 {
                endpoint,
                bucket,
                prefix,
            } => {
                write!(f, "s3:{endpoint}/{bucket}")?;
                if !prefix.is_empty() {
                    write!(f, "/{prefix}")?;
                }
                Ok(())
            }
            Self::Sftp {
                user,
                host,
                port,
                path,
            } => {
                if host.contains(':') {
                    write!(f, "sftp://{user}@[{host}]")?;
                } else {
                    write!(f, "sftp://{user}@{host}")?;
                }
                if let Some(port) = port {
                    write!(f, ":{port}")?;
                }
                write!(f, "/{path}")
            }
            Self::Path(path) => f.write_str(path),
        }
    }
}

impl Serialize for Location {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Location {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(de::Error::custom)
    }
}
