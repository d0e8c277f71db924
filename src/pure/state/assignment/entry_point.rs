//! The readiness port and the floating IP addresses in an assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;
use swarmr_spec::nullable::is_default;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::service::{Mode, PublishMode};

use crate::State;
use crate::objects::floating_ip::EligibleNode;

/// Keeps the size of an assignment independent of the number of nodes.
const BLOCKED_NODES_MAX: usize = 64;

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AssignedEntryPoint {
    pub ready_port: Option<u16>,
    /// All of the cluster's, whether or not this node is a candidate.
    pub floating_ips: Vec<AssignedFloatingIp>,
    /// Only candidates get it.
    pub command: Option<AssignedCommand>,
    /// Whether every responding node reports that it is cut off, so that none is a better target.
    /// Only nodes of 0.3.0 read it.
    #[serde(skip_serializing_if = "is_default")]
    pub are_all_cut_off: bool,
    /// Whether a third of the responding nodes are fully ready, so that they can take all requests.
    #[serde(skip_serializing_if = "is_default")]
    pub are_enough_ready: bool,
    /// The number of global services that should serve a host-mode port on this node, and do so only
    /// on others.
    #[serde(skip_serializing_if = "is_default")]
    pub missing_host_services: u8,
    /// The nodes whose firewalls block their containers, also in a cluster without an entry point.
    /// Probes do not show that, because they end at a node's gateway.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub blocked_nodes: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedFloatingIp {
    pub address: IpAddr,
    pub router_id: u8,
    /// Oldest first. Empty unless this node is among them.
    pub candidates: Vec<Candidate>,
}

/// A node that runs VRRP for an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub node: NodeId,
    /// The source of its advertisements.
    pub address: IpAddr,
    pub device: String,
    /// From the node's report. When it changes, the node may have had the provider move an address
    /// that it no longer holds.
    pub release_mark: u64,
}

/// The program that has a provider move an address.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AssignedCommand {
    pub path: String,
    /// Lines of `NAME=VALUE`.
    pub variables: Option<SecretPayload>,
}

impl AssignedFloatingIp {
    pub fn has_candidate(&self, node: NodeId) -> bool {
        self.candidates.iter().any(|it| it.node == node)
    }
}

impl AssignedEntryPoint {
    /// Returns the part of the cluster's settings that one node gets.
    pub(super) fn for_node(&self, node: NodeId, missing_host_services: u8) -> Self {
        let own = self.floating_ips.iter().map(|it| AssignedFloatingIp {
            candidates: if it.has_candidate(node) {
                it.candidates.clone()
            } else {
                Vec::new()
            },
            ..*it
        });
        let is_candidate = self.floating_ips.iter().any(|it| it.has_candidate(node));
        Self {
            ready_port: self.ready_port,
            are_all_cut_off: self.are_all_cut_off,
            are_enough_ready: self.are_enough_ready,
            missing_host_services,
            blocked_nodes: self
                .blocked_nodes
                .iter()
                .copied()
                .filter(|it| *it != node)
                .collect(),
            floating_ips: own.collect(),
            command: self.command.as_ref().filter(|_| is_candidate).cloned(),
        }
    }
}

impl State {
    /// Computes [`AssignedEntryPoint::missing_host_services`] for the nodes that lack any.
    pub(super) fn missing_host_services(&self) -> BTreeMap<NodeId, u8> {
        let mut missing: BTreeMap<NodeId, u8> = BTreeMap::new();
        let settings = self.cluster().map(|it| it.spec.entry_point());
        if settings.is_none_or(|it| it.ready_port.is_none() && it.floating_ips.is_empty()) {
            return missing;
        }
        for service in self.services() {
            let spec = &service.spec;
            let mut ports = spec.ports().iter();
            if !matches!(spec.mode, Mode::Global(_))
                || !ports.any(|it| it.publish_mode == PublishMode::Host && it.published_port != 0)
            {
                continue;
            }
            let tasks = self.tasks_of(service.id).filter(|it| self.is_serving(it));
            let serving = BTreeSet::from_iter(tasks.filter_map(|it| it.node));
            if serving.is_empty() {
                continue;
            }
            for node in self.nodes().filter(|it| !serving.contains(&it.id)) {
                if node.unmet_constraint(spec).is_none() && node.runs_platform_of(spec) {
                    let count = missing.entry(node.id).or_default();
                    *count = count.saturating_add(1);
                }
            }
        }
        missing
    }

    /// Computes the settings of all nodes together.
    pub(super) fn assigned_entry_point(&self) -> AssignedEntryPoint {
        let Some(cluster) = self.cluster() else {
            return AssignedEntryPoint::default();
        };
        let settings = cluster.spec.entry_point();
        let candidate = |EligibleNode { node, source }| Candidate {
            node: node.id,
            address: source.address,
            device: source.device.clone(),
            release_mark: node.description.condition.floating_ips.release_mark,
        };
        let floating_ips = settings.router_ids(cluster.id).into_iter();
        let floating_ips = floating_ips.map(|(address, router_id)| AssignedFloatingIp {
            address,
            router_id,
            candidates: self
                .candidates(address)
                .into_iter()
                .map(candidate)
                .collect(),
        });
        let responding = self.nodes().filter(|it| it.responds());
        let conditions = Vec::from_iter(responding.map(|it| &it.description.condition));
        let are_all_cut_off = !conditions.is_empty() && conditions.iter().all(|it| it.is_cut_off);
        let fully_ready = conditions.iter().filter(|it| it.is_fully_ready).count();
        let secret = settings.secret.as_ref();
        let blocked = self
            .nodes()
            .filter(|it| it.description.condition.blocks_containers);
        let blocked = blocked.filter(|it| it.responds()).take(BLOCKED_NODES_MAX);
        AssignedEntryPoint {
            ready_port: settings.ready_port,
            are_all_cut_off,
            are_enough_ready: fully_ready > 0 && 3 * fully_ready >= conditions.len(),
            missing_host_services: 0,
            blocked_nodes: blocked.map(|it| it.id).collect(),
            floating_ips: floating_ips.collect(),
            command: settings.command.clone().map(|path| AssignedCommand {
                path,
                variables: secret.and_then(|name| self.route_secret(name)).cloned(),
            }),
        }
    }
}
