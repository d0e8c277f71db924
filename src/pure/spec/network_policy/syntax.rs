//! The text form of a policy rule with one peer: terms joined by `;`, or `all`.

use std::fmt;
use std::str::FromStr;

use ipnet::IpNet;

use super::{PolicyPeer, PolicyPort, PolicyRule};
use crate::extension::PortRef;
use crate::namespace::NAME_LABEL;
use crate::nullable::is_default;
use crate::parse::{self, ParseError};
use crate::selector::LabelSelector;
use crate::service::Protocol;
use crate::validate::is_dns_label;

const SYNTAX: &str = "all, or terms joined by ';' from tasks=SELECTOR, namespace=NAME, \
    namespaces=SELECTOR, cidr=CIDR, except=CIDR, nodes and port=PORT[-PORT][/udp], such as \
    tasks=app=web;port=5432; only port and except may repeat";

fn range(text: &str) -> Result<String, ParseError> {
    match text.parse::<IpNet>() {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err(ParseError::new(
            "address range",
            text,
            "a range such as 10.0.0.0/8 or fd00::/8",
        )),
    }
}

impl FromStr for PolicyRule {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = |allowed| ParseError::new("policy rule", text, allowed);
        let mut rule = Self::default();
        let mut peer = PolicyPeer::default();
        if text.trim() == "all" {
            return Ok(rule);
        }
        for term in text.split(';') {
            match parse::option(term.trim()) {
                ("tasks", selector) if peer.selector.is_none() => {
                    peer.selector = Some(selector.unwrap_or_default().parse()?);
                }
                ("namespaces", selector) if peer.namespace_selector.is_none() => {
                    peer.namespace_selector = Some(selector.unwrap_or_default().parse()?);
                }
                ("namespace", Some(name))
                    if peer.namespace_selector.is_none() && is_dns_label(name) =>
                {
                    let labels = &mut peer.namespace_selector.get_or_insert_default().match_labels;
                    labels.insert(NAME_LABEL.to_owned(), name.to_owned());
                }
                ("cidr", Some(cidr)) if peer.cidr.is_none() => peer.cidr = Some(range(cidr)?),
                ("except", Some(cidr)) => peer.except.push(range(cidr)?),
                ("nodes", None) => peer.nodes = true,
                ("port", Some(port)) => rule.ports.push(port.parse()?),
                _ => return Err(invalid(SYNTAX)),
            }
        }
        if peer.kind_count() > 1 {
            return Err(invalid(
                "one kind of peer: tasks and namespaces, cidr, or nodes; write a rule for each",
            ));
        }
        if peer.cidr.is_none() && !peer.except.is_empty() {
            return Err(invalid("except only together with cidr"));
        }
        rule.peers
            .extend(Some(peer).filter(|peer| !is_default(peer)));
        Ok(rule)
    }
}

impl PolicyPeer {
    fn terms(&self) -> Vec<String> {
        let selecting = |name: &str, selector: &LabelSelector| {
            if selector.is_empty() {
                name.to_owned()
            } else {
                format!("{name}={selector}")
            }
        };
        let namespaces = self.namespace_selector.iter().map(|selector| {
            let is_alone =
                selector.match_labels.len() == 1 && selector.match_expressions.is_empty();
            match selector.match_labels.get(NAME_LABEL) {
                Some(name) if is_alone && is_dns_label(name) => format!("namespace={name}"),
                _ => selecting("namespaces", selector),
            }
        });
        let tasks = self.selector.iter().map(|it| selecting("tasks", it));
        tasks
            .chain(namespaces)
            .chain(self.cidr.iter().map(|cidr| format!("cidr={cidr}")))
            .chain(self.except.iter().map(|cidr| format!("except={cidr}")))
            .chain(self.nodes.then(|| "nodes".to_owned()))
            .collect()
    }
}

impl fmt::Display for PolicyRule {
    /// Writes a rule of several peers as the equivalent rules of one peer, joined by ` or `.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with_ports = |mut terms: Vec<String>| {
            terms.extend(self.ports.iter().map(|port| format!("port={port}")));
            if terms.is_empty() {
                "all".to_owned()
            } else {
                terms.join(";")
            }
        };
        if self.peers.is_empty() {
            return f.write_str(&with_ports(Vec::new()));
        }
        let rules = self.peers.iter().map(|peer| with_ports(peer.terms()));
        f.write_str(&Vec::from_iter(rules).join(" or "))
    }
}

impl FromStr for PolicyPort {
    type Err = ParseError;

    /// Parses a number, a range, a name or `*`, and an optional `/PROTOCOL`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (ports, protocol) = Protocol::split_suffix(text)?;
        let (port, end_port) = match (ports.parse::<PortRef>(), ports.split_once('-')) {
            _ if ports == "*" => (None, None),
            (Ok(port), _) => (Some(port), None),
            (Err(error), None) => return Err(error),
            (Err(_), Some((first, last))) => {
                let first = parse::port_number(first)?;
                let last = parse::port_number(last)?;
                if last < first {
                    return Err(ParseError::new("port range", text, "the lower port first"));
                }
                (Some(PortRef::Number(first)), Some(last))
            }
        };
        Ok(Self {
            protocol,
            port,
            end_port,
            ..Self::default()
        })
    }
}

impl fmt::Display for PolicyPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.port {
            Some(port) => write!(f, "{port}")?,
            None => f.write_str("*")?,
        }
        if let Some(last) = self.end_port {
            write!(f, "-{last}")?;
        }
        f.write_str(self.protocol.suffix())
    }
}
