//! Tests of the certificates that Ingresses request from cert-manager.

use swarmr_spec::routing::RouteTls;

use super::network::{ingress, service};
use super::*;
use crate::outdated_services;

const ISSUER: &str = "cert-manager.io/cluster-issuer";

fn with_site(host: &str, annotation: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, service("web", json!({})));
    let more = json!({"metadata": {"annotations": {annotation: "true"}}, "spec": {"tls": [{"secretName": "cert"}]}});
    let mut site = ingress("site", "/", "web", more);
    site["spec"]["rules"][0]["host"] = host.into();
    assert_eq!(cluster.create(Kind::Ingress, site).warnings, [""; 0]);
    cluster
}

/// Returns the site's TLS setting after the leader's maintenance.
fn settled_tls(cluster: &mut Cluster) -> RouteTls {
    for lowered in outdated_services(&cluster.state, 1) {
        cluster.run(Op::WriteDocuments(Box::new(DocumentWrite {
            changes: Vec::new(),
            effects: lowered.effects,
            seen: cluster.state.index(),
            guards: lowered.guards,
        })));
    }
    assert_eq!(outdated_services(&cluster.state, 1), []);
    cluster.routes("web")[0].tls.clone()
}

fn from_secret() -> RouteTls {
    RouteTls::KubernetesSecret("cert".to_owned())
}

#[test]
fn each_issuer_annotation_selects_acme() {
    for annotation in [ISSUER, "cert-manager.io/issuer", "kubernetes.io/tls-acme"] {
        assert_eq!(
            with_site("shop.example.com", annotation).routes("web")[0].tls,
            RouteTls::Acme
        );
    }
    assert_eq!(
        with_site("shop.example.com", "other").routes("web")[0].tls,
        from_secret()
    );
}

#[test]
fn hosts_that_acme_cannot_prove_have_other_sources() {
    assert_eq!(
        with_site("shop.test", ISSUER).routes("web")[0].tls,
        RouteTls::Cluster
    );
    assert_eq!(
        with_site("*.example.com", ISSUER).routes("web")[0].tls,
        from_secret()
    );
}

#[test]
fn the_secret_replaces_acme_while_it_exists() {
    let mut cluster = with_site("shop.example.com", ISSUER);
    cluster.create(Kind::Secret, object("cert", json!({})));
    assert_eq!(settled_tls(&mut cluster), from_secret());
    cluster.delete(Kind::Secret, "cert");
    assert_eq!(settled_tls(&mut cluster), RouteTls::Acme);
}

#[test]
fn cert_manager_replaces_acme_while_it_is_installed() {
    let mut cluster = with_site("shop.example.com", ISSUER);
    let name = "certificates.cert-manager.io";
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let spec = json!({
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"plural": "certificates", "kind": "Certificate"},
        "versions": [version],
    });
    cluster.create(
        Kind::CustomResourceDefinition,
        object(name, json!({"spec": spec})),
    );
    assert_eq!(settled_tls(&mut cluster), from_secret());
    cluster.delete(Kind::CustomResourceDefinition, name);
    assert_eq!(settled_tls(&mut cluster), RouteTls::Acme);
}

#[test]
fn the_solver_of_cert_manager_is_served_without_a_redirect() {
    let mut cluster = with_site("shop.test", ISSUER);
    cluster.create(Kind::Secret, object("cert", json!({})));
    cluster.create(
        Kind::Service,
        service("solver", json!({"type": "NodePort"})),
    );
    let path = "/.well-known/acme-challenge/-LoqXcYV8q5ONbJQx_bmR7SCTNo3tiAXDfowyjxAjEu";
    let annotations =
        json!({"nginx.ingress.kubernetes.io/whitelist-source-range": "0.0.0.0/0,::/0"});
    for path_type in ["Exact", "ImplementationSpecific"] {
        let mut solver = ingress(
            "cm-acme-http-solver-x",
            path,
            "solver",
            json!({"metadata": {"annotations": annotations}}),
        );
        solver["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = path_type.into();
        assert_eq!(cluster.create(Kind::Ingress, solver).warnings, [""; 0]);
        let route = &cluster.routes("solver")[0];
        assert!(route.path == path && !route.redirects());
    }
}
