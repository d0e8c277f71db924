//! The rules by which `swarmr deploy` finds a server ready.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ServiceSpec;
use crate::nullable::{is_default, nullable};
use crate::service::Protocol;

/// `Swarmr.Readiness`: starts tasks as a Compose project expects, and not by Swarm's rules. A health
/// check runs often until it passes. Outside a release or an update, it stops only a task that has been
/// healthy. The service's name leads to starting tasks while none is ready. Changing these settings
/// does not replace tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Readiness {
    /// Whether a task without a health check or a route is ready only once it listens on one of its
    /// published or exposed TCP ports.
    // Never skipped, because a deployment takes an empty object for an absent one.
    #[serde(deserialize_with = "nullable")]
    pub waits_for_port: bool,
    /// Whether a release fails if the routes of a service without a health check answer with 5xx where
    /// they did not before.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub checks_responses: bool,
    /// Whether updates and rollbacks replace a third of the tasks at a time, once a new one has run for
    /// the monitor time. It has no effect with steps, a delay, or any pace but a parallelism of 1.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub updates_in_batches: bool,
    /// The TCP ports on which it serves other containers, as in Compose's `expose`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub expose: Vec<u16>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl Readiness {
    /// The maximum number of exposed ports.
    pub const EXPOSE_MAX: usize = 256;
}

impl ServiceSpec {
    /// Returns `None` for a service that follows Swarm's rules.
    pub fn readiness(&self) -> Option<&Readiness> {
        self.swarmr.as_ref()?.readiness.as_deref()
    }

    /// Returns whether the spec gives the main container a health check. Its image may have one too.
    pub fn has_health_check(&self) -> bool {
        let check = self.task_template.container_spec.healthcheck.as_ref();
        check.is_some_and(|it| it.test.first().is_some_and(|kind| kind != "NONE"))
    }

    /// Returns whether a release compares the responses of the service's routes with the earlier ones.
    pub fn checks_responses(&self) -> bool {
        let options = self.main_container().options;
        self.readiness().is_some_and(|it| it.checks_responses)
            && self.has_routes()
            && !self.has_health_check()
            && options.readiness_probe.is_none()
            && options.startup_probe.is_none()
    }

    pub fn updates_in_batches(&self) -> bool {
        self.readiness().is_some_and(|it| it.updates_in_batches)
    }

    /// Returns the TCP ports that the service declares with `expose`.
    pub fn exposed_ports(&self) -> &[u16] {
        self.readiness().map_or(&[], |it| it.expose.as_slice())
    }

    /// Returns the ports of which a task without a health check or a route must listen on one, however
    /// long that takes.
    pub fn awaited_ports(&self) -> Vec<u16> {
        // There, the open ports are those of the host, or nothing can reach them.
        let mut networks = self.networks().iter();
        let has_no_ports = networks.any(|it| ["host", "none"].contains(&it.target.as_str()));
        if has_no_ports || !self.readiness().is_some_and(|it| it.waits_for_port) {
            return Vec::new();
        }
        let published = self.ports().iter();
        let published = published.filter(|it| it.protocol == Protocol::Tcp);
        let mut ports = Vec::from_iter(published.map(|it| it.target_port));
        ports.extend(self.exposed_ports());
        ports.sort_unstable();
        ports.dedup();
        ports
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn spec(readiness: Value, network: &str) -> ServiceSpec {
        let ports = json!([{"TargetPort": 80}, {"TargetPort": 53, "Protocol": "udp"}]);
        let spec = json!({
            "TaskTemplate": {"Networks": [{"Target": network}]},
            "EndpointSpec": {"Ports": ports},
            "Swarmr": {"Readiness": readiness},
        });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn published_and_exposed_tcp_ports_are_awaited() {
        let waits = json!({"WaitsForPort": true, "Expose": [9000, 80]});
        assert_eq!(spec(waits.clone(), "net").awaited_ports(), [80, 9000]);
        assert!(spec(waits, "host").awaited_ports().is_empty());
        assert!(spec(Value::Null, "net").awaited_ports().is_empty());
        let ignores = spec(json!({"Expose": [9000]}), "net");
        assert!(ignores.awaited_ports().is_empty());
        assert_eq!(ignores.exposed_ports(), [9000]);
    }

    #[test]
    fn readiness_replaces_no_task() {
        let added = spec(json!({"WaitsForPort": true, "Expose": [9000]}), "net");
        assert!(added.extends_same_tasks(&spec(Value::Null, "net")));
    }
}
