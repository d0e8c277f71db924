//! Host names: parsing the one in a request, and looking it up among exact names and wildcards.

use std::borrow::Cow;
use std::collections::HashMap;
use std::net::Ipv6Addr;

/// The value of `Host` or `:authority`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Host<'a> {
    /// In lower case, without a trailing dot or brackets.
    pub(crate) name: Cow<'a, str>,
    pub(crate) port: Option<u16>,
}

impl<'a> Host<'a> {
    /// Accepts only characters that are safe to repeat in `Location` and `Forwarded`.
    pub(crate) fn parse(value: &'a [u8]) -> Option<Self> {
        let value = str::from_utf8(value).ok()?;
        let (name, rest) = if let Some(bracketed) = value.strip_prefix('[') {
            let (address, rest) = bracketed.split_once(']')?;
            (address.parse::<Ipv6Addr>().ok()?.to_string().into(), rest)
        } else {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
            let end = value.bytes().position(|byte| !is_allowed(byte));
            let (name, rest) = value.split_at(end.unwrap_or(value.len()));
            let name = name.strip_suffix('.').unwrap_or(name);
            if name.is_empty() || name.starts_with('.') || name.ends_with('.') {
                return None;
            }
            if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
                (Cow::Owned(name.to_ascii_lowercase()), rest)
            } else {
                (Cow::Borrowed(name), rest)
            }
        };
        let port = match rest.strip_prefix(':') {
            None if rest.is_empty() => None,
            Some("") => None,
            Some(digits) if !digits.starts_with('+') => Some(digits.parse().ok()?),
            _ => return None,
        };
        Some(Self { name, port })
    }

    /// The authority of a URL on this host.
    pub(crate) fn with_port(&self, port: Option<u16>) -> String {
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        if self.name.contains(':') {
            format!("[{}]{port}", self.name)
        } else {
            format!("{}{port}", self.name)
        }
    }
}

/// Values by host pattern. A wildcard is stored without its `*`, so that a lookup needs no copy.
pub(crate) struct ByHost<T>(HashMap<String, T>);

impl<T> Default for ByHost<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

fn key(pattern: &str) -> String {
    let name = pattern.trim_start_matches(['*', '[']);
    let name = name.trim_end_matches(['.', ']']);
    match name.parse::<Ipv6Addr>() {
        Ok(address) => address.to_string(),
        Err(_) => name.to_ascii_lowercase(),
    }
}

impl<T> ByHost<T> {
    pub(crate) fn insert(&mut self, pattern: &str, value: T) {
        self.0.insert(key(pattern), value);
    }

    pub(crate) fn get_or_default(&mut self, pattern: &str) -> &mut T
    where
        T: Default,
    {
        self.0.entry(key(pattern)).or_default()
    }

    /// The value of exactly this pattern.
    pub(crate) fn get(&self, pattern: &str) -> Option<&T> {
        self.0.get(&key(pattern))
    }

    /// The values that apply to a normalised name: its own, then that of the wildcard for its first label.
    pub(crate) fn matching<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a T> {
        let wildcard = std::iter::once_with(move || self.0.get(&name[name.find('.')?..]));
        self.0.get(name).into_iter().chain(wildcard.flatten())
    }

    /// Like [`Self::matching`], but falls back to the pattern `*`, whose key is empty.
    pub(crate) fn matching_or_any<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a T> {
        let mut found = self.matching(name);
        let first = found.next().or_else(|| self.0.get(""));
        first.into_iter().chain(found)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> + Clone {
        self.0.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_normalised() {
        for (value, name, port) in [
            ("a.test", "a.test", None),
            ("A.Test.:8080", "a.test", Some(8080)),
            ("a.test:", "a.test", None),
            ("[0:0::1]:80", "::1", Some(80)),
        ] {
            let name = name.into();
            assert_eq!(Host::parse(value.as_bytes()), Some(Host { name, port }));
        }
    }

    #[test]
    fn malformed_hosts_are_refused() {
        for value in [
            "", ".", ".test", "a..", "*.test", "u@a.test", "a/b", "a b", "a\"", "a:+1", "a:65536",
            "a:1:2", "[::1", "[a]", "[::1]x", "é",
        ] {
            assert_eq!(Host::parse(value.as_bytes()), None, "{value}");
        }
    }
}
