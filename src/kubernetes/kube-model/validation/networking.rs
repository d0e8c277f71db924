//! Validation of Ingresses, their classes and NetworkPolicies.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use super::cursor::Cursor;
use super::{metadata, names};
use crate::json::entries;

pub(super) fn ingress(ingress: Cursor<'_, '_>, old: Option<&Value>) {
    super::service::load_balancer_status(ingress);
    let spec = ingress.get("spec");
    if !spec.has("rules") && !spec.has("defaultBackend") {
        let why = "either `defaultBackend` or `rules` must be specified";
        spec.invalid_as(Value::Null, why);
    }
    spec.optional("defaultBackend")
        .into_iter()
        .for_each(backend);
    for rule in spec.get("rules").items() {
        let host = rule.get("host");
        if host.text().parse::<IpAddr>().is_ok() {
            host.invalid("must be a DNS name, not an IP address");
        }
        host.check_if_set(names::host);
        if rule.has("http") {
            let paths = rule.get("http.paths");
            paths.require();
            paths.items().for_each(route);
        }
    }
    for tls in spec.get("tls").items() {
        tls.get("hosts")
            .items()
            .for_each(|it| it.check(names::host));
        tls.get("secretName").check_if_set(names::subdomain);
    }
    let class = spec.get("ingressClassName");
    class.check_if_set(names::subdomain);
    let annotated = &ingress.value["metadata"]["annotations"]["kubernetes.io/ingress.class"];
    if old.is_none() && class.is_set() && !annotated.is_null() && annotated != class.value {
        (ingress.named("annotations.kubernetes.io/ingress.class", annotated))
            .invalid("must match `ingressClassName` when both are specified");
    }
}

fn route(route: Cursor<'_, '_>) {
    let kind = route.get("pathType");
    let path = route.get("path");
    if !kind.require_with("pathType must be specified") {
        return;
    }
    let text = path.text();
    let is_strict = matches!(kind.text(), "Exact" | "Prefix");
    if (is_strict || path.is_set()) && !text.starts_with('/') {
        path.invalid_as(text, "must be an absolute path");
    }
    if is_strict {
        for part in ["//", "/./", "/../", "%2f", "%2F"] {
            if text.contains(part) {
                path.invalid(&format!("must not contain '{part}'"));
            }
        }
        for suffix in ["/..", "/."].into_iter().filter(|it| text.ends_with(it)) {
            path.invalid(&format!("cannot end with '{suffix}'"));
        }
    }
    backend(route.get("backend"));
}

fn backend(backend: Cursor<'_, '_>) {
    match (backend.optional("service"), backend.optional("resource")) {
        (Some(_), Some(_)) => {
            backend.invalid_as("", "cannot set both resource and service backends")
        }
        (None, None) => backend.invalid_as("", "resource or service backend is required"),
        (None, Some(resource)) => reference(resource),
        (Some(service), None) => {
            service.get("name").check_required(names::dns_1035_label);
            match (
                service.optional("port.name"),
                service.optional("port.number"),
            ) {
                (Some(_), Some(_)) => {
                    backend.invalid_as("", "cannot set both port name & port number")
                }
                (Some(port), None) | (None, Some(port)) => port.port(),
                (None, None) => backend.required("port name or number is required"),
            }
        }
    }
}

fn reference(reference: Cursor<'_, '_>) {
    reference.get("apiGroup").check_if_set(names::subdomain);
    reference.get("kind").check_required(names::path_segment);
    reference.get("name").check_required(names::path_segment);
}

pub(super) fn ingress_class(spec: Cursor<'_, '_>, old: Option<&Value>) {
    let controller = spec.get("controller");
    if controller.require() {
        match controller.text().split_once('/') {
            Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
                controller.check_text(domain, names::subdomain);
            }
            _ => controller.invalid("must be a domain-prefixed path (such as \"acme.io/foo\")"),
        }
    }
    if let Some(parameters) = spec.optional("parameters") {
        reference(parameters);
        parameters.get("scope").one_of(&["Cluster", "Namespace"]);
    }
    if let Some(old) = old {
        spec.immutable(old, &["controller"]);
    }
}

pub(super) fn policy(spec: Cursor<'_, '_>) {
    metadata::selector(spec.get("podSelector"));
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for rule in spec.get(direction).items() {
            rule.get("ports").items().for_each(port);
            rule.get(peers).items().for_each(peer);
        }
    }
    let types = spec.get("policyTypes");
    if types.count() > 2 {
        return types.invalid("may not specify more than two policyTypes");
    }
    types
        .items()
        .for_each(|it| it.one_of(&["Ingress", "Egress"]));
}

fn port(rule: Cursor<'_, '_>) {
    let port = rule.get("port");
    let end = rule.get("endPort");
    rule.get("protocol").one_of(&["TCP", "UDP", "SCTP"]);
    port.port();
    match port.integer() {
        _ if !end.is_set() => {}
        Some(start) => {
            if end.integer() < Some(start) {
                end.invalid_as(start, "must be greater than or equal to `port`");
            }
            end.port();
        }
        None if port.is_set() => end.invalid("may not be specified when `port` is non-numeric"),
        None => end.invalid("may not be specified when `port` is not specified"),
    }
}

fn peer(peer: Cursor<'_, '_>) {
    metadata::selector(peer.get("podSelector"));
    metadata::selector(peer.get("namespaceSelector"));
    let cidr = peer.get("ipBlock.cidr");
    if cidr.is_set() {
        cidr.check_required(names::cidr);
    }
    if let Ok(block) = cidr.text().parse::<IpNet>() {
        for exception in peer.get("ipBlock.except").items() {
            match exception.text().parse::<IpNet>() {
                Ok(it) if block.contains(&it) && it.prefix_len() > block.prefix_len() => {}
                Ok(_) => exception.invalid("must be a strict subset of `cidr`"),
                Err(_) => exception.check(names::cidr),
            }
        }
    }
    match entries(peer.value).count() {
        0 => peer.required("must specify a peer"),
        2.. if cidr.is_set() => peer.forbidden("may not specify both ipBlock and another peer"),
        _ => {}
    }
}
