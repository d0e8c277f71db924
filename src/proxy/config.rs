//! What the proxy serves, as plain data.
//!
//! It travels as JSON between processes that may be of different releases, so unknown fields are
//! ignored and missing ones take their defaults.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    pub http_port: u16,
    pub https_port: u16,
    /// Addresses or CIDRs of the peers whose forwarding headers are believed.
    pub trusted_proxies: Vec<String>,
    pub access_log: bool,
    pub routes: Vec<Route>,
    pub certificates: Vec<Certificate>,
    /// The answers to ACME HTTP-01 challenges, by token.
    pub challenges: BTreeMap<String, String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// A name, an IP address, `*.` and a name, or `*` for all hosts without a route.
    pub host: String,
    /// A prefix that matches at segment boundaries.
    pub path: String,
    /// Whether only `path` itself matches.
    pub exact: bool,
    pub targets: Vec<Target>,
    pub sticky: bool,
    pub strip_prefix: bool,
    /// Lines in htpasswd format. An empty text admits nobody.
    pub passwords: Option<String>,
    /// Addresses or CIDRs of the clients to admit. An empty list admits all.
    pub allow: Vec<String>,
    /// The longest wait for a response's headers, counted from the last progress of the request.
    pub timeout: Option<Duration>,
    /// The longest silence within a body or an upgraded connection.
    pub idle_timeout: Option<Duration>,
    pub max_body_bytes: Option<u64>,
    /// Whether the route is also served over TLS.
    pub tls: bool,
    /// Whether plain requests are redirected to HTTPS once `host` has a certificate.
    pub redirect: bool,
}

/// One service's share of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The service's ID.
    pub service: String,
    pub weight: u32,
    /// Whether the backends speak HTTP/2 without TLS.
    pub h2c: bool,
    /// Whether requests are held while there is no backend, because the service starts on demand.
    pub wakes: bool,
    pub backends: Vec<Backend>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    /// The task's ID.
    pub task: String,
    pub address: SocketAddr,
    pub weight: u32,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The `host` of the routes that it is for.
    pub host: String,
    /// The chain and the key, in any order.
    pub pem: String,
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Route")
            .field("host", &self.host)
            .field("path", &self.path)
            .field("exact", &self.exact)
            .field("targets", &self.targets)
            .field("sticky", &self.sticky)
            .field("strip_prefix", &self.strip_prefix)
            .field("passwords", &self.passwords.as_ref().map(|_| "hidden"))
            .field("allow", &self.allow)
            .field("timeout", &self.timeout)
            .field("idle_timeout", &self.idle_timeout)
            .field("max_body_bytes", &self.max_body_bytes)
            .field("tls", &self.tls)
            .field("redirect", &self.redirect)
            .finish()
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate")
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
}
