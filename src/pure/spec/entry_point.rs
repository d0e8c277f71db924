//! The cluster's entry point: the readiness endpoint for load balancers, and floating IP addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ClusterId;
use crate::nullable::{is_default, nullable};
use crate::remote::{ClusterExtension, is_plain_path};
use crate::validate::Problem;

/// The node label that chooses the candidates for floating IP addresses: `true` or `false`.
pub const CANDIDATE_LABEL: &str = "io.swarmr.ingress";
/// The holder of an address sends each VRRP advertisement to all other candidates.
pub const CANDIDATES_MAX: usize = 8;
pub const FLOATING_IPS_MAX: usize = 16;
const COMMAND_BYTES_MAX: usize = 1 << 10;

/// The settings with which clients find a node that serves.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntryPoint {
    /// The TCP port on which every node answers `GET /ready` with 200 or 503.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_port: Option<u16>,
    /// Addresses that keepalived keeps on a ready node.
    #[serde(
        rename = "FloatingIPs",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub floating_ips: Vec<IpAddr>,
    /// The VRRP router ID of the first address. Each further one takes the next number. By default,
    /// they derive from the cluster's ID.
    #[serde(rename = "RouterID", skip_serializing_if = "Option::is_none")]
    pub router_id: Option<u8>,
    /// A program that runs on the new holder of an address, with the address as its argument.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The name of a secret with the command's environment, as lines of `NAME=VALUE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Fields that are unknown to this version. They are rejected in requests.
    #[serde(flatten)]
    pub other: std::collections::BTreeMap<String, serde_json::Value>,
}

impl EntryPoint {
    /// Returns each floating address with its VRRP router ID. A derived ID does not depend on the
    /// address's position, so that removing one address does not interrupt the others.
    pub fn router_ids(&self, cluster: ClusterId) -> Vec<(IpAddr, u8)> {
        let mut taken = BTreeSet::new();
        let assign = |address: &IpAddr| {
            let bits = match address {
                IpAddr::V4(address) => address.to_bits().into(),
                IpAddr::V6(address) => address.to_bits(),
            };
            let derived = u8::try_from((cluster.bits() % 255 + bits % 255) % 255 + 1).ok()?;
            let first = self.router_id.unwrap_or(derived);
            let id = (first..=u8::MAX)
                .chain(1..first)
                .find(|id| taken.insert(*id))?;
            Some((*address, id))
        };
        self.floating_ips.iter().filter_map(assign).collect()
    }

    /// Returns all validation errors. `cluster` has the other ports of the nodes.
    pub(crate) fn problems(&self, cluster: &ClusterExtension) -> Vec<Problem> {
        let mut found = Vec::new();
        let mut add = |field: &str, got: String, allowed: &str| {
            found.push(Problem {
                field: format!("Swarmr.EntryPoint{field}"),
                got,
                allowed: allowed.to_owned(),
                fix: String::new(),
            });
        };
        for name in self.other.keys() {
            let allowed = "expected ReadyPort, FloatingIPs, RouterID, Command or Secret";
            add("", format!("{name:?}"), allowed);
        }
        if let Some(port) = self.ready_port
            && let Some(allowed) = port_problem(port, cluster)
        {
            add(".ReadyPort", port.to_string(), allowed);
        }
        if self.floating_ips.len() > FLOATING_IPS_MAX {
            let got = format!("{} addresses", self.floating_ips.len());
            let allowed = format!("expected at most {FLOATING_IPS_MAX}");
            add(".FloatingIPs", got, &allowed);
        }
        let addresses = self.floating_ips.iter().enumerate();
        for (index, address) in addresses.take(FLOATING_IPS_MAX) {
            let field = format!(".FloatingIPs[{index}]");
            if !is_unicast(*address) {
                let allowed = "expected a unicast address that is neither loopback nor link-local";
                add(&field, address.to_string(), allowed);
            } else if self.floating_ips[..index].contains(address) {
                add(&field, address.to_string(), "expected each address once");
            }
        }
        let needs_address = "it has no effect without a floating IP address";
        match self.router_id {
            Some(0) => add(".RouterID", "0".to_owned(), "expected 1 to 255"),
            Some(id) if self.floating_ips.is_empty() => {
                add(".RouterID", id.to_string(), needs_address);
            }
            _ => {}
        }
        if let Some(path) = &self.command {
            if !is_plain_path(path)
                || path.len() > COMMAND_BYTES_MAX
                || path.contains(char::is_control)
            {
                let allowed = "expected the absolute path of a program, without . or .. components";
                add(".Command", format!("{path:?}"), allowed);
            } else if self.floating_ips.is_empty() {
                add(".Command", format!("{path:?}"), needs_address);
            }
        }
        if let Some(name) = self.secret.as_ref().filter(|_| self.command.is_none()) {
            let allowed = "it has no effect without a command";
            add(".Secret", format!("{name:?}"), allowed);
        }
        found
    }
}

fn port_problem(port: u16, cluster: &ClusterExtension) -> Option<&'static str> {
    let routing = cluster.routing.clone().unwrap_or_default();
    let remote = cluster.remote_api.as_ref().map(|it| it.port);
    let kubernetes = cluster.kubernetes_api.as_ref().map(|it| it.port);
    if port == 0 {
        Some("expected 1 to 65535")
    } else if [routing.http_port(), routing.https_port()].contains(&port) {
        Some("HTTP routes use this port")
    } else if [remote, kubernetes].contains(&Some(port)) {
        Some("the remote API or the Kubernetes API listens on this port")
    } else {
        None
    }
}

fn is_unicast(address: IpAddr) -> bool {
    let is_special = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => {
            address.is_unicast_link_local() || address.to_ipv4_mapped().is_some()
        }
    };
    !(is_special || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(value: Value) -> EntryPoint {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn each_invalid_setting_is_reported() {
        let one = ["192.0.2.10"];
        let many = Vec::from_iter((1..=17).map(|it| format!("192.0.2.{it}")));
        for (sent, field) in [
            (json!({"ReadyPort": 0}), ".ReadyPort"),
            (json!({"ReadyPort": 443}), ".ReadyPort"),
            (json!({"Ready": 1}), ""),
            (json!({"FloatingIPs": many}), ".FloatingIPs"),
            (json!({"FloatingIPs": ["fe80::1"]}), ".FloatingIPs[0]"),
            (json!({"FloatingIPs": ["224.0.0.18"]}), ".FloatingIPs[0]"),
            (json!({"FloatingIPs": [one[0], one[0]]}), ".FloatingIPs[1]"),
            (json!({"RouterID": 7}), ".RouterID"),
            (json!({"FloatingIPs": one, "RouterID": 0}), ".RouterID"),
            (json!({"Command": "/bin/move"}), ".Command"),
            (json!({"FloatingIPs": one, "Command": "move"}), ".Command"),
            (json!({"FloatingIPs": one, "Command": "/a\nb"}), ".Command"),
            (json!({"FloatingIPs": one, "Secret": "token"}), ".Secret"),
        ] {
            let problems = parse(sent.clone()).problems(&ClusterExtension::default());
            let fields = Vec::from_iter(problems.into_iter().map(|it| it.field));
            assert_eq!(fields, [format!("Swarmr.EntryPoint{field}")], "{sent}");
        }
    }

    #[test]
    fn router_ids_are_distinct_and_never_zero() {
        let ids = |sent, cluster| {
            let ids = parse(sent).router_ids(ClusterId::from_bits(cluster));
            Vec::from_iter(ids.into_iter().map(|(_, id)| id))
        };
        // These two derive the same number.
        let colliding = ["10.0.0.1", "10.0.1.0"];
        assert_eq!(ids(json!({"FloatingIPs": colliding}), 1), [13, 14]);
        assert_eq!(ids(json!({"FloatingIPs": colliding}), 243), [255, 1]);
        let chosen = json!({"FloatingIPs": ["10.0.0.1", "fd00::1"], "RouterID": 51});
        assert_eq!(ids(chosen, 1), [51, 52]);
    }
}
