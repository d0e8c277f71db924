//! A node's dial address: an IP address, or a name that is resolved on each dial.

use std::fmt;
use std::net::SocketAddr;

/// `host:port`, where the host is an IPv4 address, an IPv6 address in brackets,
/// or a name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address(String);

impl Address {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Resolves the address, using the system resolver for names.
    pub(crate) async fn resolve(&self) -> Result<Vec<SocketAddr>, String> {
        if let Ok(address) = self.0.parse() {
            return Ok(vec![address]);
        }
        let found: Vec<SocketAddr> = tokio::net::lookup_host(&self.0)
            .await
            .map_err(|error| format!("cannot resolve the host name: {error}"))?
            .collect();
        if found.is_empty() {
            return Err("the host name resolves to no address".to_owned());
        }
        Ok(found)
    }
}

impl From<&str> for Address {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl From<String> for Address {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self(address.to_string())
    }
}

impl From<&Self> for Address {
    fn from(address: &Self) -> Self {
        address.clone()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
