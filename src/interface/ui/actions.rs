//! The paths that accept a form from a user who is signed in. No other does, so none can lack its
//! comparison with the command line in `tests/page/parity.rs`.

use swarmr_api_types::uri::segments;

/// Every action, as its path after `/page/`. A `*` stands for a name or a number.
pub const ACTIONS: &[&str] = &[
    "new/service",
    "new/secret",
    "new/config",
    "new/namespaces",
    "new/selector-services",
    "new/network-policies",
    "services/*/edit",
    "services/*/scale",
    "services/*/restart",
    "services/*/rollback",
    "services/*/pause",
    "services/*/resume",
    "services/*/promote",
    "services/*/stop",
    "services/*/start",
    "services/*/run",
    "services/*/remove",
    "stacks/deploy",
    "stacks/*/releases/*/rollback",
    "stacks/*/restore",
    "stacks/*/begin-maintenance",
    "stacks/*/end-maintenance",
    "stacks/*/remove",
    "volumes/*/move",
    "volumes/*/cancel-move",
    "volumes/*/backup",
    "volumes/*/backups",
    "volumes/*/failover",
    "volumes/*/restore",
    "operations/*/cancel",
    "nodes/*/activate",
    "nodes/*/pause",
    "nodes/*/drain",
    "nodes/*/promote",
    "nodes/*/demote",
    "nodes/*/remove",
    "secrets/*/rotate",
    "secrets/*/remove",
    "configs/*/remove",
    "networks/*/remove",
    "images/*/remove",
    "tokens/*/remove",
    "clients/*/remove",
    "namespaces/*/edit",
    "namespaces/*/remove",
    "selector-services/*/edit",
    "selector-services/*/remove",
    "network-policies/*/edit",
    "network-policies/*/remove",
    "access/worker/rotate",
    "access/manager/rotate",
    "access/root/rotate",
];

/// Returns the entry of [`ACTIONS`] for a path without a query.
pub fn action_of(path: &str) -> Option<&'static str> {
    let parts = segments(path);
    let parts = parts.get(1..)?;
    ACTIONS.iter().copied().find(|action| {
        let mut pairs = action.split('/').zip(parts);
        action.split('/').count() == parts.len()
            && pairs.all(|(expected, part)| expected == "*" || expected == part.as_str())
    })
}
