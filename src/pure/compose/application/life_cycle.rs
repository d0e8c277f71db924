//! The defaults for a server's restart policy and monitor time.

use std::collections::BTreeSet;

use super::defaults::{mode, nested, section};
use super::environment::routes;
use super::{Application, entries, entries_mut, is_true, items, set_text, text};
use crate::load::Request;
use crate::node::Node;

/// Only an exit shows that such a server has failed to load, and frameworks such as Rails take long.
const UNCHECKED_MONITOR: &str = "20s";

impl Application {
    pub(super) fn set_life_cycle(&self, tree: &mut Node, request: &Request) {
        let awaited: BTreeSet<String> = entries(tree, "services")
            .iter()
            .flat_map(|service| entries(&service.node, "depends_on"))
            .filter(|it| text(&it.node, "condition") == Some("service_completed_successfully"))
            .map(|it| it.key.clone())
            .collect();
        // A container's ports are those of the service whose network it joins.
        let reachable: BTreeSet<String> = entries(tree, "services")
            .iter()
            .filter(|service| has_clients(&service.node))
            .map(|service| owner(&service.node).unwrap_or(&service.key).to_owned())
            .collect();
        for service in entries_mut(tree, "services") {
            let node = &mut service.node;
            if awaited.contains(&service.key)
                || kind(node) == Some("job")
                || node
                    .get("x-swarmr")
                    .is_some_and(|it| is_true(it, "on_copy"))
                || mode(node).ends_with("-job")
                || owner(node).is_some()
            {
                continue;
            }
            let is_reachable = reachable.contains(&service.key);
            let name = format!("{}_{}", request.name, service.key);
            if !has_restart_policy(node) && !self.has_swarms_policy(&name) {
                let policy = if is_reachable { "always" } else { "on-failure" };
                set_text(node, "restart", policy);
            }
            let is_job = kind(node).is_none() && never_restarts(node);
            if !is_reachable && !has_check(node) && !is_job {
                monitor_for_longer(node);
            }
        }
    }

    /// Returns whether a service is deployed without a restart policy. It may rely on running again after
    /// an exit with 0, and a new policy would replace its tasks.
    fn has_swarms_policy(&self, name: &str) -> bool {
        let deployed = self.deployed.named(name);
        deployed.is_some_and(|spec| spec.task_template.restart_policy.is_none())
    }
}

fn monitor_for_longer(service: &mut Node) {
    let is_new = nested(service, "deploy", "update_config").is_none();
    let config = section(service, "deploy").and_then(|it| section(it, "update_config"));
    let Some(config) = config.filter(|it| it.get("monitor").is_none()) else {
        return;
    };
    set_text(config, "monitor", UNCHECKED_MONITOR);
    if is_new {
        set_text(config, "failure_action", "rollback");
    }
}

fn kind(service: &Node) -> Option<&str> {
    nested(service, "x-swarmr", "kind")?.as_text()
}

fn owner(service: &Node) -> Option<&str> {
    text(service, "network_mode")?.strip_prefix("service:")
}

fn has_restart_policy(service: &Node) -> bool {
    text(service, "restart").is_some_and(|it| !it.is_empty())
        || nested(service, "deploy", "restart_policy").is_some()
}

fn never_restarts(service: &Node) -> bool {
    let condition = match nested(service, "deploy", "restart_policy") {
        Some(policy) => text(policy, "condition"),
        None => text(service, "restart"),
    };
    matches!(condition, Some("no" | "false" | "none"))
}

fn has_clients(service: &Node) -> bool {
    !items(service, "ports").is_empty()
        || !items(service, "expose").is_empty()
        || routes(service).next().is_some()
}

fn has_check(service: &Node) -> bool {
    let is_enabled = |check: &Node| {
        let first = items(check, "test").first().and_then(Node::as_text);
        !is_true(check, "disable") && first != Some("NONE")
    };
    service.get("healthcheck").is_some_and(is_enabled)
        || nested(service, "x-swarmr", "startup_probe").is_some()
        || nested(service, "x-swarmr", "readiness_probe").is_some()
}
