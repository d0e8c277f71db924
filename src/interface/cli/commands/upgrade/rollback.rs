//! Decides which upgrade a rollback undoes.

use swarmr_api_types::Node;
use swarmr_api_types::upgrade::NodeInstallation;

/// Returns whether some nodes were prepared for an upgrade that then started on none, as when its
/// client was interrupted. The upgrade before it is then still the latest.
pub(super) fn is_later_upgrade_unstarted(nodes: &[(&Node, &NodeInstallation)]) -> bool {
    let (prepared, others): (Vec<_>, Vec<_>) = nodes
        .iter()
        .copied()
        .partition(|(_, installation)| installation.superseded.is_some());
    // A node that the later upgrade has not touched would return to the same program as a prepared one.
    let is_untouched = |node: &Node, installation: &NodeInstallation| {
        let Some(previous) = installation.previous else {
            return installation.progress.is_none();
        };
        prepared.iter().any(|(peer, peer_installation)| {
            let takes_same_files = peer.description.platform == node.description.platform
                && peer_installation.package == installation.package;
            if takes_same_files {
                peer_installation.superseded == Some(previous)
            } else {
                version(peer) == version(node)
            }
        })
    };
    !prepared.is_empty()
        && others
            .iter()
            .all(|(node, installation)| is_untouched(node, installation))
}

fn version(node: &Node) -> Option<&str> {
    Some(&node.swarmr.as_ref()?.release.as_ref()?.version)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_api_types::upgrade::{
        ArtifactFormat, UpgradeArtifact, UpgradePhase, UpgradeProgress,
    };
    use swarmr_spec::{Digest, NodeId};

    use super::*;

    fn node(architecture: &str, version: u8) -> Node {
        let node = json!({
            "ID": NodeId::from_bits(1),
            "Version": {"Index": 1},
            "CreatedAt": "2026-01-01T00:00:00Z",
            "UpdatedAt": "2026-01-01T00:00:00Z",
            "Spec": {"Role": "worker", "Availability": "active"},
            "Description": {"Platform": {"Architecture": architecture, "OS": "linux"}},
            "Status": {"State": "ready"},
            "Swarmr": {"Release": {"Version": version.to_string(), "Level": 5}},
        });
        serde_json::from_value(node).unwrap()
    }

    fn program(number: u8) -> UpgradeArtifact {
        UpgradeArtifact {
            digest: Digest::from_bytes([number; 32]),
            format: ArtifactFormat::Program,
        }
    }

    fn switched(previous: Option<u8>) -> NodeInstallation {
        NodeInstallation {
            package: None,
            level: 4,
            previous: previous.map(program),
            superseded: None,
            opt_out_file: None,
            progress: Some(UpgradeProgress {
                attempt: 1,
                phase: UpgradePhase::Done,
                message: String::new(),
            }),
        }
    }

    #[test]
    fn a_later_upgrade_counts_once_it_has_started_on_a_node() {
        // This node went from version 1 to 2, and was then prepared for 3.
        let first = node("x86_64", 2);
        let prepared = NodeInstallation {
            superseded: Some(program(1)),
            ..switched(None)
        };
        let joined = NodeInstallation {
            progress: None,
            ..switched(None)
        };
        for (case, other, installation, expected) in [
            ("prepared too", node("x86_64", 2), prepared.clone(), true),
            ("not reached", node("x86_64", 2), switched(Some(1)), true),
            ("joined since", node("x86_64", 2), joined, true),
            ("upgraded", node("x86_64", 3), switched(Some(2)), false),
            ("rebuilt", node("x86_64", 2), switched(Some(2)), false),
            ("rolled back", node("x86_64", 2), switched(None), false),
            (
                "arm, not reached",
                node("aarch64", 2),
                switched(Some(11)),
                true,
            ),
            (
                "arm, upgraded",
                node("aarch64", 3),
                switched(Some(12)),
                false,
            ),
        ] {
            let nodes = [(&first, &prepared), (&other, &installation)];
            assert_eq!(is_later_upgrade_unstarted(&nodes), expected, "{case}");
        }
    }
}
