//! The keys that `stack deploy` ignores, but without which data or traffic goes to the wrong place.

use super::{entries, items, text};
use crate::finding::Findings;
use crate::node::Node;

pub(super) fn refuse(tree: &Node, findings: &Findings) {
    for service in entries(tree, "services") {
        let node = &service.node;
        let refuse_key = |key: &str, problem: &str| {
            let place = node.get(key).map_or(&node.place, |value| &value.place);
            findings.error(place, &format!("services.{}.{key}", service.key), problem);
        };
        if text(node, "network_mode").is_some_and(|mode| mode.starts_with("container:")) {
            refuse_key(
                "network_mode",
                "a task cannot join an outside container, so its traffic would bypass that; \
                 write service:NAME for a service of this stack, or remove the key",
            );
        }
        if !items(node, "volumes_from").is_empty() {
            refuse_key(
                "volumes_from",
                "the service would run without those volumes; list them under its \"volumes\" instead",
            );
        }
        if text(node, "volume_driver").is_some_and(|driver| !matches!(driver, "" | "local")) {
            refuse_key(
                "volume_driver",
                "the data would be on the node's disk; set \"driver\" in the top-level \"volumes\" instead",
            );
        }
    }
}
