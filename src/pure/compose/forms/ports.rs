//! Expands `ports`, whose entries are strings or maps.

use std::net::Ipv6Addr;

use swarmr_spec::parse::{self, PortRequest};
use swarmr_spec::service::Protocol;

use crate::finding::Findings;
use crate::node::{Entry, Node, Value};

/// Maximum number of ports per file. A few lines with ranges could otherwise exhaust memory.
pub(super) const MAX_PORTS: usize = 200_000;

/// Converts each port to a map, and a port range to one map per port. `left` is the number of ports
/// that the file may still define.
pub(super) fn normalize(node: &mut Node, at: &str, left: &mut usize, findings: &Findings) {
    let Value::List(items) = &mut node.value else {
        return;
    };
    let mut ports = Vec::new();
    for item in std::mem::take(items) {
        if *left == 0 {
            let message =
                format!("the file has more than {MAX_PORTS} ports after expanding ranges");
            findings.error(&node.place, at, message);
            break;
        }
        let expanded = match item.as_text() {
            Some(text) => short(text, &item, at, findings),
            None => long(item, at, findings),
        };
        *left = left.saturating_sub(expanded.len());
        ports.extend(expanded);
    }
    *items = ports;
}

/// Normalizes an entry in the long syntax, whose protocol may be in upper case and whose
/// `published` may be a range.
fn long(mut node: Node, at: &str, findings: &Findings) -> Vec<Node> {
    if let Some(Value::Text { text, .. }) = node.get_mut("protocol").map(|it| &mut it.value) {
        text.make_ascii_lowercase();
    }
    let published = node.get("published").and_then(Node::as_text);
    let (Some(range), Some(target)) = (
        published.filter(|it| it.contains('-')),
        node.get("target").and_then(Node::as_text),
    ) else {
        if published == Some("") {
            node.take("published");
        }
        return vec![node];
    };
    let ports = short(&format!("{range}:{target}"), &node, at, findings);
    let copies = ports.into_iter().map(|mut port| {
        let mut copy = node.clone();
        for key in ["published", "target"] {
            if let (Some(old), Some(new)) = (copy.get_mut(key), port.take(key)) {
                *old = new;
            }
        }
        copy
    });
    copies.collect()
}

fn short(text: &str, node: &Node, at: &str, findings: &Findings) -> Vec<Node> {
    // Compose also accepts an empty address, and an IPv6 address without brackets.
    let normalized = match text.rsplitn(3, ':').collect::<Vec<_>>()[..] {
        [target, published, ""] => format!("{published}:{target}"),
        [target, published, address] if address.parse::<Ipv6Addr>().is_ok() => {
            format!("[{address}]:{published}:{target}")
        }
        _ => text.to_owned(),
    };
    match parse::port(&normalized) {
        Ok(ports) => ports
            .0
            .iter()
            .map(|request| request_to_node(request, node))
            .collect(),
        Err(error) => {
            let message = format!("invalid port {text:?}: expected {}", error.allowed);
            findings.error(&node.place, at, message);
            Vec::new()
        }
    }
}

fn request_to_node(PortRequest { port, extension }: &PortRequest, node: &Node) -> Node {
    let number = |port: u16| Node::plain(&node.place, port.to_string());
    let protocol = match port.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    };
    let mut entries = vec![Entry::new("target", number(port.target_port))];
    if port.published_port != 0 {
        entries.push(Entry::new("published", number(port.published_port)));
    }
    entries.push(Entry::new("protocol", Node::text(&node.place, protocol)));
    let ips = extension.host_ips.iter();
    entries.extend(ips.map(|ip| Entry::new("host_ip", Node::text(&node.place, ip.to_string()))));
    Node::new(&node.place, Value::Map(entries))
}
