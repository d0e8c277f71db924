//! Request paths: the normal form that routes match, and the form that backends receive.
//!
//! A backend must not understand a path as belonging to a route other than the one whose rules were
//! applied. So it receives the path with dot segments resolved and the route's prefix in its normal
//! spelling. The rest keeps its encoding and its repeated slashes, which applications rely on.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

/// What RFC 3986 does not allow in a path. A `%` in a key already starts an escape.
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

pub(crate) struct Path<'a> {
    /// As sent, with dot segments resolved.
    resolved: Cow<'a, str>,
    /// Without empty segments, and decoded except for `%2F` and `%25`.
    key: Cow<'a, [u8]>,
    /// The first place in `key` that only some servers take for the end of a segment.
    ambiguous_at: Option<usize>,
    /// Whether those servers would find a dot segment, as in `/a/..;/b`.
    pub(crate) hides_dot_segment: bool,
}

/// A route's path. The root is empty.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Prefix {
    key: Vec<u8>,
    segments: usize,
    extent: Extent,
    /// Percent-encoded where a URI needs it.
    pub(crate) text: String,
}

/// The paths that a [`Prefix`] matches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Subtree,
    Exact { has_trailing_slash: bool },
}

impl<'a> Path<'a> {
    pub(crate) fn parse(raw: &'a str) -> Option<Self> {
        let segments = raw.strip_prefix('/')?;
        let bytes = raw.as_bytes();
        let is_normal = !bytes
            .windows(2)
            .any(|pair| matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\' | b';']));
        if is_normal {
            return Some(Self {
                resolved: Cow::Borrowed(raw),
                key: Cow::Borrowed(bytes),
                ambiguous_at: None,
                hides_dot_segment: false,
            });
        }

        let mut kept: Vec<(&str, Vec<u8>)> = Vec::new();
        let mut segments = segments.split('/').peekable();
        while let Some(segment) = segments.next() {
            let decoded = decode(segment)?;
            if !is_dot_segment(&decoded) {
                kept.push((segment, decoded));
                continue;
            }
            if decoded == b".." {
                kept.pop();
            }
            if segments.peek().is_none() {
                kept.push(("", Vec::new()));
            }
        }
        let mut resolved = String::new();
        let mut key = Vec::new();
        for (segment, decoded) in kept {
            resolved.push('/');
            resolved.push_str(segment);
            if !decoded.is_empty() {
                key.push(b'/');
                key.extend(decoded);
            }
        }
        let ambiguous_at = (0..key.len()).find(|&at| ambiguous_separator(&key[at..]).is_some());
        Some(Self {
            hides_dot_segment: ambiguous_at.is_some() && hides_dot_segment(&key),
            resolved: Cow::Owned(resolved),
            key: Cow::Owned(key),
            ambiguous_at,
        })
    }

    pub(crate) fn is_under(&self, prefix: &Prefix) -> bool {
        match prefix.extent {
            Extent::Subtree => {
                self.key.starts_with(&prefix.key) && is_boundary(&self.key, prefix.key.len())
            }
            Extent::Exact { has_trailing_slash } => {
                self.key.strip_suffix(b"/").unwrap_or(&self.key) == prefix.key.as_slice()
                    && self.resolved.ends_with('/') == has_trailing_slash
            }
        }
    }

    /// Whether a server that ignores case, or that has more separators than `/`, could find this path
    /// under the prefix.
    pub(crate) fn may_be_under(&self, prefix: &Prefix) -> bool {
        // Many servers ignore a trailing slash, so an exact path also matches its other form.
        let own = self.key.strip_suffix(b"/").unwrap_or(&self.key);
        let is_clear = self.ambiguous_at.is_none();
        if prefix.is_exact() && is_clear {
            return own.eq_ignore_ascii_case(&prefix.key);
        }
        let starts_with = |whole: &[u8], start: &[u8]| {
            let found = whole.get(..start.len());
            found.is_some_and(|found| found.eq_ignore_ascii_case(start))
                && is_boundary(whole, start.len())
        };
        self.hides_dot_segment
            || starts_with(&self.key, &prefix.key)
            || self.ambiguous_at.is_some_and(|at| {
                let clear = &self.key[..at];
                starts_with(&prefix.key, clear.strip_suffix(b"/").unwrap_or(clear))
            })
    }

    /// What follows a prefix that the path is under. It is empty, or starts with a slash.
    pub(crate) fn after(&self, prefix: &Prefix) -> &str {
        let mut rest = &*self.resolved;
        for _ in 0..prefix.segments {
            rest = rest.trim_start_matches('/');
            rest = &rest[rest.find('/').unwrap_or(rest.len())..];
        }
        rest
    }

    /// The path for the backend of a route that it is under, or `None` if it goes as it was sent.
    pub(crate) fn for_backend(&self, prefix: &Prefix, strip: bool) -> Option<String> {
        if !strip && matches!(self.resolved, Cow::Borrowed(_)) {
            return None;
        }
        let rest = self.after(prefix);
        Some(if strip || prefix.segments == 0 {
            // URL parsers take what follows two leading slashes for a host.
            format!("/{}", rest.trim_start_matches('/'))
        } else {
            format!("{}{rest}", prefix.text)
        })
    }
}

impl Prefix {
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let path = Path::parse(if path.is_empty() { "/" } else { path })?;
        let key = path.key.strip_suffix(b"/").unwrap_or(&path.key).to_vec();
        if key.contains(&0) {
            return None;
        }
        let text: String = percent_encode(&key, ESCAPED).collect();
        Some(Self {
            segments: text.matches('/').count(),
            extent: Extent::Subtree,
            key,
            text,
        })
    }

    /// Like [`Self::parse`], for a route that matches only this path.
    pub(crate) fn parse_exact(path: &str) -> Option<Self> {
        let has_trailing_slash = path.is_empty() || path.ends_with('/');
        Some(Self {
            extent: Extent::Exact { has_trailing_slash },
            ..Self::parse(path)?
        })
    }

    pub(crate) fn is_exact(&self) -> bool {
        self.extent != Extent::Subtree
    }

    pub(crate) fn segments(&self) -> usize {
        self.segments
    }
}

fn is_boundary(key: &[u8], at: usize) -> bool {
    key.get(at).is_none_or(|&byte| byte == b'/')
}

fn is_dot_segment(segment: &[u8]) -> bool {
    matches!(segment, b"." | b"..")
}

/// The length of the separator at the start of `key`, if it is one that servers disagree about.
fn ambiguous_separator(key: &[u8]) -> Option<usize> {
    match key {
        [b'\\' | b';', ..] => Some(1),
        [b'%', b'2', b'F', ..] => Some(3),
        _ => None,
    }
}

fn hides_dot_segment(key: &[u8]) -> bool {
    let mut start = 0;
    for at in 0..key.len() {
        if let Some(length) = ambiguous_separator(&key[at..]).or((key[at] == b'/').then_some(1)) {
            if is_dot_segment(&key[start..at]) {
                return true;
            }
            start = at + length;
        }
    }
    is_dot_segment(&key[start..])
}

fn decode(segment: &str) -> Option<Vec<u8>> {
    let mut decoded = Vec::with_capacity(segment.len());
    let mut bytes = segment.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            decoded.push(byte);
            continue;
        }
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        match u8::try_from(digit()? * 16 + digit()?).ok()? {
            0 => return None,
            b'/' => decoded.extend(b"%2F"),
            b'%' => decoded.extend(b"%25"),
            byte => decoded.push(byte),
        }
    }
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forwarded(path: &str, prefix: &str, strip: bool) -> Option<String> {
        let parsed = Path::parse(path).unwrap();
        let prefix = Prefix::parse(prefix).unwrap();
        let rewritten = || parsed.for_backend(&prefix, strip);
        parsed
            .is_under(&prefix)
            .then(|| rewritten().unwrap_or(path.to_owned()))
    }

    #[test]
    fn backends_get_the_prefix_in_normal_form_and_the_rest_as_sent() {
        for (path, prefix, kept, stripped) in [
            ("/", "/", "/", "/"),
            ("/a", "/a", "/a", "/"),
            ("/a/", "/a", "/a/", "/"),
            ("//%61//b%2fc//d", "/a", "/a//b%2fc//d", "/b%2fc//d"),
            ("/x/%2e%2E/a/./b/..", "/a", "/a/", "/"),
            ("/../..", "", "/", "/"),
            ("//x/y", "/", "/x/y", "/x/y"),
            ("/a//b/c", "/a/b/", "/a/b/c", "/c"),
            ("/%c3%a9/.x", "/é", "/%C3%A9/.x", "/.x"),
        ] {
            assert_eq!(forwarded(path, prefix, false).as_deref(), Some(kept));
            assert_eq!(forwarded(path, prefix, true).as_deref(), Some(stripped));
        }
    }

    #[test]
    fn prefixes_match_whole_segments() {
        for path in ["/ab", "/", "/A", "/a%2Fb", "/a/..", "/%2561"] {
            assert_eq!(forwarded(path, "/a", false), None, "{path}");
        }
    }

    #[test]
    fn malformed_paths_are_refused() {
        for path in ["", "*", "a", "/%", "/%4", "/%zz", "/a%00"] {
            assert!(Path::parse(path).is_none(), "{path}");
        }
    }

    #[test]
    fn other_readings_of_a_path_are_recognised() {
        let prefix = Prefix::parse("/a/b").unwrap();
        let may = |path| Path::parse(path).unwrap().may_be_under(&prefix);
        for path in [
            "/A/b/c",
            "/a%2fb",
            "/a/b;x",
            "/a;x%2Fy/b",
            "/;/a/b",
            "/a\\b",
            "/x/..;/a/b",
            "/x%2F..%5Ca/b",
        ] {
            assert!(may(path), "{path}");
        }
        for path in ["/a/c%2Fb", "/a/bc;x", "/x;y", "/a", "/x/a..%2Fb"] {
            assert!(!may(path), "{path}");
        }
    }
}
