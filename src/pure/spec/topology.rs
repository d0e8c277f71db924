//! Topology keys, which group nodes by a label, by ID or by host name.

use std::fmt;

/// A topology key. Label names are case-sensitive; the rest of the key is not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topology<'a> {
    Id,
    Hostname,
    NodeLabel(&'a str),
    EngineLabel(&'a str),
}

impl<'a> Topology<'a> {
    /// The allowed keys, for error messages.
    pub const ALLOWED: &'static str =
        "node.hostname, node.id, node.labels.NAME or engine.labels.NAME";

    /// Parses a key. Returns `None` if it names no node attribute.
    pub fn parse(text: &'a str) -> Option<Self> {
        let label = |prefix: &str| {
            text.get(..prefix.len())
                .filter(|start| start.eq_ignore_ascii_case(prefix))
                .map(|_| &text[prefix.len()..])
                .filter(|name| !name.is_empty())
        };
        if text.eq_ignore_ascii_case("node.id") {
            return Some(Self::Id);
        }
        if text.eq_ignore_ascii_case("node.hostname") {
            return Some(Self::Hostname);
        }
        label("node.labels.")
            .map(Self::NodeLabel)
            .or_else(|| label("engine.labels.").map(Self::EngineLabel))
    }
}

impl fmt::Display for Topology<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::NodeLabel(label) => write!(f, "node.labels.{label}"),
            Self::EngineLabel(label) => write!(f, "engine.labels.{label}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_in_constraints() {
        for (text, expected) in [
            ("node.id", Some(Topology::Id)),
            ("Node.Hostname", Some(Topology::Hostname)),
            ("node.labels.zone", Some(Topology::NodeLabel("zone"))),
            ("engine.labels.Rack", Some(Topology::EngineLabel("Rack"))),
            ("node.labels.", None),
            ("zone", None),
            ("", None),
        ] {
            assert_eq!(Topology::parse(text), expected, "{text}");
        }
    }
}
