//! What the proxy serves, as plain data.
//!
//! It travels as JSON between processes that may be of different releases, so unknown fields are
//! ignored and missing ones take their defaults. A field that must not be ignored needs a new [`VERSION`].

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Each process reports this, so that it gets no route with an option that it does not know. Version 0
/// lacks [`Options`], [`BackendTls`] and the PROXY protocol, version 1 lacks [`Readiness`], and version 2
/// the maintenance page.
pub(crate) const VERSION: u32 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// Both ports are 0 while there are no routes.
    pub http_port: u16,
    pub https_port: u16,
    /// Addresses or CIDRs of the peers whose forwarding headers are believed.
    pub trusted_proxies: Vec<String>,
    /// Addresses or CIDRs of the peers whose connections may start with a header of the PROXY protocol.
    pub proxy_protocol_from: Vec<String>,
    pub access_log: bool,
    pub routes: Vec<Route>,
    pub certificates: Vec<Certificate>,
    /// The answers to ACME HTTP-01 challenges, by token.
    pub challenges: BTreeMap<String, String>,
    pub readiness: Option<Readiness>,
}

/// The answer to `GET /ready`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Readiness {
    pub port: u16,
    /// Why the node should get no requests, whatever the state of the other nodes.
    pub unready_reason: Option<String>,
    /// The node's fault score. Its lowest bit means that the node is out of touch with the cluster.
    pub score: u8,
    /// Whether other nodes count as better targets while most of them do not answer.
    pub presumes_better_nodes: bool,
    /// An IPv4 address of this host that accepts connections only while its data path is intact.
    pub resolver: Option<SocketAddr>,
    /// The readiness endpoints of some other nodes.
    pub other_nodes: Vec<SocketAddr>,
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
    pub options: Options,
    /// Whether the requests that it admits get the maintenance page.
    pub maintenance: bool,
}

/// The options of a route that cost its requests extra work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    pub redirect_to: Option<Redirect>,
    pub request_headers: HeaderChanges,
    pub response_headers: HeaderChanges,
    /// The value of `Strict-Transport-Security`.
    pub hsts: Option<String>,
    pub compress: bool,
    pub rate_limit: Option<RateLimit>,
    pub forward_auth: Option<ForwardAuth>,
}

/// The parts that are missing are taken from the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Redirect {
    pub status: u16,
    pub scheme: Option<String>,
    /// `HOST[:PORT]`.
    pub authority: Option<String>,
    /// Replaces the route's prefix, unless it is empty.
    pub path: String,
    /// Whether nothing of the request's path and query is kept.
    pub drop_path: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeaderChanges {
    pub set: BTreeMap<String, String>,
    pub remove: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    pub requests: u32,
    pub period: Duration,
    pub burst: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardAuth {
    /// The authentication service. Without backends, every request is refused.
    pub target: Target,
    /// With its query.
    pub path: String,
    /// The headers that are copied from its response to the request.
    pub headers: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackendTls {
    /// The trusted certificates, as PEM.
    pub roots: String,
    /// Whether any certificate is accepted.
    pub insecure: bool,
    /// Defaults to each backend's address.
    pub server_name: Option<String>,
}

/// One service's share of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The service's ID.
    pub service: String,
    pub weight: u32,
    /// Whether the backends speak HTTP/2.
    pub h2c: bool,
    pub tls: Option<BackendTls>,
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

impl Readiness {
    /// The score of a node that serves nothing.
    pub const WORST_SCORE: u8 = u8::MAX;
}

impl Config {
    pub(crate) fn ready_port(&self) -> Option<u16> {
        self.readiness.as_ref().map(|it| it.port)
    }

    /// Returns whether a process of `version` may get the socket of `port`. An older one would serve
    /// the routes on the readiness port.
    pub(crate) fn may_pass_port(&self, port: u16, version: u32) -> bool {
        version >= 2 || self.ready_port() != Some(port)
    }

    /// What a process of an older `version` may serve, or `None` if that is this configuration.
    pub(crate) fn for_version(&self, version: u32) -> Option<Self> {
        let is_new = |route: &Route| {
            let has_options = route.options != Options::default()
                || route.targets.iter().any(|it| it.tls.is_some());
            (version < 1 && has_options) || (version < 3 && route.maintenance)
        };
        let drops_protocol = version < 1 && !self.proxy_protocol_from.is_empty();
        if !drops_protocol && !self.routes.iter().any(is_new) {
            return None;
        }
        let mut config = self.clone();
        if drops_protocol {
            config.proxy_protocol_from.clear();
        }
        for route in config.routes.iter_mut().filter(|route| is_new(route)) {
            route.close();
        }
        Some(config)
    }
}

impl Route {
    /// Makes the route answer 503. Leaving it out would give its requests to a shorter route, which may
    /// lead to the same application. The allow-list makes it count as protected for ambiguous paths.
    pub(crate) fn close(&mut self) {
        self.targets.clear();
        self.options = Options::default();
        if self.allow.is_empty() {
            self.allow = vec!["0.0.0.0/0".to_owned(), "::/0".to_owned()];
        }
    }
}

/// The values are left out, because they may be tokens.
impl fmt::Debug for HeaderChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeaderChanges")
            .field("set", &self.set.keys())
            .field("remove", &self.remove)
            .finish()
    }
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
            .field("options", &self.options)
            .field("maintenance", &self.maintenance)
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
