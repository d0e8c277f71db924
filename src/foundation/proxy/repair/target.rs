//! Request targets that `http::Uri` cannot hold, such as those with a quote in their query.
//!
//! hyper gets `*` in their place, and the target in a header. A client's own `*` is moved in the same
//! way, so a client cannot use that header to show a proxy in front another target than this one.

use bytes::Bytes;
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderName, Uri};
use percent_encoding::percent_encode_byte;

use crate::refusal::Refusal;

pub(super) const PLACEHOLDER: &str = "*";
pub(super) const HEADER: &str = "swarmr-target";
/// Some servers take these Latin-1 characters for white space, and so read `/admin\xA0` as `/admin`.
const LATIN1_SPACES: [u8; 2] = [0x85, 0xA0];

fn needs_encoding(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)
}

/// Whether a target must travel in the header. One with a control character stays, and is refused.
pub(super) fn must_move(target: &[u8]) -> bool {
    let is_refused = || str::from_utf8(target).is_err() || Uri::try_from(target).is_err();
    target == PLACEHOLDER.as_bytes()
        || (target.iter().any(|&byte| needs_encoding(byte))
            && target.iter().all(|&byte| byte > b' ' && byte != 0x7F)
            && is_refused())
}

fn encode(bytes: &[u8]) -> String {
    let mut encoded = String::with_capacity(bytes.len());
    for &byte in bytes {
        if needs_encoding(byte) {
            encoded.push_str(percent_encode_byte(byte));
        } else {
            encoded.push(char::from(byte));
        }
    }
    encoded
}

/// A target that was moved, as the client sent it.
pub(crate) struct SentTarget(Vec<u8>);

impl SentTarget {
    /// If the request's target was moved, puts it back in percent-encoded form.
    pub(crate) fn restore(head: &mut Parts) -> Result<Option<Self>, Refusal> {
        if head.uri.path() != PLACEHOLDER {
            return Ok(None);
        }
        let name = HeaderName::from_static(HEADER);
        let is_single = head.headers.get_all(&name).iter().count() == 1;
        let value = head.headers.remove(&name).filter(|_| is_single);
        let value = value.ok_or(Refusal::BAD_PATH)?;
        let without_fragment = value.as_bytes().split(|&byte| byte == b'#').next();
        let sent = without_fragment.unwrap_or_default();
        head.uri = with_target(&head.uri, encode(sent)).ok_or(Refusal::BAD_PATH)?;
        Ok(Some(Self(sent.to_vec())))
    }

    /// The target for a backend, given the path that the route has decided on.
    pub(crate) fn for_backend(&self, path: &str) -> Bytes {
        let query_at = self.0.iter().position(|&byte| byte == b'?');
        let (sent_path, query) = self.0.split_at(query_at.unwrap_or(self.0.len()));
        let has_space = sent_path.iter().any(|byte| LATIN1_SPACES.contains(byte));
        if !has_space && encode(sent_path) == path {
            Bytes::copy_from_slice(&self.0)
        } else {
            [path.as_bytes(), query].concat().into()
        }
    }
}

/// HTTP/2 sends the scheme and the authority apart from the target.
fn with_target(uri: &Uri, target: String) -> Option<Uri> {
    if uri.authority().is_none() {
        return Uri::try_from(target).ok();
    }
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(target).ok()?);
    Uri::from_parts(parts).ok()
}
