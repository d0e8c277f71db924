//! One HTTP route, and its defaults.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::is_dns_name;
use super::tls::is_private;
use super::{
    ANY_HOST, AcmeChallenge, BackendTls, CertificateSource, ForwardAuth, HeaderChanges, Hsts,
    RateLimit, RouteRedirect, RouteTls,
};
use crate::Nanos;
use crate::nullable::{is_default, nullable};

/// One entry of `Swarmr.Routes`: sends the requests for a host and path prefix to a port of the
/// service's tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct HttpRoute {
    /// A host name such as `shop.example.com`, or a wildcard for one label such as
    /// `*.example.com`. Case is ignored. `*` matches every host that has no route of its own.
    #[serde(deserialize_with = "nullable")]
    pub host: String,
    /// A path prefix that matches whole segments. Defaults to `/`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub path: String,
    /// The whole path must match, including a trailing slash. It wins over an equal prefix.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub exact: bool,
    /// The port on which the tasks listen. A route with `RedirectTo` has none.
    #[serde(deserialize_with = "nullable")]
    pub port: u16,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub protocol: BackendProtocol,
    /// This service's share of the requests, relative to other services with the same host and
    /// path. All of them must set a weight. A service with weight 0 gets no requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// Keeps each client on one task, with a cookie.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub sticky: bool,
    /// Removes the path prefix before forwarding a request.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub strip_prefix: bool,
    /// The name of a secret with htpasswd lines (bcrypt). Clients must authenticate as one of its
    /// users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub basic_auth: Option<String>,
    /// The client addresses or CIDR ranges that are admitted. By default, all are.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub allow: Vec<String>,
    /// How long to wait for the response's headers. Defaults to 60 s; 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Nanos>,
    /// How long a body, stream or WebSocket may be idle. Defaults to 1 h; 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_timeout: Option<Nanos>,
    /// Maximum size of a request body. By default, there is no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_body_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub tls: RouteTls,
    /// Redirects HTTP requests to HTTPS once a certificate exists. By default, routes with a
    /// certificate from ACME or from a secret do, and those with `BasicAuth` do from the start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub challenge: AcmeChallenge,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_to: Option<RouteRedirect>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub request_headers: HeaderChanges,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub response_headers: HeaderChanges,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hsts: Option<Hsts>,
    /// Compresses responses for the clients that accept it.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub compress: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth: Option<ForwardAuth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend_tls: Option<BackendTls>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The protocol that the proxy speaks to tasks. gRPC requests always use HTTP/2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum BackendProtocol {
    /// HTTP/1.1.
    #[default]
    Http,
    /// HTTP/2, without TLS unless the route has `BackendTls`.
    H2c,
}

impl HttpRoute {
    pub const TIMEOUT: Nanos = Nanos::from_secs(60);
    pub const IDLE_TIMEOUT: Nanos = Nanos::from_secs(60 * 60);

    /// Returns the host in lower case.
    pub fn host(&self) -> String {
        self.host.to_ascii_lowercase()
    }

    /// Returns the path prefix: `/`, or a path without a trailing slash. An exact path keeps that slash.
    pub fn path(&self) -> &str {
        match self.prefix() {
            "" => "/",
            prefix => prefix,
        }
    }

    /// Like [`Self::path`], but empty for `/`.
    pub(super) fn prefix(&self) -> &str {
        if self.exact && self.path != "/" {
            &self.path
        } else {
            self.path.trim_end_matches('/')
        }
    }

    /// Returns the path, followed by `$` if it is exact. It identifies the route within its host.
    pub fn pattern(&self) -> String {
        format!("{}{}", self.path(), if self.exact { "$" } else { "" })
    }

    /// Returns `HOST[/PATH]`, which identifies the route within its service. An exact path ends
    /// with `$`.
    pub fn address(&self) -> String {
        if self.exact {
            self.host() + &self.pattern()
        } else {
            self.host() + self.prefix()
        }
    }

    /// Returns a copy whose host and path are those of [`Self::host`] and [`Self::path`].
    #[must_use]
    pub fn normalized(&self) -> Self {
        Self {
            host: self.host(),
            path: self.path().to_owned(),
            ..self.clone()
        }
    }

    /// Returns where the host's certificate comes from, or `None` if the route has no TLS.
    pub fn certificate_source(&self) -> Option<CertificateSource> {
        match &self.tls {
            RouteTls::Off => None,
            RouteTls::Auto if self.host == ANY_HOST => None,
            RouteTls::Auto if is_private(&self.host()) => Some(CertificateSource::Cluster),
            RouteTls::Auto | RouteTls::Acme => Some(CertificateSource::Acme),
            RouteTls::Cluster => Some(CertificateSource::Cluster),
            RouteTls::Secret(name) => Some(CertificateSource::Secret(name.clone())),
            RouteTls::KubernetesSecret(name) => {
                Some(CertificateSource::KubernetesSecret(name.clone()))
            }
        }
    }

    /// Returns whether the route has an access rule.
    pub const fn is_protected(&self) -> bool {
        !self.allow.is_empty() || self.basic_auth.is_some() || self.forward_auth.is_some()
    }

    /// Returns whether the route gets any of its address's requests.
    pub fn takes_requests(&self) -> bool {
        self.weight != Some(0)
    }

    /// Returns the name of the service that `forward-auth` asks.
    pub fn auth_service(&self) -> Option<&str> {
        Some(&self.forward_auth.as_ref()?.service)
    }

    /// Returns whether HTTP requests are redirected to HTTPS.
    pub fn redirects(&self) -> bool {
        self.redirects_for_password() || self.redirects_for_certificate()
    }

    /// Returns whether the redirect keeps a password from crossing the network in the clear.
    pub fn redirects_for_password(&self) -> bool {
        self.basic_auth.is_some()
            && self.redirect != Some(false)
            && self.certificate_source().is_some()
            && self.host().rsplit('.').next() != Some("localhost")
    }

    /// Returns whether the route would redirect without a password. With the cluster's CA it does not by
    /// default, because clients do not trust that until it is installed. `apply` calls this.
    pub fn redirects_for_certificate(&self) -> bool {
        self.certificate_source().is_some_and(|source| {
            let is_trusted = source != CertificateSource::Cluster;
            self.redirect.unwrap_or(is_trusted)
        })
    }

    /// Returns how long to wait for the response's headers, or `None` if there is no limit.
    pub fn timeout(&self) -> Option<Nanos> {
        Some(self.timeout.unwrap_or(Self::TIMEOUT)).filter(|limit| limit.0 > 0)
    }

    /// Returns how long a body or stream may be idle, or `None` if there is no limit.
    pub fn idle_timeout(&self) -> Option<Nanos> {
        Some(self.idle_timeout.unwrap_or(Self::IDLE_TIMEOUT)).filter(|limit| limit.0 > 0)
    }

    /// Returns whether the host's certificate needs the DNS-01 challenge.
    pub fn uses_dns_challenge(&self) -> bool {
        (self.challenge == AcmeChallenge::Dns || self.host.starts_with("*."))
            && self.certificate_source() == Some(CertificateSource::Acme)
    }

    /// Returns whether the route has an option that the proxies of nodes below format level 4
    /// would ignore.
    pub fn has_extended_options(&self) -> bool {
        self.redirect_to.is_some()
            || !is_default(&self.request_headers)
            || !is_default(&self.response_headers)
            || self.hsts.is_some()
            || self.compress
            || self.rate_limit.is_some()
            || self.forward_auth.is_some()
            || self.backend_tls.is_some()
    }

    /// Returns the name for the TLS handshake with a task. It is `None` only for a route without
    /// backend TLS, or one that does not verify and whose host is not a DNS name.
    pub fn backend_name(&self) -> Option<String> {
        let name = self.backend_tls.as_ref()?.server_name.clone();
        name.or_else(|| is_dns_name(&self.host).then(|| self.host()))
    }

    /// Returns the name of the secret with the roots that the tasks' certificates are verified with.
    pub fn backend_ca(&self) -> Option<&str> {
        self.backend_tls.as_ref()?.ca.as_deref()
    }

    /// Returns the names of the secrets whose values the proxy needs, apart from its certificate.
    pub fn option_secrets(&self) -> impl Iterator<Item = &str> {
        let passwords = self.basic_auth.as_deref();
        passwords.into_iter().chain(self.backend_ca())
    }

    /// Returns the names of the secrets that the route uses, other than Kubernetes Secrets.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let certificate = match &self.tls {
            RouteTls::Secret(name) => Some(name.as_str()),
            _ => None,
        };
        self.option_secrets().chain(certificate)
    }

    /// Replaces each secret name for which `rename` returns a new one.
    pub fn rename_secrets(&mut self, rename: impl Fn(&str) -> Option<String>) {
        let certificate = match &mut self.tls {
            RouteTls::Secret(name) => Some(name),
            _ => None,
        };
        let ca = self.backend_tls.as_mut().and_then(|it| it.ca.as_mut());
        for name in self.basic_auth.iter_mut().chain(certificate).chain(ca) {
            if let Some(new) = rename(name) {
                *name = new;
            }
        }
    }

    /// Replaces the name of the authentication service if `rename` returns a new one.
    pub fn rename_auth_service(&mut self, rename: impl Fn(&str) -> Option<String>) {
        if let Some(auth) = &mut self.forward_auth
            && let Some(new) = rename(&auth.service)
        {
            auth.service = new;
        }
    }
}
