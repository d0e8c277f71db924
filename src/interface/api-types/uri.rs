//! Percent-encoding of request paths and queries.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// Returns the decoded segments of a path, without empty ones.
pub fn segments(path: &str) -> Vec<String> {
    path.split('/')
        .filter(|part| !part.is_empty())
        .map(|part| decode(part, false))
        .collect()
}

/// Decodes percent-encoding. In a query, `+` is a space. Invalid escapes are left unchanged.
pub fn decode(text: &str, in_query: bool) -> String {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    if in_query {
        decode(&text.replace('+', " "))
    } else {
        decode(text)
    }
}

/// Percent-encodes one component of a query or path. The inverse of [`decode`].
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).collect()
}
