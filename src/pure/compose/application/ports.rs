//! Keeps a port without an address from exposing a database, or what a route protects. Such a port is
//! open on every node, past the host's firewall. An address in the file is always the user's decision.

use std::collections::BTreeMap;

use swarmr_spec::ServiceSpec;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;

use super::{entries, entries_mut, items_mut, set_text, text};
use crate::convert::Stack;
use crate::finding::Findings;
use crate::node::Node;

/// The usual TCP ports of SQL Server, Oracle, etcd, MySQL, PostgreSQL, CouchDB, Redis, Neo4j, Cassandra,
/// Elasticsearch, Memcached, CockroachDB and MongoDB.
const DATABASE_PORTS: [u16; 13] = [
    1433, 1521, 2379, 3306, 5432, 5984, 6379, 7687, 9042, 9200, 11211, 26257, 27017,
];

pub(super) fn bind_databases_to_loopback(tree: &mut Node, findings: &Findings) {
    for service in entries_mut(tree, "services") {
        let at = format!("services.{}.ports", service.key);
        // Its ports have no effect.
        if text(&service.node, "network_mode") == Some("host") {
            continue;
        }
        for port in items_mut(&mut service.node, "ports").into_iter().flatten() {
            let number = |key: &str| text(port, key)?.parse::<u16>().ok();
            let Some(target) = number("target").filter(|it| DATABASE_PORTS.contains(it)) else {
                continue;
            };
            if text(port, "protocol").is_some_and(|protocol| protocol != "tcp")
                || text(port, "host_ip").is_some_and(|address| !address.is_empty())
            {
                continue;
            }
            let ports = short_syntax(number("published").unwrap_or(0), target);
            let message = format!(
                "{target} is a database's port, so it is published only on 127.0.0.1; write \
                 \"127.0.0.1:{ports}\" to confirm that, or \"0.0.0.0:{ports}\" to open it to other machines"
            );
            findings.warn(&port.place, &at, message);
            set_text(port, "host_ip", "127.0.0.1");
        }
    }
}

/// Refuses the ports that lead to the same port of a task as a protected route. `tree` locates them.
pub(super) fn check_protected_routes(stack: &Stack, tree: &Node, findings: &Findings) {
    let specs = BTreeMap::from_iter(stack.services.iter().map(|spec| (&spec.name, spec)));
    for service in entries(tree, "services") {
        let name = format!("{}_{}", stack.name, service.key);
        let Some(spec) = specs.get(&name) else {
            continue;
        };
        let protected = protected_ports(stack, spec);
        let place = &service.node.get("ports").unwrap_or(&service.node).place;
        for port in spec.ports() {
            if port.protocol == Protocol::Tcp
                && let Some((_, route)) = protected.iter().find(|it| it.0 == port.target_port)
                && spec.host_ips(port).is_empty()
            {
                let ports = short_syntax(port.published_port, port.target_port);
                let message = format!(
                    "the port would let any client bypass the protection of route {route}; remove it, \
                     or write \"127.0.0.1:{ports}\" for the nodes alone, or \"0.0.0.0:{ports}\" for every client"
                );
                findings.error(place, &format!("services.{}.ports", service.key), message);
            }
        }
    }
}

/// Returns the ports of a service's tasks that protected routes lead to, each with the route's address.
fn protected_ports(stack: &Stack, spec: &ServiceSpec) -> Vec<(u16, String)> {
    let own = spec.routes().into_iter().filter(HttpRoute::is_protected);
    let mut ports = Vec::from_iter(own.map(|route| (route.port, route.address())));
    for selector in stack
        .selector_services
        .iter()
        .filter(|it| selects(it, spec))
    {
        for route in selector.routes.iter().filter(|it| it.is_protected()) {
            let target = selector
                .routed_port(route)
                .map(|it| selector.ports[it].target());
            let port = target.and_then(|target| spec.resolve_port(&target, Protocol::Tcp));
            ports.extend(port.map(|port| (port, route.address())));
        }
    }
    ports
}

fn selects(selector: &SelectorServiceSpec, spec: &ServiceSpec) -> bool {
    let container = &spec.task_template.container_spec;
    selector.selector.matches(|key| match key {
        "com.docker.swarm.service.name" | "swarmr.io/service" => Some(spec.name.as_str()),
        _ => container
            .labels
            .get(key)
            .or(spec.labels.get(key))
            .map(String::as_str),
    })
}

/// Returns what follows the address in an entry of `ports`.
fn short_syntax(published: u16, target: u16) -> String {
    match published {
        0 => format!(":{target}"),
        _ => format!("{published}:{target}"),
    }
}
