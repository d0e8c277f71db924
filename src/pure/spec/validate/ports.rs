//! Validates swarmr's extensions to published ports.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::Findings;
use crate::ServiceSpec;
use crate::extension::{Extension, PortExtension, overlap};
use crate::service::{Protocol, PublishMode};

pub(super) fn check_ports(spec: &ServiceSpec, extension: &Extension, findings: &mut Findings) {
    // Count the matching ports and entries up front instead of searching for each entry, because a
    // range can have thousands of ports.
    let mut published = BTreeMap::new();
    let mut entries = BTreeMap::new();
    for port in spec.ports() {
        let exact = PortExtension::about(port);
        *published.entry(port_key(&exact)).or_insert(0) += 1;
        if port.published_port != 0 {
            let any = PortExtension {
                published_port: 0,
                ..exact
            };
            *published.entry(port_key(&any)).or_insert(0) += 1;
        }
    }
    for port in &extension.ports {
        *entries.entry(port_key(port)).or_insert(0) += 1;
    }
    for (index, port) in extension.ports.iter().enumerate() {
        let at = format!("Swarmr.Ports[{index}]");
        let [matching_ports, matching_entries] =
            [&published, &entries].map(|it| it.get(&port_key(port)).copied().unwrap_or(0));
        check_matches_one_port(port, matching_ports, matching_entries, &at, findings);
        check_addresses(&port.host_ips, &format!("{at}.HostIPs"), findings);
        if port.proxy_protocol.is_some() {
            check_proxy_protocol(extension, port, &format!("{at}.ProxyProtocol"), findings);
        }
    }
}

fn port_key(port: &PortExtension) -> (Protocol, u16, u16, bool) {
    let is_host = port.publish_mode == PublishMode::Host;
    (
        port.protocol,
        port.published_port,
        port.target_port,
        is_host,
    )
}

/// Checks that a `Swarmr.Ports` entry matches exactly one published port. `matching_ports` is the number of
/// published ports that it matches, and `matching_entries` is the number of entries for the same port.
fn check_matches_one_port(
    port: &PortExtension,
    matching_ports: usize,
    matching_entries: usize,
    at: &str,
    findings: &mut Findings,
) {
    let got = format!(
        "{}:{}/{}",
        port.published_port, port.target_port, port.protocol
    );
    if matching_ports == 0 {
        findings.add(
            at,
            got,
            "expected a port from EndpointSpec.Ports, with the same protocol, ports and mode",
            "publish the port, or remove the entry",
        );
    } else if matching_ports > 1 || matching_entries > 1 {
        findings.add(
            at,
            got,
            "expected exactly one entry per port",
            "set the published port, and list all its addresses in one entry",
        );
    }
}

/// Validates a port's PROXY protocol setting. The node that proxies a connection sends the PROXY
/// header, so the setting works only for proxied connections.
fn check_proxy_protocol(
    extension: &Extension,
    port: &PortExtension,
    at: &str,
    findings: &mut Findings,
) {
    if port.protocol != Protocol::Tcp {
        findings.add(
            at,
            port.protocol.to_string(),
            "the PROXY protocol requires TCP",
            "remove it",
        );
    }
    if port.publish_mode == PublishMode::Host {
        findings.add(
            at,
            "mode=host".to_owned(),
            "the PROXY protocol requires a routing mesh port",
            "use mode=ingress; with mode=host the server already sees the client's address",
        );
    }
    if extension.connections.as_ref().is_some_and(|it| it.sticky) {
        findings.add(
            at,
            "a service with sticky connections".to_owned(),
            "nodes open the connections to tasks, so all clients of a node would reach the same task",
            "remove one of the two",
        );
    }
}

fn check_addresses(ips: &[IpAddr], at: &str, findings: &mut Findings) {
    for (index, ip) in ips.iter().enumerate() {
        let is_link_local = match ip {
            IpAddr::V4(_) => false,
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        if ip.is_multicast() || is_link_local {
            findings.add(
                at,
                ip.to_string(),
                "multicast and link-local addresses are not allowed",
                "use another address of the node",
            );
        }
        if ips[..index].iter().any(|other| overlap(*other, *ip)) {
            findings.add(
                at,
                ip.to_string(),
                "addresses must not repeat or overlap",
                "remove one of them",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::validate;
    use super::*;

    #[test]
    fn port_options_must_be_valid_and_match_one_port() {
        let entry = |published: u16, ips: &[&str]| serde_json::json!({"TargetPort": 80, "PublishedPort": published, "HostIPs": ips});
        let problems = |entry: &[serde_json::Value]| {
            let spec = serde_json::json!({
                "Name": "web",
                "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
                "EndpointSpec": {"Ports": [
                    {"TargetPort": 80, "PublishedPort": 80},
                    {"TargetPort": 80, "PublishedPort": 81}
                ]},
                "Swarmr": {"Ports": entry}
            });
            let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
            let findings = validate(&spec);
            findings
                .into_iter()
                .map(|it| it.allowed)
                .collect::<Vec<_>>()
        };
        assert_eq!(problems(&[entry(80, &["192.0.2.5", "::1"])]), [""; 0]);
        assert!(problems(&[entry(82, &["::1"])])[0].starts_with("expected a port from"));
        assert_eq!(
            problems(&[entry(0, &["::1"])]),
            ["expected exactly one entry per port"]
        );
        let twice = [entry(80, &["::1"]), entry(80, &["192.0.2.5"])];
        assert_eq!(problems(&twice).len(), 2);
        for (ips, allowed) in [
            (["fe80::1"].as_slice(), "multicast and link-local"),
            (&["224.0.0.1"], "multicast and link-local"),
            (
                &["0.0.0.0", "192.0.2.5"],
                "addresses must not repeat or overlap",
            ),
        ] {
            let findings = problems(&[entry(80, ips)]);
            assert!(
                findings.len() == 1 && findings[0].starts_with(allowed),
                "{findings:?}"
            );
        }
    }
    #[test]
    fn proxy_protocol_requires_forwarded_connections() {
        let problems = |protocol: &str, mode: &str, sticky: bool| {
            let port = serde_json::json!({"Protocol": protocol, "TargetPort": 80,
                "PublishedPort": 80, "PublishMode": mode});
            let mut entry = port.clone();
            entry["ProxyProtocol"] = "v2".into();
            let spec = serde_json::json!({
                "Name": "web",
                "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
                "EndpointSpec": {"Ports": [port]},
                "Swarmr": {"Ports": [entry], "Connections": {"Sticky": sticky}}
            });
            let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
            validate(&spec).len()
        };
        assert_eq!(problems("tcp", "ingress", false), 0);
        assert_eq!(problems("udp", "ingress", false), 1);
        assert_eq!(problems("tcp", "host", false), 1);
        assert_eq!(problems("tcp", "ingress", true), 1);
    }
}
