//! The affinity cookie. It holds digests of a service's and a task's ID, so it reveals neither, and
//! every node understands it without shared state. A forged one can only choose among a route's backends.

use http::header::COOKIE;
use http::{HeaderMap, HeaderValue};
use sha2::{Digest, Sha256};

/// The target and backend that a request prefers, by their tokens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Affinity {
    pub(crate) target: u64,
    pub(crate) backend: Option<u64>,
}

pub(super) fn token(id: &str) -> u64 {
    let digest = Sha256::digest(id);
    let bytes = digest.iter().take(8);
    bytes.fold(0, |token, &byte| token << 8 | u64::from(byte))
}

/// The routes of one host need different cookies.
pub(super) fn cookie_name(path: &str) -> String {
    format!("swarmr_{:08x}", token(path) >> 32)
}

impl Affinity {
    pub(crate) fn from_cookie(headers: &HeaderMap, name: &str) -> Option<Self> {
        let lines = headers.get_all(COOKIE).into_iter();
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b';'));
        cookies.find_map(|cookie| {
            let value = cookie.trim_ascii().strip_prefix(name.as_bytes())?;
            let value = str::from_utf8(value.strip_prefix(b"=")?).ok()?;
            let (target, backend) = value.split_at_checked(16)?;
            Some(Self {
                target: u64::from_str_radix(target, 16).ok()?,
                backend: u64::from_str_radix(backend, 16).ok(),
            })
        })
    }

    /// The value of `Set-Cookie`.
    pub(crate) fn to_cookie(self, name: &str, https: bool) -> Option<HeaderValue> {
        let target = self.target;
        let backend = self.backend?;
        let secure = if https { "; Secure" } else { "" };
        format!("{name}={target:016x}{backend:016x}; Path=/; HttpOnly; SameSite=Lax{secure}")
            .try_into()
            .ok()
    }
}
