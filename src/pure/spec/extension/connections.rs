//! Load-balancing policies of a service.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::service::Labels;

/// `Swarmr.Connections`: load balancing for the service's virtual IP and its ports in the routing
/// mesh. Changing these settings does not replace tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Connections {
    /// Sends all connections from one client to the same task, whichever node receives them, as
    /// long as the set of tasks does not change.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub sticky: bool,
    /// Sends the connections that a node receives only to tasks on that node, as long as one of
    /// those tasks is serving.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub prefer_local: bool,
    /// A node label whose numeric value is the load-balancing weight of the tasks on that node.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub weight_label: String,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Connections {
    /// The maximum weight. A service's backend map grows with the sum of the weights.
    pub const HEAVIEST: u8 = 100;

    /// Returns the weight of tasks on a node with these labels. It is 1 if the label is missing or
    /// is not a number from 1 to [`HEAVIEST`](Self::HEAVIEST).
    pub fn weight(&self, labels: &Labels) -> u8 {
        let value = labels.get(&self.weight_label);
        value.and_then(|value| parse(value)).unwrap_or(1)
    }

    /// Returns the value of the node's weight label if it is set but is not a valid weight.
    pub fn no_weight<'a>(&self, labels: &'a Labels) -> Option<&'a str> {
        let value = labels.get(&self.weight_label)?;
        parse(value).is_none().then_some(value)
    }
}

fn parse(value: &str) -> Option<u8> {
    let weight = value.parse().ok()?;
    (1..=Connections::HEAVIEST)
        .contains(&weight)
        .then_some(weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_comes_from_a_valid_label() {
        let connections = Connections {
            weight_label: "size".to_owned(),
            ..Connections::default()
        };
        let weight = |name: &str, value: &str| {
            connections.weight(&Labels::from([(name.to_owned(), value.to_owned())]))
        };
        let value = [("size", "3", 3), ("size", "100", 100), ("other", "3", 1)];
        let invalid = [("size", "0", 1), ("size", "101", 1), ("size", "big", 1)];
        for (name, text, expected) in value.into_iter().chain(invalid) {
            assert_eq!(weight(name, text), expected, "{name}={text}");
            let labels = Labels::from([(name.to_owned(), text.to_owned())]);
            let invalid = connections.no_weight(&labels).is_some();
            assert_eq!(invalid, name == "size" && expected == 1, "{name}={text}");
        }
    }
}
