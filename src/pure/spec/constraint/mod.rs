//! Placement constraints: `node.labels.zone==a`, `node.role!=manager`, `node.labels.zone in (a,b)`.
//!
//! The API parses them when a service is written, to reject invalid ones. The planner parses them
//! again and evaluates them against each node.

#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use crate::NodeId;
use crate::node::Role;
use crate::service::{Labels, Platform};

/// A rule that a node must satisfy. Values are compared in full, ignoring case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraint {
    key: Key,
    operator: Operator,
    /// One value for `==` and `!=`, one or more for `in` and `notin`, and otherwise none.
    values: Vec<String>,
}

/// The node attribute to compare.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Key {
    Id,
    Hostname,
    Ip,
    Role,
    Os,
    Architecture,
    NodeLabel(String),
    EngineLabel(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
    In,
    NotIn,
    Exists,
    NotExists,
    Greater(i64),
    Less(i64),
}

/// An error from parsing a constraint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseConstraintError {
    #[error("constraint {got:?} has no operator: expected KEY==VALUE or KEY!=VALUE")]
    NoOperator { got: String },
    #[error(
        "constraint {got:?}: unknown key {key:?}: expected node.id, node.hostname, node.ip, node.role, \
         node.platform.os, node.platform.arch, node.labels.NAME or engine.labels.NAME"
    )]
    Key { got: String, key: String },
    #[error(
        "constraint {got:?}: invalid value {value:?}: expected one or more letters, digits, spaces \
         and : - _ . * ( ) ? + [ ] \\ ^ $ | /"
    )]
    Value { got: String, value: String },
    #[error("constraint {got:?}: expected {allowed}")]
    Operand { got: String, allowed: &'static str },
}

/// The node attributes that constraints can refer to.
#[derive(Debug, Clone, Copy)]
pub struct NodeFacts<'a> {
    pub id: NodeId,
    pub hostname: &'a str,
    /// The node's advertised address, or `None` if that is not an IP address.
    pub ip: Option<IpAddr>,
    pub role: Role,
    pub os: &'a str,
    /// The CPU architecture as the kernel names it, such as `x86_64`.
    pub architecture: &'a str,
    pub labels: &'a Labels,
    pub engine_labels: &'a Labels,
}

impl Constraint {
    /// Returns whether it selects one node, by its ID or its host name.
    pub fn names_node(&self) -> bool {
        matches!(self.key, Key::Id | Key::Hostname) && self.operator == Operator::Equal
    }

    /// Returns whether the node satisfies the constraint. A missing attribute compares as the empty
    /// string.
    pub fn holds(&self, node: &NodeFacts<'_>) -> bool {
        let label = || match &self.key {
            Key::NodeLabel(name) => node.labels.get(name),
            Key::EngineLabel(name) => node.engine_labels.get(name),
            _ => None,
        };
        let number = || label().and_then(|text| text.parse::<i64>().ok());
        let mut values = self.values.iter();
        match self.operator {
            Operator::Equal | Operator::In => values.any(|it| self.key.has(it, node) == Some(true)),
            Operator::NotEqual | Operator::NotIn => {
                values.all(|it| self.key.has(it, node) == Some(false))
            }
            Operator::Exists => label().is_some(),
            Operator::NotExists => label().is_none(),
            Operator::Greater(bound) => number().is_some_and(|number| number > bound),
            Operator::Less(bound) => number().is_some_and(|number| number < bound),
        }
    }
}

impl Key {
    /// Returns whether the node's attribute has `value`. For `node.ip`, a value that is neither an IP
    /// address nor a CIDR range gives `None`, so that it matches no node with either operator.
    fn has(&self, value: &str, node: &NodeFacts<'_>) -> Option<bool> {
        let is = |text: &str| value.eq_ignore_ascii_case(text);
        Some(match self {
            Self::Id => is(&node.id.to_string()),
            Self::Hostname => is(node.hostname),
            Self::Ip => {
                let range = parse_range(value)?;
                node.ip.is_some_and(|ip| contains(range, ip))
            }
            Self::Role => is(&node.role.to_string()),
            Self::Os => is(node.os),
            Self::Architecture => {
                is(node.architecture)
                    || canonical_architecture(&value.to_lowercase())
                        == canonical_architecture(&node.architecture.to_lowercase())
            }
            Self::NodeLabel(label) => is(text_of(node.labels, label)),
            Self::EngineLabel(label) => is(text_of(node.engine_labels, label)),
        })
    }
}

fn text_of<'a>(labels: &'a Labels, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

fn parse_range(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = match text.split_once('/') {
        Some((address, length)) => (address.parse::<IpAddr>().ok()?, Some(length)),
        None => (text.parse::<IpAddr>().ok()?, None),
    };
    let bits = if address.is_ipv4() { 32 } else { 128 };
    let length = length.map_or(Some(bits), |length| length.parse().ok())?;
    (length <= bits).then_some((address, length))
}

fn contains((base, length): (IpAddr, u32), ip: IpAddr) -> bool {
    match (base, ip) {
        (IpAddr::V4(base), IpAddr::V4(ip)) => {
            let mask = u32::MAX.checked_shl(32 - length).unwrap_or(0);
            u32::from(base) & mask == u32::from(ip) & mask
        }
        (IpAddr::V6(base), IpAddr::V6(ip)) => {
            let mask = u128::MAX.checked_shl(128 - length).unwrap_or(0);
            u128::from(base) & mask == u128::from(ip) & mask
        }
        _ => false,
    }
}

impl Platform {
    /// Returns whether this platform matches a node's architecture and OS. An empty field matches
    /// anything.
    pub fn runs_on(&self, architecture: &str, os: &str) -> bool {
        let same = |expected: &str, actual: &str| {
            expected.is_empty() || expected.eq_ignore_ascii_case(actual)
        };
        same(&self.os, os)
            && same(
                canonical_architecture(&self.architecture),
                canonical_architecture(architecture),
            )
    }
}

/// Maps the kernel's name for an architecture to the name that images use.
pub fn canonical_architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

impl FromStr for Constraint {
    type Err = ParseConstraintError;

    fn from_str(text: &str) -> Result<Self, ParseConstraintError> {
        if is_set_based(text) {
            return parse_set_based(text);
        }
        let got = || text.to_owned();
        let at = |operator: &str| text.find(operator).unwrap_or(text.len());
        let equal = at("==");
        let not_equal = at("!=");
        let (index, operator) = if equal <= not_equal {
            (equal, Operator::Equal)
        } else {
            (not_equal, Operator::NotEqual)
        };
        // Both operators are two ASCII bytes, so the slice starts at a character boundary.
        let Some(value) = text.get(index + 2..) else {
            return Err(ParseConstraintError::NoOperator { got: got() });
        };
        let key = text[..index].trim();
        let value = value.trim();
        let Some(parsed) = parse_key(key, is_label_character) else {
            return Err(ParseConstraintError::Key {
                got: got(),
                key: key.to_owned(),
            });
        };
        if value.is_empty() || !value.chars().all(is_value_character) {
            return Err(ParseConstraintError::Value {
                got: got(),
                value: value.to_owned(),
            });
        }
        Ok(Self {
            key: parsed,
            operator,
            values: vec![value.to_owned()],
        })
    }
}

/// Returns whether `text` can only be one of the forms that Docker lacks: `in`, `notin`, `exists`,
/// `notexists`, `>` and `<`.
pub fn is_set_based(text: &str) -> bool {
    !text.contains("==") && !text.contains("!=")
}

fn parse_set_based(text: &str) -> Result<Constraint, ParseConstraintError> {
    let got = || text.to_owned();
    let invalid = |allowed| ParseConstraintError::Operand {
        got: got(),
        allowed,
    };
    let trimmed = text.trim();
    let key_end = trimmed.find(|char: char| char.is_whitespace() || matches!(char, '<' | '>'));
    let (key, rest) = trimmed.split_at(key_end.unwrap_or(trimmed.len()));
    let rest = rest.trim_start();
    let number = |digits: &str| {
        let number = digits.trim().parse();
        number.map_err(|_| invalid("a whole number after > or <, such as node.labels.cores>8"))
    };
    let (word, list) = rest.split_at(rest.find('(').unwrap_or(rest.len()));
    let operator = match word.trim_end() {
        "in" => Operator::In,
        "notin" => Operator::NotIn,
        _ if rest == "exists" => Operator::Exists,
        _ if rest == "notexists" => Operator::NotExists,
        _ => match rest.split_at_checked(1) {
            Some((">", digits)) => Operator::Greater(number(digits)?),
            Some(("<", digits)) => Operator::Less(number(digits)?),
            _ => return Err(ParseConstraintError::NoOperator { got: got() }),
        },
    };
    // Label names from Kubernetes have a slash, which Docker's two operators do not allow.
    let parsed = parse_key(key, |char| is_label_character(char) || char == '/');
    let key = parsed.ok_or_else(|| ParseConstraintError::Key {
        got: got(),
        key: key.to_owned(),
    })?;
    let mut values = Vec::new();
    if matches!(operator, Operator::In | Operator::NotIn) {
        let list = list.strip_prefix('(').and_then(|it| it.strip_suffix(')'));
        let list = list
            .ok_or_else(|| invalid("values in parentheses, such as node.labels.zone in (a,b)"))?;
        for value in list.split(',').map(str::trim) {
            if value.is_empty() || !value.chars().all(is_value_character) {
                let value = value.to_owned();
                return Err(ParseConstraintError::Value { got: got(), value });
            }
            if key == Key::Ip && parse_range(value).is_none() {
                return Err(invalid("IP addresses or CIDR ranges"));
            }
            values.push(value.to_owned());
        }
    } else if !matches!(key, Key::NodeLabel(_) | Key::EngineLabel(_)) {
        return Err(invalid(
            "node.labels.NAME or engine.labels.NAME before exists, notexists, > and <",
        ));
    }
    Ok(Constraint {
        key,
        operator,
        values,
    })
}

fn parse_key(key: &str, is_in_name: fn(char) -> bool) -> Option<Key> {
    let simple = match key.to_ascii_lowercase().as_str() {
        "node.id" => Some(Key::Id),
        "node.hostname" => Some(Key::Hostname),
        "node.ip" => Some(Key::Ip),
        "node.role" => Some(Key::Role),
        "node.platform.os" => Some(Key::Os),
        "node.platform.arch" => Some(Key::Architecture),
        _ => None,
    };
    let label = |prefix: &str| {
        key.get(..prefix.len())
            .filter(|start| start.eq_ignore_ascii_case(prefix))
            .map(|_| key[prefix.len()..].to_owned())
            .filter(|name| !name.is_empty() && name.chars().all(is_in_name))
    };
    simple
        .or_else(|| label("node.labels.").map(Key::NodeLabel))
        .or_else(|| label("engine.labels.").map(Key::EngineLabel))
}

const fn is_label_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.')
}

fn is_value_character(character: char) -> bool {
    character.is_ascii_alphanumeric()
        || character.is_ascii_whitespace()
        || ":-_.*()?+[]\\^$|/".contains(character)
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.key {
            Key::Id => f.write_str("node.id"),
            Key::Hostname => f.write_str("node.hostname"),
            Key::Ip => f.write_str("node.ip"),
            Key::Role => f.write_str("node.role"),
            Key::Os => f.write_str("node.platform.os"),
            Key::Architecture => f.write_str("node.platform.arch"),
            Key::NodeLabel(label) => write!(f, "node.labels.{label}"),
            Key::EngineLabel(label) => write!(f, "engine.labels.{label}"),
        }?;
        let values = self.values.join(",");
        match self.operator {
            Operator::Equal => write!(f, "=={values}"),
            Operator::NotEqual => write!(f, "!={values}"),
            Operator::In => write!(f, " in ({values})"),
            Operator::NotIn => write!(f, " notin ({values})"),
            Operator::Exists => f.write_str(" exists"),
            Operator::NotExists => f.write_str(" notexists"),
            Operator::Greater(bound) => write!(f, ">{bound}"),
            Operator::Less(bound) => write!(f, "<{bound}"),
        }
    }
}
