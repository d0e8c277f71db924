//! The cluster's settings for serving routes.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::HttpRoute;
use super::check::{is_dns_name, problem, range_problems};
use super::check_options::{is_authority, unknown_fields};
use crate::nullable::{is_default, nullable};
use crate::validate::{Problem, is_name_char, quoted};

const MAX_URL_LENGTH: usize = 2_048;
/// The maximum length of an address in SMTP (RFC 5321, section 4.5.3.1.3).
const MAX_EMAIL_LENGTH: usize = 254;
pub(super) const MAX_ROOT_BYTES: usize = 32 << 10;
const MAX_NAME_LENGTH: usize = 64;
pub(super) const MAX_RESOLVERS: usize = 8;

/// `Swarmr.Routing` in the cluster spec.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Routing {
    /// The domain under which `swarmr run` names services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// A host name for which the remote API's port serves the web UI with a certificate from ACME.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ui_host: Option<String>,
    /// The port on which every node serves HTTP. Defaults to 80.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_port: Option<u16>,
    /// The port on which every node serves HTTPS. Defaults to 443.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_port: Option<u16>,
    /// The addresses or CIDR ranges of proxies whose `Forwarded` and `X-Forwarded-*` headers are
    /// trusted.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub trusted_proxies: Vec<String>,
    /// The addresses or CIDR ranges of load balancers whose connections may start with a header of
    /// the PROXY protocol.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub proxy_protocol_from: Vec<String>,
    /// Logs every routed request.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub access_log: bool,
    /// The URL of the ACME directory. Defaults to that of Let's Encrypt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_directory: Option<String>,
    /// The contact address of the ACME account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_email: Option<String>,
    /// The root certificates, in PEM format, by which the ACME server's own TLS is trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_root: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_dns: Option<AcmeDns>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The DNS provider through which `lego` answers DNS-01 challenges.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct AcmeDns {
    /// lego's code for the provider, such as `cloudflare`.
    #[serde(deserialize_with = "nullable")]
    pub provider: String,
    /// The name of a secret with the provider's environment variables, as lines of `NAME=VALUE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The DNS servers, as `HOST[:PORT]`, that lego queries. Defaults to those of the leader's host.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub resolvers: Vec<String>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl AcmeDns {
    fn problems(&self) -> Vec<Problem> {
        let mut found = unknown_fields("AcmeDns", &self.other);
        let is_name = |name: &str| {
            name.len() <= MAX_NAME_LENGTH
                && name.starts_with(|it: char| it.is_ascii_alphanumeric())
                && name.chars().all(is_name_char)
        };
        // That provider waits for a person at a terminal.
        if !is_name(&self.provider) || self.provider == "manual" {
            let got = quoted(&self.provider);
            let expected = "one of lego's DNS providers, other than manual";
            let fix = "set --acme-dns to a code that \"lego dnshelp\" lists";
            found.push(problem("AcmeDns.Provider", got, expected, fix));
        }
        // The text is not quoted, because it could be the credentials themselves.
        if self.secret.as_deref().is_some_and(|it| !is_name(it)) {
            let got = "another text".to_owned();
            let expected = "the name of a secret";
            let fix = "create one with swarmr secret create";
            found.push(problem("AcmeDns.Secret", got, expected, fix));
        }
        let is_server = |it: &String| {
            is_authority(it) || it.parse::<SocketAddr>().is_ok() || it.parse::<IpAddr>().is_ok()
        };
        if self.resolvers.len() > MAX_RESOLVERS || !self.resolvers.iter().all(is_server) {
            let got = quoted(&self.resolvers.join(" "));
            let expected = format!("at most {MAX_RESOLVERS} DNS servers, each as HOST[:PORT]");
            let fix = "use a server such as 192.0.2.53";
            found.push(problem("AcmeDns.Resolvers", got, &expected, fix));
        }
        found
    }
}

impl Routing {
    pub const HTTP_PORT: u16 = 80;
    pub const HTTPS_PORT: u16 = 443;
    pub const ACME_DIRECTORY: &str = "https://acme-v02.api.letsencrypt.org/directory";

    pub fn http_port(&self) -> u16 {
        self.http_port.unwrap_or(Self::HTTP_PORT)
    }

    pub fn https_port(&self) -> u16 {
        self.https_port.unwrap_or(Self::HTTPS_PORT)
    }

    pub fn acme_directory(&self) -> &str {
        let directory = self.acme_directory.as_deref();
        directory.unwrap_or(Self::ACME_DIRECTORY)
    }

    /// Returns the name of the secret with the DNS provider's credentials.
    pub fn dns_secret(&self) -> Option<&str> {
        self.acme_dns.as_ref()?.secret.as_deref()
    }

    /// Returns the URL at which clients reach a route, without a trailing slash.
    pub fn url(&self, route: &HttpRoute) -> String {
        let (scheme, port, default_port) = if route.redirects() {
            ("https", self.https_port(), Self::HTTPS_PORT)
        } else {
            ("http", self.http_port(), Self::HTTP_PORT)
        };
        let host = route.host();
        let path = route.prefix();
        if port == default_port {
            format!("{scheme}://{host}{path}")
        } else {
            format!("{scheme}://{host}:{port}{path}")
        }
    }

    /// Returns all validation errors. `api_port` is the port of the remote API, if it is enabled.
    pub(crate) fn problems(&self, api_port: Option<u16>) -> Vec<Problem> {
        let unknown = self.other.keys().map(|name| {
            let fix = "remove it, or upgrade swarmr on this manager";
            problem(name, quoted(name), "a setting that this version knows", fix)
        });
        let mut found: Vec<Problem> = unknown.collect();
        if let Some(domain) = self.domain.as_deref().filter(|it| !is_dns_name(it)) {
            let expected = "a DNS name without a wildcard or port";
            let fix = "use a domain such as apps.example.com";
            found.push(problem("Domain", quoted(domain), expected, fix));
        }
        found.extend(self.port_problems(api_port));
        found.extend(range_problems("TrustedProxies", &self.trusted_proxies));
        let balancers = &self.proxy_protocol_from;
        found.extend(range_problems("ProxyProtocolFrom", balancers));
        found.extend(self.acme_problems());
        found.extend(self.acme_dns.iter().flat_map(AcmeDns::problems));
        for problem in &mut found {
            problem.field.insert_str(0, "Swarmr.Routing.");
        }
        found
    }

    fn port_problems(&self, api_port: Option<u16>) -> Vec<Problem> {
        let mut problems = Vec::new();
        let fix = "choose another port";
        for (field, port) in [("HttpPort", self.http_port), ("HttpsPort", self.https_port)] {
            let (port, expected) = match port {
                Some(0) => (0, "a port from 1 to 65535"),
                Some(port) if Some(port) == api_port => {
                    (port, "a port other than the remote API's")
                }
                _ => continue,
            };
            problems.push(problem(field, port.to_string(), expected, fix));
        }
        if problems.is_empty() && self.http_port() == self.https_port() {
            let got = self.https_port();
            let expected = "different ports for HTTP and HTTPS";
            problems.push(problem("HttpsPort", got.to_string(), expected, fix));
        }
        problems
    }

    fn acme_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let directory = self.acme_directory.as_deref();
        if let Some(url) = directory.filter(|url| !is_https_url(url)) {
            let expected = "an https:// URL without credentials";
            let fix = "use the URL of the ACME server's directory";
            // Everything up to an @ could be a password.
            let redacted = quoted(url.rsplit('@').next().unwrap_or_default());
            problems.push(problem("AcmeDirectory", redacted, expected, fix));
        }
        if let Some(email) = self.acme_email.as_deref().filter(|it| !is_email(it)) {
            let fix = "use an address such as ops@example.com";
            problems.push(problem("AcmeEmail", quoted(email), "an email address", fix));
        }
        // The text is not quoted, because it could contain a private key.
        if let Some(pem) = self.acme_root.as_deref().filter(|it| !is_certificates(it)) {
            problems.push(problem(
                "AcmeRoot",
                format!("{} bytes", pem.len()),
                &format!("only certificates in PEM format, at most {MAX_ROOT_BYTES} bytes"),
                "use the CA's root certificate without its key",
            ));
        }
        problems
    }
}

/// ACME requires HTTPS (RFC 8555, section 6.1).
fn is_https_url(url: &str) -> bool {
    let rest = url.strip_prefix("https://");
    let authority = rest.and_then(|rest| rest.split(['/', '?', '#']).next());
    authority.is_some_and(|it| !it.is_empty() && !it.starts_with(':') && !it.contains('@'))
        && url.len() <= MAX_URL_LENGTH
        && url.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Accepts one address that a `mailto:` URL can hold unescaped (RFC 8555, section 7.3).
fn is_email(text: &str) -> bool {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-._+~!$'*".contains(char);
    let is_address = |(user, domain): (&str, &str)| {
        !user.is_empty() && user.chars().all(is_allowed) && is_dns_name(domain)
    };
    text.len() <= MAX_EMAIL_LENGTH && text.split_once('@').is_some_and(is_address)
}

/// Checks only the PEM labels. A key must be refused, because every viewer can read the cluster
/// spec.
fn is_certificates(pem: &str) -> bool {
    let certificates = pem.matches("-----BEGIN CERTIFICATE-----").count();
    pem.len() <= MAX_ROOT_BYTES
        && certificates > 0
        && pem.matches("-----BEGIN ").count() == certificates
        && pem.matches("-----END CERTIFICATE-----").count() == certificates
}
