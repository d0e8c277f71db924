//! Entry points for tests/fuzz. Each returns `Some` if the input was accepted, and panics on a bug.

use http::{HeaderMap, HeaderValue};

use crate::host::Host;
use crate::passwords::{Passwords, credentials};
use crate::path::{Path, Prefix};
use crate::repair::Repair;
use crate::request::compress::accepts_gzip;
use crate::request::forwarded::client_behind;
use crate::server::proxy_protocol::{self, Start};
use crate::table::{Affinity, Networks};

/// A route's path and a request's path, separated by a space.
pub fn path(bytes: &[u8]) -> Option<()> {
    let (prefix, raw) = str::from_utf8(bytes).ok()?.split_once(' ')?;
    let prefix = Prefix::parse(prefix)?;
    let path = Path::parse(raw)?;
    let may_be_under = path.may_be_under(&prefix);
    if path.is_under(&prefix) {
        assert!(may_be_under);
        for strip in [false, true] {
            let sent = path.for_backend(&prefix, strip);
            let sent = sent.as_deref().unwrap_or(raw);
            assert!(!sent.starts_with("//"));
            assert!(!sent.split('/').any(|segment| matches!(segment, "." | "..")));
            assert!(Path::parse(sent).is_some_and(|sent| strip || sent.is_under(&prefix)));
        }
    }
    Some(())
}

/// The value of each header that the proxy reads.
pub fn header(bytes: &[u8]) -> Option<()> {
    let value = HeaderValue::from_bytes(bytes).ok()?;
    if Host::parse(bytes).is_some() {
        assert!(!bytes.iter().any(|byte| b"\"\\/@;, ".contains(byte)));
    }
    credentials(&value);
    let trusted = Networks::parse(&["10.0.0.0/8".to_owned()], drop);
    for name in [
        "x-forwarded-for",
        "forwarded",
        "x-real-ip",
        "cookie",
        "accept-encoding",
    ] {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.clone());
        client_behind([10, 0, 0, 1].into(), &headers, &trusted);
        Affinity::from_cookie(&headers, "a");
        accepts_gzip(&headers);
    }
    Some(())
}

/// What an HTTP/1 client sends.
pub fn head(bytes: &[u8]) -> Option<()> {
    repair(Repair::http1, bytes)
}

/// What an HTTP/2 client sends after its preface.
pub fn frames(bytes: &[u8]) -> Option<()> {
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    repair(Repair::http2, &[&preface[..], bytes].concat())
}

/// The result must not depend on how the input is split into reads. Returns `Some` if it was repaired.
fn repair(new: fn() -> Repair, bytes: &[u8]) -> Option<()> {
    let whole = new().apply(bytes, usize::MAX);
    for read_size in [1, 7] {
        assert_eq!(new().apply(bytes, read_size), whole);
    }
    (whole != bytes).then_some(())
}

/// The start of a load balancer's connection. A header must end where it says, and no sooner.
pub fn proxy_header(bytes: &[u8]) -> Option<()> {
    let parsed = proxy_protocol::parse(bytes)?;
    let Start::Header { length, .. } = parsed else {
        return None;
    };
    assert_eq!(proxy_protocol::parse(&bytes[..length]), Some(parsed));
    let shorter = proxy_protocol::parse(&bytes[..length - 1]);
    assert_eq!(shorter, Some(Start::Incomplete));
    Some(())
}

/// An htpasswd file.
pub fn passwords(bytes: &[u8]) -> Option<()> {
    Passwords::parse(str::from_utf8(bytes).ok()?).ok().map(drop)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        /// Random bytes would rarely reach these combinations.
        #[test]
        fn a_forwarded_path_stays_under_its_prefix(
            input in r"(/a|/\.|/%2F){0,2} (/|/a|/%61|\.|%2e|%2f|%25|;|\\){1,10}",
        ) {
            super::path(input.as_bytes());
        }
    }
}
