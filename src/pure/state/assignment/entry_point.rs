//! The readiness port and the floating IP addresses in an assignment.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;
use swarmr_spec::nullable::is_default;
use swarmr_spec::secret::SecretPayload;

use crate::State;
use crate::objects::floating_ip::EligibleNode;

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
    pub(super) fn for_node(&self, node: NodeId) -> Self {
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
            floating_ips: own.collect(),
            command: self.command.as_ref().filter(|_| is_candidate).cloned(),
        }
    }
}

impl State {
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
        AssignedEntryPoint {
            ready_port: settings.ready_port,
            are_all_cut_off,
            are_enough_ready: fully_ready > 0 && 3 * fully_ready >= conditions.len(),
            floating_ips: floating_ips.collect(),
            command: settings.command.clone().map(|path| AssignedCommand {
                path,
                variables: secret.and_then(|name| self.route_secret(name)).cloned(),
            }),
        }
    }
}
