//! Validation of Services and their endpoints.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::{Value, json};

use super::container::PROTOCOLS;
use super::cursor::Cursor;
use super::{metadata, names};
use crate::json::text;

pub(super) fn service(spec: Cursor<'_, '_>, old: Option<&Value>) {
    let kind = text(&spec.value["type"]);
    let addresses = spec.get("clusterIPs");
    let is_headless = spec.value["clusterIP"] == "None";
    if kind == "ExternalName" {
        external_name(spec);
    } else if !is_headless {
        spec.get("ports").require();
    }
    for address in addresses.items() {
        if address.value != "None" {
            address.check(names::ip);
        } else if matches!(kind, "NodePort" | "LoadBalancer") {
            address.invalid(&format!("may not be set to 'None' for {kind} services"));
        }
    }
    if addresses.is_set() && kind != "ExternalName" {
        if !spec.has("clusterIP") {
            addresses.invalid("must be empty when `clusterIP` is not specified");
        } else if addresses.value[0] != spec.value["clusterIP"] {
            addresses.invalid("first value must match `clusterIP`");
        }
    }
    ports(spec.get("ports"), kind);
    metadata::labels(spec.get("selector"));
    let timeout = spec.get("sessionAffinityConfig.clientIP.timeoutSeconds");
    if timeout
        .integer()
        .is_some_and(|it| !(1..=86_400).contains(&it))
    {
        timeout.invalid("must be greater than 0 and less than 86400");
    }
    spec.get("externalIPs")
        .items()
        .for_each(|it| it.check(names::routable_ip));
    if kind != "LoadBalancer" {
        let why = "may only be used when `type` is 'LoadBalancer'";
        let ranges = &spec.value["loadBalancerSourceRanges"];
        spec.named("LoadBalancerSourceRanges", ranges).forbid(why);
        spec.get("allocateLoadBalancerNodePorts").forbid(why);
        spec.get("loadBalancerClass").forbid(why);
    }
    let policy = spec.get("externalTrafficPolicy");
    let is_external = matches!(kind, "NodePort" | "LoadBalancer") || spec.has("externalIPs");
    if policy.is_set() && !is_external {
        policy.invalid("may only be set for externally-accessible services");
    }
    let health = spec.get("healthCheckNodePort");
    if health.is_set() && (kind != "LoadBalancer" || policy.value != "Local") {
        health.invalid(
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
        );
    }
    (spec.get("trafficDistribution")).one_of(&["PreferClose", "PreferSameZone", "PreferSameNode"]);
    if let Some(old) = old.filter(|it| !it["clusterIP"].is_null() && kind != "ExternalName")
        && old["clusterIP"] != spec.value["clusterIP"]
    {
        spec.named("clusterIPs[0]", addresses.value)
            .invalid("may not change once set");
    }
}

fn external_name(spec: Cursor<'_, '_>) {
    let why = "may not be set for ExternalName services";
    if spec.has("clusterIP") || spec.has("clusterIPs") {
        spec.get("clusterIPs").forbidden(why);
    }
    spec.get("ipFamilies").forbid(why);
    spec.get("ipFamilyPolicy").forbid(why);
    let name = spec.get("externalName");
    if name.require() {
        let text = name.text();
        name.check_text(text.strip_suffix('.').unwrap_or(text), names::subdomain);
    }
}

fn ports(list: Cursor<'_, '_>, service_type: &str) {
    let mut seen = BTreeSet::new();
    let mut numbers = BTreeSet::new();
    let mut node_ports = BTreeSet::new();
    for port in list.items() {
        let name = port.get("name");
        let protocol = port.get("protocol");
        if list.count() > 1 {
            name.require();
        }
        name.check_if_set(names::dns_label);
        name.unique(&mut seen);
        port.get("port").port();
        protocol.one_of(PROTOCOLS);
        port.get("targetPort").port();
        port.get("appProtocol").check_if_set(names::qualified_name);
        if let Some(node_port) = port.optional("nodePort") {
            if service_type == "ClusterIP" {
                node_port.forbidden("may not be used when `type` is 'ClusterIP'");
            }
            node_port.port();
            if !node_ports.insert((protocol.text(), node_port.integer())) {
                node_port.duplicate();
            }
        }
        if !numbers.insert((protocol.text(), port.get("port").integer())) {
            let key = json!({"protocol": protocol.value, "port": port.value["port"]});
            port.with(&key).duplicate();
        }
    }
}

pub(super) fn endpoints(endpoints: Cursor<'_, '_>) {
    for subset in endpoints.get("subsets").items() {
        if !subset.has("addresses") && !subset.has("notReadyAddresses") {
            subset.required("must specify `addresses` or `notReadyAddresses`");
        }
        for list in ["addresses", "notReadyAddresses"] {
            for address in subset.get(list).items() {
                address.get("ip").check(names::routable_ip);
                address.get("hostname").check_if_set(names::dns_label);
                address.get("nodeName").check_if_set(names::subdomain);
            }
        }
        let ports = subset.get("ports");
        for port in ports.items() {
            if ports.count() > 1 {
                port.get("name").require();
            }
            port.get("name").check_if_set(names::dns_label);
            port.get("port").port();
        }
    }
}

pub(super) fn endpoint_slice(slice: Cursor<'_, '_>, old: Option<&Value>) {
    let kind = slice.get("addressType");
    let endpoints = slice.get("endpoints");
    if kind.require() {
        kind.one_of(&["FQDN", "IPv4", "IPv6"]);
    }
    endpoints.at_most_items(1000);
    for endpoint in endpoints.items() {
        let addresses = endpoint.get("addresses");
        addresses.require_with("must contain at least 1 address");
        addresses.at_most_items(100);
        for address in addresses.items() {
            match kind.text() {
                "IPv4" if address.text().parse::<Ipv6Addr>().is_ok() => {
                    address.invalid("must be an IPv4 address");
                }
                "IPv6" if address.text().parse::<Ipv4Addr>().is_ok() => {
                    address.invalid("must be an IPv6 address");
                }
                "IPv4" | "IPv6" => address.check(names::routable_ip),
                _ => address.check(names::search_domain),
            }
        }
        endpoint.get("hostname").check_if_set(names::dns_label);
        endpoint.get("nodeName").check_if_set(names::subdomain);
    }
    let mut seen = BTreeSet::new();
    for port in slice.get("ports").items() {
        let name = port.get("name");
        name.check_if_set(names::dns_label);
        if !seen.insert(name.text()) {
            name.duplicate();
        }
    }
    if let Some(old) = old {
        slice.immutable(old, &["addressType"]);
    }
}

pub(super) fn service_status(service: Cursor<'_, '_>) {
    let points = service.get("status.loadBalancer.ingress");
    if service.get("spec.type").text() != "LoadBalancer" {
        return points.forbid("may only be used when `spec.type` is 'LoadBalancer'");
    }
    load_balancer_status(service);
    for point in points.items().filter(|it| it.has("ipMode")) {
        let mode = point.get("ipMode");
        if point.has("ip") {
            mode.one_of(&["Proxy", "VIP"]);
        } else {
            mode.forbidden("may not be specified when `ip` is not set");
        }
    }
}

/// Checks the addresses in the status of a Service or an Ingress.
pub(super) fn load_balancer_status(object: Cursor<'_, '_>) {
    for point in object.get("status.loadBalancer.ingress").items() {
        point.get("ip").check_if_set(names::ip);
        let hostname = point.get("hostname");
        hostname.check_if_set(names::subdomain);
        if hostname.text().parse::<IpAddr>().is_ok() {
            hostname.invalid("must be a DNS name, not an IP address");
        }
    }
}
