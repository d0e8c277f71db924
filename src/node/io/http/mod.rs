//! Single HTTP or HTTPS requests to servers outside the cluster.
//!
//! Requests use the proxy from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, except to loopback
//! hosts. Redirects are not followed, and only [`exchange`] reads the response's body.

// Only nodes send these requests, and on macOS reqwest would need Apple's frameworks.
#[cfg(target_os = "linux")]
mod request;

use std::fmt;
use std::str::FromStr;

use hyper::Uri;

#[cfg(target_os = "linux")]
pub use self::request::{PostError, Roots, exchange};

/// A request URL. Its path may act as a password, so only the origin is printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    is_encrypted: bool,
    /// The host and the optional port.
    authority: String,
    path: String,
}

/// An error from parsing a target URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected http://HOST[:PORT][/PATH] or https://…, without a user name or password")]
pub struct NoTarget;

impl Target {
    /// Returns the full URL, including the possibly secret path.
    pub fn reveal(&self) -> String {
        format!("{self}{}", self.path)
    }

    /// Returns this URL with `path` appended.
    #[must_use]
    pub fn below(&self, path: &str) -> Self {
        Self {
            path: format!("{}{path}", self.path.trim_end_matches('/')),
            ..self.clone()
        }
    }
}

impl FromStr for Target {
    type Err = NoTarget;

    fn from_str(text: &str) -> Result<Self, NoTarget> {
        let uri: Uri = text.parse().map_err(|_| NoTarget)?;
        let is_encrypted = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(NoTarget),
        };
        let authority = uri.authority().ok_or(NoTarget)?;
        let host = authority.host().trim_matches(['[', ']']);
        if host.is_empty() || authority.as_str().contains('@') {
            return Err(NoTarget);
        }
        // The URI parser treats an invalid port as absent, so reject it here.
        let port = authority.as_str().strip_prefix(authority.host());
        if port.is_some_and(|port| !port.is_empty()) && authority.port_u16().is_none() {
            return Err(NoTarget);
        }
        Ok(Self {
            is_encrypted,
            authority: authority.to_string(),
            // `to_string` adds the leading slash even if the URL has a query but no path.
            path: uri
                .path_and_query()
                .map_or_else(|| "/".to_owned(), |path| path.to_string()),
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
