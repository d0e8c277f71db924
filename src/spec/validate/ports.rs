//! Validates swarmr's extensions to published ports.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::Findings;
use crate::ServiceSpec;
use crate::extension::{Extension, PortExtension, overlap};
use crate::service::{Protocol, PublishMode};

pub(super) fn check_ports(spec: &ServiceSpec, extension: &Extension, found: &mut Findings) {
    // Count the matching ports and entries up front instead of searching for each entry, because a
    // range can have thousands of ports.
    let mut published = BTreeMap::new();
    let mut entries = BTreeMap::new();
    for port in spec.ports() {
        let exact = PortExtension::about(port);
        *published.entry(subject(&exact)).or_insert(0) += 1;
        if port.published_port != 0 {
            let any = PortExtension {
                published_port: 0,
                ..exact
            };
            *published.entry(subject(&any)).or_insert(0) += 1;
        }
    }
    for port in &extension.ports {
        *entries.entry(subject(port)).or_insert(0) += 1;
    }
    for (place, port) in extension.ports.iter().enumerate() {
        let at = format!("Swarmr.Ports[{place}]");
        let [about, known] =
            [&published, &entries].map(|it| it.get(&subject(port)).copied().unwrap_or(0));
        check_subject(port, about, known, &at, found);
        check_addresses(&port.host_ips, &format!("{at}.HostIPs"), found);
        if port.proxy_protocol.is_some() {
            check_proxy_protocol(extension, port, &format!("{at}.ProxyProtocol"), found);
        }
    }
}

fn subject(port: &PortExtension) -> (Protocol, u16, u16, bool) {
    let is_host = port.publish_mode == PublishMode::Host;
    (
        port.protocol,
        port.published_port,
        port.target_port,
        is_host,
    )
}

/// Checks that a `Swarmr.Ports` entry matches exactly one published port. `about` is the number of
/// published ports that it matches, and `known` is the number of entries for the same port.
fn check_subject(port: &PortExtension, about: usize, known: usize, at: &str, found: &mut Findings) {
    let got = format!(
        "{}:{}/{}",
        port.published_port, port.target_port, port.protocol
    );
    if about == 0 {
        found.add(
            at,
            got,
            "expected a port from EndpointSpec.Ports, with the same protocol, ports and mode",
            "publish the port, or remove the entry",
        );
    } else if about > 1 || known > 1 {
        found.add(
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
    found: &mut Findings,
) {
    if port.protocol != Protocol::Tcp {
        found.add(
            at,
            port.protocol.to_string(),
            "the PROXY protocol requires TCP",
            "remove it",
        );
    }
    if port.publish_mode == PublishMode::Host {
        found.add(
            at,
            "mode=host".to_owned(),
            "the PROXY protocol requires a routing mesh port",
            "use mode=ingress; with mode=host the server already sees the client's address",
        );
    }
    if extension.connections.as_ref().is_some_and(|it| it.sticky) {
        found.add(
            at,
            "a service with sticky connections".to_owned(),
            "nodes open the connections to tasks, so all clients of a node would reach the same task",
            "remove one of the two",
        );
    }
}

fn check_addresses(ips: &[IpAddr], at: &str, found: &mut Findings) {
    for (place, ip) in ips.iter().enumerate() {
        let is_link_local = match ip {
            IpAddr::V4(_) => false,
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        if ip.is_multicast() || is_link_local {
            found.add(
                at,
                ip.to_string(),
                "multicast and link-local addresses are not allowed",
                "use another address of the node",
            );
        }
        if ips[..place].iter().any(|other| overlap(*other, *ip)) {
            found.add(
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
            let found = validate(&spec);
            found.into_iter().map(|it| it.allowed).collect::<Vec<_>>()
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
            let found = problems(&[entry(80, ips)]);
            assert!(
                found.len() == 1 && found[0].starts_with(allowed),
                "{found:?}"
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
