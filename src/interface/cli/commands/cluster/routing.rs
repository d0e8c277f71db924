//! The cluster's settings for HTTP routes, as options of `init` and `update`.

use clap::{Args, value_parser};
use swarmr_spec::ClusterSpec;
use swarmr_spec::routing::{AcmeDns, Routing};

use crate::connect::input;
use crate::output::failure::Failure;

/// Set on each option, because a heading for the struct would also capture the options after it.
const HEADING: &str = "HTTP routes";

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct RoutingFlags {
    /// Domain in which "swarmr run" names hosts, as NAME.DOMAIN; "" removes it [default: localhost]
    #[arg(long, value_name = "DOMAIN", help_heading = HEADING)]
    domain: Option<String>,
    /// With --api-port, a host name for the web UI, which gets a public certificate; "" removes it
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    ui_host: Option<String>,
    /// TCP port on which every node serves routes over HTTP [default: 80]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..), help_heading = HEADING)]
    http_port: Option<u16>,
    /// TCP port on which every node serves routes over HTTPS [default: 443]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..), help_heading = HEADING)]
    https_port: Option<u16>,
    /// Address or subnet of a proxy whose forwarding headers are trusted; may be repeated, and
    /// replaces the existing list; "" empties it [default: none]
    #[arg(long, value_name = "CIDR", value_delimiter = ',', help_heading = HEADING)]
    trusted_proxy: Vec<String>,
    /// Address or subnet of a load balancer that may use the PROXY protocol; may be repeated, and
    /// replaces the existing list; "" empties it [default: none]
    #[arg(long, value_name = "CIDR", value_delimiter = ',', help_heading = HEADING)]
    proxy_protocol_from: Vec<String>,
    /// Log each routed request
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = HEADING)]
    access_log: Option<bool>,
    /// ACME server that issues certificates for public names; "" restores the default [default:
    /// Let's Encrypt]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    acme_directory: Option<String>,
    /// Contact address of the ACME account; "" removes it
    #[arg(long, value_name = "ADDRESS", help_heading = HEADING)]
    acme_email: Option<String>,
    /// PEM file with the root certificate of a private ACME server; "" removes it
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    acme_root: Option<String>,
    /// lego's DNS provider for wildcards and routes with challenge=dns, such as route53; "" removes
    /// it with its settings
    #[arg(long, value_name = "PROVIDER", help_heading = HEADING)]
    acme_dns: Option<String>,
    /// Secret with the DNS provider's variables, as lines of NAME=VALUE; "" removes it
    #[arg(long, value_name = "SECRET", help_heading = HEADING)]
    acme_dns_secret: Option<String>,
    /// DNS server that lego queries; may be repeated, and replaces the existing list; "" empties it
    /// [default: those of the leader's host]
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',', help_heading = HEADING)]
    acme_dns_resolver: Vec<String>,
}

impl RoutingFlags {
    pub(super) fn any(&self) -> bool {
        *self != Self::default()
    }

    /// Applies the given settings to `spec`, and leaves the others unchanged.
    pub(super) fn apply(&self, spec: &mut ClusterSpec) -> Result<(), Failure> {
        if !self.any() {
            return Ok(());
        }
        let mut routing = spec.routing().clone();
        for (field, given) in [
            (&mut routing.domain, &self.domain),
            (&mut routing.ui_host, &self.ui_host),
            (&mut routing.acme_directory, &self.acme_directory),
            (&mut routing.acme_email, &self.acme_email),
        ] {
            if let Some(text) = given {
                *field = Some(text.clone()).filter(|text| !text.is_empty());
            }
        }
        routing.http_port = self.http_port.or(routing.http_port);
        routing.https_port = self.https_port.or(routing.https_port);
        routing.access_log = self.access_log.unwrap_or(routing.access_log);
        replace_list(&mut routing.trusted_proxies, &self.trusted_proxy);
        replace_list(&mut routing.proxy_protocol_from, &self.proxy_protocol_from);
        routing.acme_dns = self.dns_provider(routing.acme_dns.take())?;
        match self.acme_root.as_deref() {
            None => {}
            Some("") => routing.acme_root = None,
            Some(path) => {
                let pem = input::file_text(path)
                    .map_err(|error| Failure::error(format!("--acme-root {path}: {error}")))?;
                routing.acme_root = Some(pem);
            }
        }
        let routing = Some(routing).filter(|it| *it != Routing::default());
        spec.swarmr.get_or_insert_default().routing = routing;
        Ok(())
    }

    fn dns_provider(&self, stored: Option<AcmeDns>) -> Result<Option<AcmeDns>, Failure> {
        let mut dns = match self.acme_dns.as_deref() {
            None => stored.unwrap_or_default(),
            Some("") => AcmeDns::default(),
            Some(provider) => AcmeDns {
                provider: provider.to_owned(),
                ..stored.unwrap_or_default()
            },
        };
        if let Some(secret) = &self.acme_dns_secret {
            dns.secret = Some(secret.clone()).filter(|it| !it.is_empty());
        }
        replace_list(&mut dns.resolvers, &self.acme_dns_resolver);
        if dns == AcmeDns::default() {
            Ok(None)
        } else if dns.provider.is_empty() {
            Err(Failure::usage(
                "--acme-dns-secret and --acme-dns-resolver need a provider: add --acme-dns",
            ))
        } else {
            Ok(Some(dns))
        }
    }
}

/// Replaces a list if its option was given. An empty value clears the list.
fn replace_list(list: &mut Vec<String>, given: &[String]) {
    if !given.is_empty() {
        *list = given.iter().filter(|it| !it.is_empty()).cloned().collect();
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        flags: RoutingFlags,
    }

    fn apply(spec: &mut ClusterSpec, line: &str) {
        let cli = TestCli::try_parse_from(format!("update {line}").split(' ')).unwrap();
        cli.flags.apply(spec).unwrap();
    }

    #[test]
    fn settings_are_set_kept_and_removed() {
        let root = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(root.path(), "PEM").unwrap();
        let mut spec = ClusterSpec::default();
        apply(
            &mut spec,
            "--domain apps.test --http-port 8080 --https-port 8443",
        );
        apply(
            &mut spec,
            "--access-log --trusted-proxy 10.0.0.0/8,192.0.2.1",
        );
        apply(
            &mut spec,
            "--acme-directory https://ca.test/dir --acme-email a@b.test",
        );
        apply(&mut spec, &format!("--acme-root {}", root.path().display()));
        let mut expected = Routing {
            http_port: Some(8080),
            https_port: Some(8443),
            ..Routing::default()
        };
        let ports = expected.clone();
        expected.domain = Some("apps.test".to_owned());
        expected.access_log = true;
        expected.trusted_proxies = vec!["10.0.0.0/8".to_owned(), "192.0.2.1".to_owned()];
        expected.acme_directory = Some("https://ca.test/dir".to_owned());
        expected.acme_email = Some("a@b.test".to_owned());
        expected.acme_root = Some("PEM".to_owned());
        assert_eq!(*spec.routing(), expected);
        apply(&mut spec, "--domain= --access-log=false --trusted-proxy=");
        apply(&mut spec, "--acme-directory= --acme-email= --acme-root=");
        assert_eq!(*spec.routing(), ports);
        assert!(TestCli::try_parse_from(["update", "--http-port", "0"]).is_err());
    }

    #[test]
    fn dns_settings_go_with_their_provider() {
        let mut spec = ClusterSpec::default();
        let alone = TestCli::try_parse_from(["update", "--acme-dns-secret=dns"]).unwrap();
        assert!(alone.flags.apply(&mut spec).is_err());
        apply(&mut spec, "--acme-dns pdns --acme-dns-secret dns");
        apply(&mut spec, "--acme-dns-resolver a.test,b.test:5353");
        apply(&mut spec, "--proxy-protocol-from 10.0.0.0/8");
        let expected = AcmeDns {
            provider: "pdns".to_owned(),
            secret: Some("dns".to_owned()),
            resolvers: vec!["a.test".to_owned(), "b.test:5353".to_owned()],
            ..AcmeDns::default()
        };
        assert_eq!(spec.routing().acme_dns, Some(expected));
        assert_eq!(spec.routing().proxy_protocol_from, ["10.0.0.0/8"]);
        apply(&mut spec, "--acme-dns= --proxy-protocol-from=");
        assert_eq!(*spec.routing(), Routing::default());
    }
}
