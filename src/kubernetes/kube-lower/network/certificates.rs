//! The source of the certificate for a host of an Ingress. The cluster replaces cert-manager while
//! that is not installed.

use serde_json::Value;
use swarmr_kube_model::{Kind, k8s};
use swarmr_spec::routing::{CertificateSource, HttpRoute, RouteTls, Routing};
use swarmr_state::{DocumentKey, State};

/// The definitions by which an installation of cert-manager is recognized.
const CERT_MANAGER: [&str; 3] = [
    "certificates.cert-manager.io",
    "clusterissuers.cert-manager.io",
    "issuers.cert-manager.io",
];
const ISSUERS: [&str; 2] = ["cert-manager.io/cluster-issuer", "cert-manager.io/issuer"];
const TLS_ACME: &str = "kubernetes.io/tls-acme";

pub(super) fn is_issuer_annotation(key: &str) -> bool {
    ISSUERS.contains(&key) || key == TLS_ACME
}

fn requests_certificates(ingress: k8s::Ingress<'_>) -> bool {
    let annotations = ingress.metadata().annotations();
    ISSUERS.iter().any(|it| annotations.find(it).is_some()) || annotations.get(TLS_ACME) == "true"
}

/// Returns the TLS setting of a host, given all Ingresses of its namespace.
///
/// Secrets and definitions are read without a guard, because [`super::refresh`] follows their changes.
pub(super) fn of_host(state: &State, ingresses: &[Value], host: &str) -> RouteTls {
    let mut naming = ingresses
        .iter()
        .map(k8s::Ingress::new)
        .filter_map(|it| Some((it, secret_name(it, host)?)));
    let Some((first, secret)) = naming.clone().next() else {
        return RouteTls::Off;
    };
    let is_requested =
        naming.any(|(ingress, name)| name == secret && requests_certificates(ingress));
    let issued = is_requested && is_left_to_cluster(state, first.metadata().namespace(), secret);
    match issued.then(|| issuer(state, host)).flatten() {
        Some(tls) => tls,
        None if secret.is_empty() => RouteTls::Cluster,
        None => RouteTls::KubernetesSecret(secret.to_owned()),
    }
}

fn is_left_to_cluster(state: &State, namespace: &str, secret: &str) -> bool {
    let exists = |kind: Kind, namespace: &str, name: &str| {
        state
            .document(&DocumentKey::new(kind.key(), namespace, name))
            .is_some()
    };
    !exists(Kind::Secret, namespace, secret)
        && !CERT_MANAGER
            .iter()
            .any(|it| exists(Kind::CustomResourceDefinition, "", it))
}

/// Returns whether the cluster has an ACME server other than the default, which may issue for private names.
pub(super) fn has_own_acme_server(state: &State) -> bool {
    state
        .cluster()
        .is_some_and(|it| it.spec.routing().acme_directory() != Routing::ACME_DIRECTORY)
}

pub(super) fn has_dns_provider(state: &State) -> bool {
    let cluster = state.cluster();
    cluster.is_some_and(|it| it.spec.routing().acme_dns.is_some())
}

/// Returns how the cluster obtains a certificate for a host. A public wildcard needs a DNS provider.
fn issuer(state: &State, host: &str) -> Option<RouteTls> {
    let route = HttpRoute {
        host: host.to_owned(),
        ..HttpRoute::default()
    };
    let is_private = route.certificate_source()? == CertificateSource::Cluster;
    if host.starts_with("*.") && !has_dns_provider(state) {
        is_private.then_some(RouteTls::Cluster)
    } else if is_private && !has_own_acme_server(state) {
        Some(RouteTls::Cluster)
    } else {
        Some(RouteTls::Acme)
    }
}

/// Returns the notices about the certificates that an Ingress requests and the cluster has to obtain.
pub(super) fn notices(state: &State, ingress: k8s::Ingress<'_>) -> Vec<String> {
    let rules = ingress
        .spec()
        .rules()
        .filter(|_| requests_certificates(ingress));
    let notices = rules.filter_map(|rule| {
        let host = rule.host();
        let secret = secret_name(ingress, host).filter(|_| !host.is_empty())?;
        let outcome = match issuer(state, host) {
            Some(RouteTls::Acme) => "swarmr's ACME client obtains its certificate, and writes no Secret",
            Some(_) => "the cluster's CA issues the certificate for this private name, and writes no Secret",
            None => "it has no certificate until its Secret exists; swarmr obtains wildcards only with the cluster's --acme-dns",
        };
        is_left_to_cluster(state, ingress.metadata().namespace(), secret)
            .then(|| format!("host {host}: cert-manager is not installed, so {outcome}"))
    });
    notices.collect()
}

/// Returns the Secret that an Ingress names for a host. It is empty if the host has TLS without one.
fn secret_name<'a>(ingress: k8s::Ingress<'a>, wanted: &str) -> Option<&'a str> {
    let spec = ingress.spec();
    let domain = wanted.split_once('.').map(|(_, domain)| domain);
    let is_wanted = |listed: &str| {
        listed == wanted
            || listed
                .strip_prefix("*.")
                .is_some_and(|it| Some(it) == domain)
    };
    let covers = |tls: &k8s::IngressTLS<'_>| {
        if tls.hosts().is_empty() {
            spec.rules().any(|it| it.host() == wanted)
        } else {
            tls.hosts().any(is_wanted)
        }
    };
    Some(spec.tls().find(covers)?.secret_name())
}
