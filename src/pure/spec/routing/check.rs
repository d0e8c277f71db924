//! Validates a single route. The rules that involve its service are in `validate`.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

use super::{ANY_HOST, CertificateSource, HttpRoute, MAX_ADDRESS_RANGES, MAX_WEIGHT, RouteTls};
use crate::remote::is_host;
use crate::validate::{Problem, is_name_char, quoted};

pub(super) const MAX_PATH_LENGTH: usize = 255;
const MAX_SECRET_NAME_LENGTH: usize = 64;
const MAX_DOCUMENT_NAME_LENGTH: usize = 253;
/// The largest size that the text syntax can express.
const MAX_BODY_BYTES: u64 = i64::MAX.unsigned_abs();

/// Creates a problem. The text syntax reuses the wording, so `expected` must be a noun phrase.
pub(super) fn problem(field: &str, got: String, expected: &str, fix: &str) -> Problem {
    Problem {
        field: field.to_owned(),
        got,
        allowed: format!("expected {expected}"),
        fix: fix.to_owned(),
    }
}

pub(super) fn is_dns_name(text: &str) -> bool {
    is_host(text) && text.parse::<IpAddr>().is_err()
}

fn is_document_name(name: &str) -> bool {
    let is_allowed = |it: char| matches!(it, 'a'..='z' | '0'..='9' | '-' | '.');
    (1..=MAX_DOCUMENT_NAME_LENGTH).contains(&name.len()) && name.chars().all(is_allowed)
}

/// Validates a list of IP addresses and CIDR ranges.
pub(super) fn range_problems(field: &str, ranges: &[String]) -> Vec<Problem> {
    if ranges.len() > MAX_ADDRESS_RANGES {
        let got = format!("{} entries", ranges.len());
        let expected = format!("at most {MAX_ADDRESS_RANGES} address ranges");
        return vec![problem(field, got, &expected, "use wider ranges")];
    }
    let is_range = |text: &str| text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok();
    let invalid = ranges.iter().enumerate().filter(|(_, it)| !is_range(it));
    let report = |(index, range): (usize, &String)| {
        problem(
            &format!("{field}[{index}]"),
            quoted(range),
            "an IP address or a CIDR range",
            "use a value such as 10.0.0.0/8",
        )
    };
    invalid.map(report).collect()
}

/// Accepts only characters that clients send unescaped, so that a path has a single spelling.
fn is_path_prefix(path: &str) -> bool {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-._~:@+".contains(char);
    let is_segment = |it: &str| !matches!(it, "" | "." | "..") && it.chars().all(is_allowed);
    let path = path.strip_suffix('/').unwrap_or(path);
    match path.strip_prefix('/') {
        Some(rest) => path.len() <= MAX_PATH_LENGTH && rest.split('/').all(is_segment),
        None => path.is_empty(),
    }
}

impl HttpRoute {
    /// Returns the route's validation errors, with field paths relative to the route.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut found = self.address_problems();
        if found.is_empty() {
            found.extend(self.certificate_problem());
        }
        found.extend(self.number_problems());
        found.extend(range_problems("Allow", &self.allow));
        found.extend(self.secret_problems());
        found.extend(self.option_problems());
        if self.certificate_source().is_none() && self.redirect == Some(true) {
            found.push(problem(
                "Redirect",
                "a redirect to HTTPS with tls=off".to_owned(),
                "TLS on a route that redirects to HTTPS",
                "remove redirect or tls=off",
            ));
        }
        found
    }

    pub(super) fn address_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let name = self.host.strip_prefix("*.").unwrap_or(&self.host);
        if self.host != ANY_HOST && !is_dns_name(name) && self.host.parse::<Ipv4Addr>().is_err() {
            problems.push(problem(
                "Host",
                quoted(&self.host),
                "an ASCII host name, a wildcard such as *.example.com or an IPv4 address, without a port",
                "use a host such as shop.example.com",
            ));
        }
        if !is_path_prefix(&self.path) {
            problems.push(problem(
                "Path",
                quoted(&self.path),
                &format!(
                    "a path of at most {MAX_PATH_LENGTH} letters, digits and -._~:@+/ that starts with / and has no \
                     empty, . or .. segments"
                ),
                "use a prefix such as /api, which also matches everything below it",
            ));
        }
        problems
    }

    fn certificate_problem(&self) -> Option<Problem> {
        match &self.tls {
            RouteTls::Auto | RouteTls::Off => self.acme_problem(),
            tls if self.host == ANY_HOST => Some(problem(
                "Tls",
                format!("tls={tls} for the host *"),
                "no TLS, because no certificate covers every host",
                "name the host, or remove the setting",
            )),
            RouteTls::KubernetesSecret(name) if !is_document_name(name) => Some(problem(
                "Tls",
                quoted(name),
                "the name of a Kubernetes Secret",
                "use lower-case letters, digits, '-' and '.'",
            )),
            _ => self.acme_problem(),
        }
    }

    /// ACME proves control of DNS names, and a public CA rejects names with underscores.
    fn acme_problem(&self) -> Option<Problem> {
        let name = self.host.strip_prefix("*.").unwrap_or(&self.host);
        let is_provable = is_dns_name(name) && !name.contains('_');
        let uses_acme = self.certificate_source() == Some(CertificateSource::Acme);
        (uses_acme && !is_provable).then(|| {
            problem(
                "Tls",
                format!("an ACME certificate for {}", quoted(&self.host)),
                "another certificate source, because ACME covers no IP addresses or names with _",
                "set tls to secret:NAME, cluster or off",
            )
        })
    }

    fn number_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.port == 0 && self.redirect_to.is_none() {
            let fix = "set the port that the container listens on";
            let expected = "a port from 1 to 65535";
            problems.push(problem("Port", "0".to_owned(), expected, fix));
        }
        if let Some(weight) = self.weight.filter(|weight| *weight > MAX_WEIGHT) {
            let expected = format!("a weight from 0 to {MAX_WEIGHT}");
            let fix = "use weights such as 90 and 10";
            problems.push(problem("Weight", weight.to_string(), &expected, fix));
        }
        for (field, limit) in [
            ("Timeout", self.timeout),
            ("IdleTimeout", self.idle_timeout),
        ] {
            if let Some(limit) = limit.filter(|limit| limit.0 < 0) {
                let expected = "a duration of 0 or more";
                let fix = "use a duration such as 30s, or 0 for no limit";
                problems.push(problem(field, limit.to_string(), expected, fix));
            }
        }
        if let Some(bytes) = self.max_body_bytes
            && !(1..=MAX_BODY_BYTES).contains(&bytes)
        {
            let expected = "a body limit of at least 1 byte and less than 8192p";
            let fix = "omit it to accept bodies of any size";
            problems.push(problem("MaxBodyBytes", bytes.to_string(), expected, fix));
        }
        problems
    }

    fn secret_problems(&self) -> impl Iterator<Item = Problem> {
        let is_name = |name: &str| {
            (1..=MAX_SECRET_NAME_LENGTH).contains(&name.len()) && name.chars().all(is_name_char)
        };
        let invalid = self.secrets().filter(move |name| !is_name(name));
        invalid.map(move |name| {
            let field = if self.basic_auth.as_deref() == Some(name) {
                "BasicAuth"
            } else if self.backend_ca() == Some(name) {
                "BackendTls.Ca"
            } else {
                "Tls"
            };
            problem(
                field,
                quoted(name),
                "the name of a secret",
                "create one with swarmr secret create",
            )
        })
    }
}
