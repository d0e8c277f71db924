//! Where a route's certificate comes from.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::parse::ParseError;

/// Domains that are reserved or commonly used for private networks (RFC 6761, 6762 and 8375).
const PRIVATE_DOMAINS: [&str; 8] = [
    "localhost",
    "test",
    "internal",
    "local",
    "lan",
    "home.arpa",
    "example",
    "invalid",
];

/// A route's TLS setting, as written.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RouteTls {
    /// The cluster's CA for private names, and ACME for all others.
    #[default]
    Auto,
    Acme,
    Cluster,
    /// The route is served only over HTTP.
    Off,
    /// The name of a secret with the certificate chain and the key, in PEM format.
    Secret(String),
    /// The name of a Kubernetes Secret in the route's namespace, with the keys `tls.crt` and
    /// `tls.key`. It may not exist yet.
    KubernetesSecret(String),
}

/// The origin of a host's certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CertificateSource {
    Acme,
    Cluster,
    Secret(String),
    #[serde(rename = "kubernetes-secret")]
    KubernetesSecret(String),
}

impl CertificateSource {
    /// Returns whether the cluster obtains and renews the certificate.
    pub const fn is_issued(&self) -> bool {
        matches!(self, Self::Acme | Self::Cluster)
    }
}

/// Returns whether no public CA would issue a certificate for a lower-case `host`.
pub(super) fn is_private(host: &str) -> bool {
    let is_under = |domain: &&str| {
        let rest = host.strip_suffix(*domain);
        rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    !host.contains('.') || host.parse::<IpAddr>().is_ok() || PRIVATE_DOMAINS.iter().any(is_under)
}

impl fmt::Display for RouteTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str("auto"),
            Self::Acme => f.write_str("acme"),
            Self::Cluster => f.write_str("cluster"),
            Self::Off => f.write_str("off"),
            Self::Secret(name) => write!(f, "secret:{name}"),
            Self::KubernetesSecret(name) => write!(f, "kubernetes-secret:{name}"),
        }
    }
}

impl FromStr for RouteTls {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        if let Some(name) = text.strip_prefix("kubernetes-secret:") {
            return Ok(Self::KubernetesSecret(name.to_owned()));
        }
        match (text, text.strip_prefix("secret:")) {
            ("auto", _) => Ok(Self::Auto),
            ("acme", _) => Ok(Self::Acme),
            ("cluster", _) => Ok(Self::Cluster),
            ("off", _) => Ok(Self::Off),
            (_, Some(name)) if !name.is_empty() => Ok(Self::Secret(name.to_owned())),
            _ => Err(ParseError::new(
                "TLS setting",
                text,
                "auto, acme, cluster, off or secret:NAME",
            )),
        }
    }
}

impl Serialize for RouteTls {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RouteTls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(de::Error::custom)
    }
}

impl fmt::Display for CertificateSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acme => f.write_str("acme"),
            Self::Cluster => f.write_str("cluster"),
            Self::Secret(name) => write!(f, "secret:{name}"),
            Self::KubernetesSecret(name) => write!(f, "kubernetes-secret:{name}"),
        }
    }
}
