//! The columns of Services, their endpoints, Ingresses and network policies.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, first_three, join, labels, or, scalar};
use crate::json::{items, selector_text, text};

pub(super) fn service(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::field("Type", "spec.type"),
        Column::field_or("Cluster-IP", "spec.clusterIP", NONE),
        Column::new("External-IP", |it| {
            let spec = &it["spec"];
            let external = items(&spec["externalIPs"]).iter().map(text);
            match text(&spec["type"]) {
                "ExternalName" => text(&spec["externalName"]).to_owned(),
                "LoadBalancer" => or(join(balancers(it).chain(external), ","), "<pending>"),
                _ => or(join(external, ","), NONE),
            }
        }),
        Column::new("Port(s)", |it| {
            let ports = items(&it["spec"]["ports"]).iter().map(|it| {
                let port = &it["port"];
                let protocol = text(&it["protocol"]);
                match it["nodePort"].as_u64() {
                    Some(node_port) => format!("{port}:{node_port}/{protocol}"),
                    None => format!("{port}/{protocol}"),
                }
            });
            or(join(ports, ","), NONE)
        }),
        Column::age(now),
        Column::new("Selector", |it| labels(&it["spec"]["selector"])).wide(),
    ]
}

/// Returns the addresses of an object's load balancer, sorted.
fn balancers(object: &Value) -> impl Iterator<Item = &str> {
    let points = items(&object["status"]["loadBalancer"]["ingress"]).iter();
    let addresses = points.filter_map(|it| it["ip"].as_str().or(it["hostname"].as_str()));
    BTreeSet::from_iter(addresses).into_iter()
}

pub(super) fn endpoints(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Endpoints", |it| {
            let subsets = items(&it["subsets"]);
            let mut endpoints = Vec::new();
            for subset in subsets {
                let ips = items(&subset["addresses"]).iter().map(|it| text(&it["ip"]));
                let ports = items(&subset["ports"]);
                if ports.is_empty() {
                    endpoints.extend(ips.clone().map(str::to_owned));
                }
                for port in ports {
                    endpoints.extend(ips.clone().map(|ip| {
                        if ip.contains(':') {
                            format!("[{ip}]:{}", port["port"])
                        } else {
                            format!("{ip}:{}", port["port"])
                        }
                    }));
                }
            }
            if subsets.is_empty() {
                NONE.to_owned()
            } else {
                first_three(endpoints)
            }
        }),
        Column::age(now),
    ]
}

pub(super) fn endpoint_slice(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::field("AddressType", "addressType"),
        Column::new("Ports", |it| {
            let ports = items(&it["ports"]).iter();
            let ports = ports.map(|it| or(scalar(&it["port"]), &or(text(&it["name"]), "*")));
            or(first_three(ports), "<unset>")
        }),
        Column::new("Endpoints", |it| {
            let endpoints = items(&it["endpoints"]).iter();
            let addresses = endpoints.flat_map(|it| items(&it["addresses"]));
            or(first_three(addresses.map(text)), "<unset>")
        }),
        Column::age(now),
    ]
}

pub(super) fn ingress(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::field_or("Class", "spec.ingressClassName", NONE),
        Column::new("Hosts", |it| {
            let rules = items(&it["spec"]["rules"]).iter();
            or(first_three(rules.filter_map(|it| it["host"].as_str())), "*")
        }),
        Column::new("Address", |it| join(balancers(it), ",")),
        Column::new("Ports", |it| match items(&it["spec"]["tls"]) {
            [] => "80",
            _ => "80, 443",
        }),
        Column::age(now),
    ]
}

pub(super) fn ingress_class(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::field("Controller", "spec.controller"),
        Column::new("Parameters", |it| {
            let parameters = &it["spec"]["parameters"];
            let kind = text(&parameters["kind"]);
            let name = text(&parameters["name"]);
            match parameters["apiGroup"].as_str() {
                _ if parameters.is_null() => NONE.to_owned(),
                Some(group) => format!("{kind}.{group}/{name}"),
                None => format!("{kind}/{name}"),
            }
        }),
        Column::age(now),
    ]
}

pub(super) fn policy(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Pod-Selector", |it| {
            or(selector_text(&it["spec"]["podSelector"]), NONE)
        }),
        Column::age(now),
    ]
}
