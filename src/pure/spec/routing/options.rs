//! The options of a route that need format level 4.
//!
//! They are new fields and never new variants of released enums, because a node of an older release
//! must still be able to decode its assignment.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::nullable::{is_default, nullable};

/// Answers a route's requests with a redirect, instead of forwarding them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteRedirect {
    /// `[SCHEME://]HOST[:PORT][/PATH]` or `/PATH`. What it omits is taken from the request. A path
    /// replaces the route's prefix, and the rest of the request's path and its query are kept.
    #[serde(deserialize_with = "nullable")]
    pub target: String,
    /// 301, 302, 303, 307 or 308. Defaults to 308.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Keeps nothing of the request's path and query. The target may then have its own query.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub drop_path: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The parts of [`RouteRedirect::target`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedirectTarget<'a> {
    pub scheme: Option<&'a str>,
    /// `HOST[:PORT]`.
    pub authority: Option<&'a str>,
    /// Empty, or starts with `/`.
    pub path: &'a str,
}

impl RouteRedirect {
    pub const STATUS: u16 = 308;

    pub fn status(&self) -> u16 {
        self.status.unwrap_or(Self::STATUS)
    }

    /// Replaces a status that browsers remember by its temporary counterpart.
    pub fn make_temporary(&mut self) {
        self.status = Some(match self.status() {
            301 => 302,
            308 => 307,
            temporary => temporary,
        });
    }

    pub fn parts(&self) -> RedirectTarget<'_> {
        let target = self.target.as_str();
        let (scheme, rest) = match target.split_once("://") {
            Some((scheme, rest)) if !scheme.contains('/') => (Some(scheme), rest),
            _ => (None, target),
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        RedirectTarget {
            scheme,
            authority: Some(authority).filter(|it| !it.is_empty()),
            path,
        }
    }
}

/// Changes to the headers of requests or responses. Names are compared without case.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct HeaderChanges {
    /// Each value replaces all values of its header.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub set: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub remove: Vec<String>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The `Strict-Transport-Security` header (RFC 6797) of a route's responses over HTTPS.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Hsts {
    /// Defaults to 365 days. 0 makes browsers forget the host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age: Option<Nanos>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub subdomains: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub preload: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Hsts {
    pub const MAX_AGE: Nanos = Nanos::from_secs(365 * 24 * 60 * 60);

    pub fn header_value(&self) -> String {
        let seconds = self.max_age.unwrap_or(Self::MAX_AGE).to_std().as_secs();
        let mut value = format!("max-age={seconds}");
        if self.subdomains {
            value.push_str("; includeSubDomains");
        }
        if self.preload {
            value.push_str("; preload");
        }
        value
    }
}

/// The rate of requests that each node accepts from one client address.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RateLimit {
    /// The number of requests in each period, on average.
    #[serde(deserialize_with = "nullable")]
    pub requests: u32,
    /// Defaults to 1 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<Nanos>,
    /// The number of requests that may arrive at once. Defaults to `Requests`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u32>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl RateLimit {
    pub const PERIOD: Nanos = Nanos::from_secs(1);

    pub fn period(&self) -> Nanos {
        self.period.unwrap_or(Self::PERIOD)
    }

    pub fn burst(&self) -> u32 {
        self.burst.unwrap_or(self.requests)
    }
}

/// A service that decides about each request before it is forwarded. A 2xx status admits the
/// request, and any other response goes to the client.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ForwardAuth {
    /// The name of a service or selector service in the route's namespace.
    #[serde(deserialize_with = "nullable")]
    pub service: String,
    #[serde(deserialize_with = "nullable")]
    pub port: u16,
    /// The path that is requested, with its query. Defaults to `/`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub path: String,
    /// The headers that are copied from its response to the request. The client's own are removed.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub headers: Vec<String>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl ForwardAuth {
    pub fn path(&self) -> &str {
        if self.path.is_empty() {
            "/"
        } else {
            &self.path
        }
    }
}

/// TLS between the proxy and the tasks. Exactly one of `Ca` and `Insecure` is set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackendTls {
    /// The name of a secret with the root certificates that are trusted, in PEM format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Accepts any certificate.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub insecure: bool,
    /// The name that is sent in the handshake, and that the certificate must cover. Defaults to the
    /// route's host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The way in which the cluster proves to an ACME server that it controls a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AcmeChallenge {
    /// DNS-01 for wildcards, and HTTP-01 for all other hosts.
    #[default]
    Auto,
    /// DNS-01, through the cluster's DNS provider.
    Dns,
}
