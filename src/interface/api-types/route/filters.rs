//! The keys that the `filters` parameter of each list accepts.

pub const CLIENTS: &[&str] = &["name", "role"];
pub const FILES: &[&str] = &["id", "label", "name", "names"];
pub const NETWORKS: &[&str] = &["dangling", "driver", "id", "label", "name", "scope", "type"];
pub const NETWORK_PRUNE: &[&str] = &["label", "label!", "namespace", "until"];
pub const NODES: &[&str] = &["id", "label", "membership", "name", "node.label", "role"];
pub const OBJECTS: &[&str] = &["label", "name"];
pub const REGISTRIES: &[&str] = &["name"];
pub const SERVICES: &[&str] = &["id", "label", "mode", "name", "runtime"];
pub const TASKS: &[&str] = &[
    "_up-to-date",
    "desired-state",
    "id",
    "label",
    "name",
    "node",
    "runtime",
    "service",
];
pub const TOKENS: &[&str] = &["label", "role"];
pub const VOLUMES: &[&str] = &["driver", "name", "node", "service"];
pub const WEBHOOKS: &[&str] = &["name"];
/// The types of objects, whose filters match IDs and names, and then the other keys.
pub const EVENTS: &[&str] = &[
    "alert",
    "backup",
    "build",
    "config",
    "container",
    "daemon",
    "image",
    "namespace",
    "network",
    "network-policy",
    "node",
    "plugin",
    "secret",
    "selector-service",
    "service",
    "task",
    "volume",
    "event",
    "label",
    "scope",
    "type",
];
pub const EVENT_TYPES: &[&str] = EVENTS.split_at(EVENTS.len() - 4).0;
