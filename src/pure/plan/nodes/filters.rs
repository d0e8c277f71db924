//! The scheduler's filters: which nodes may run a task of a spec, and why the others may not.

use std::collections::BTreeSet;

use swarmr_spec::constraint::Constraint;
use swarmr_spec::service::Platform;
use swarmr_spec::{NetworkId, NodeId, ServiceSpec};
use swarmr_state::objects::claims::{ResourceRequest, Shortage};
use swarmr_state::objects::host_network::BlockedNetwork;
use swarmr_state::objects::task::NodeRejection;
use swarmr_state::objects::usage::Reserved;
use swarmr_state::{Node, State, Usage};

use super::admission::Admission;
use super::plugins::Plugins;

/// A spec's node requirements, parsed once for evaluation against many nodes.
#[derive(Debug)]
pub(crate) struct Requirements<'a> {
    pub(crate) reserved: Reserved,
    /// Generic resources and devices.
    pub(crate) request: ResourceRequest<'a>,
    pub(crate) plugins: Plugins<'a>,
    pub(crate) admission: Admission<'a>,
    pub(crate) tolerates_pause: bool,
    /// Each constraint's text and parsed form. No node satisfies one that cannot be parsed
    /// (`None`).
    constraints: Vec<(&'a str, Option<Constraint>)>,
    pub(crate) platforms: &'a [Platform],
    /// Maximum number of the service's tasks per node. 0 means no limit.
    pub(crate) max_replicas: u64,
    /// The spec's networks. Left empty while every node can install every network.
    networks: Vec<NetworkId>,
}

impl<'a> Requirements<'a> {
    pub(crate) fn of(state: &'a State, spec: &'a ServiceSpec) -> Self {
        let template = &spec.task_template;
        let placement = template.placement.as_ref();
        Self {
            reserved: Reserved::of(spec),
            request: ResourceRequest::of(spec),
            plugins: Plugins::of(spec),
            admission: Admission::of(spec),
            tolerates_pause: state.tolerates_pause(spec),
            constraints: placement
                .iter()
                .flat_map(|placement| &placement.constraints)
                .map(|text| (text.as_str(), text.parse().ok()))
                .collect(),
            platforms: placement.map_or(&[], |placement| &placement.platforms),
            max_replicas: placement.map_or(0, |placement| placement.max_replicas),
            networks: if state.has_blocked_networks() {
                state.all_networks_of(spec)
            } else {
                Vec::new()
            },
        }
    }

    /// Returns why a node is not eligible, or `None` if it is. `own` is the number of the service's
    /// desired tasks on it.
    pub(crate) fn reject(&self, node: &Node, usage: &Usage, own: u64) -> Option<NodeRejection> {
        self.reject_if(node, usage, own, false)
    }

    /// Like `reject`, for a node that is known to satisfy the constraints and to admit the task.
    pub(crate) fn reject_suitable(
        &self,
        node: &Node,
        usage: &Usage,
        own: u64,
    ) -> Option<NodeRejection> {
        self.reject_if(node, usage, own, true)
    }

    fn reject_if(
        &self,
        node: &Node,
        usage: &Usage,
        own: u64,
        is_suitable: bool,
    ) -> Option<NodeRejection> {
        if !node.takes_tasks_with(self.tolerates_pause) {
            Some(NodeRejection::NotAvailable)
        } else if !fits(&self.reserved, node, usage) {
            Some(NodeRejection::InsufficientResources)
        } else if let Some(rejection) = self.resource_rejection(node, usage) {
            Some(rejection)
        } else if !self.plugins.are_installed_on(node) {
            Some(NodeRejection::MissingPlugin)
        } else if !is_suitable && !self.meets_constraints(node) {
            Some(NodeRejection::ConstraintNotSatisfied)
        } else if !self.runs_on(node) {
            Some(NodeRejection::UnsupportedPlatform)
        } else if !is_suitable && let Some(rejection) = self.admission.reject(node) {
            Some(rejection)
        } else if let Some(blocked) = self.blocked_network(node) {
            Some(network_rejection(&blocked))
        } else if ports_taken(&self.reserved, usage) {
            Some(NodeRejection::HostPortInUse)
        } else if self.max_replicas > 0 && own >= self.max_replicas {
            Some(NodeRejection::MaxReplicasPerNode)
        } else {
            None
        }
    }

    /// Returns whether constraints, platforms and capacity alone decide the eligibility of a node
    /// that has no task of the service.
    pub(crate) fn are_plain(&self) -> bool {
        self.request.is_empty() && self.plugins.is_empty() && self.networks.is_empty()
    }

    /// Returns a network of the spec that the node cannot connect tasks to, if any.
    pub(crate) fn blocked_network(&self, node: &Node) -> Option<BlockedNetwork> {
        let mut networks = self.networks.iter();
        networks.find_map(|id| node.blocked_networks.get(id).cloned())
    }

    /// Returns whether a task may stay on a node: it satisfies the spec's constraints and platforms,
    /// and has no taint that evicts the task.
    pub(crate) fn is_suitable(&self, node: &Node) -> bool {
        self.meets_constraints(node) && self.runs_on(node) && !self.admission.is_evicted_by(node)
    }

    /// Returns the rejection for a node that has too few free generic resources or devices.
    fn resource_rejection(&self, node: &Node, usage: &Usage) -> Option<NodeRejection> {
        if self.request.is_empty() {
            return None;
        }
        let short = self.request.claim(&node.description, &usage.taken).err()?;
        Some(rejection_of(short.first()?))
    }

    fn meets_constraints(&self, node: &Node) -> bool {
        self.constraints.is_empty() || self.unmet_constraints(node).next().is_none()
    }

    /// Returns the text of each constraint that a node does not satisfy.
    pub(crate) fn unmet_constraints<'b>(
        &'b self,
        node: &'b Node,
    ) -> impl Iterator<Item = &'a str> + 'b {
        let facts = node.facts();
        let unmet = self.constraints.iter().filter(move |(_, constraint)| {
            constraint
                .as_ref()
                .is_none_or(|constraint| !constraint.holds(&facts))
        });
        unmet.map(|(text, _)| *text)
    }

    pub(crate) fn runs_on(&self, node: &Node) -> bool {
        let description = &node.description;
        self.platforms.is_empty()
            || self
                .platforms
                .iter()
                .any(|platform| platform.runs_on(&description.architecture, &description.os))
    }
}

/// Returns the nodes that pass the filters for the first task of a spec.
pub fn eligible_nodes(state: &State, spec: &ServiceSpec) -> BTreeSet<NodeId> {
    let requirements = Requirements::of(state, spec);
    let eligible = state
        .nodes()
        .filter(|node| requirements.reject(node, state.usage(node.id), 0).is_none());
    eligible.map(|node| node.id).collect()
}

/// Returns whether a node has enough free CPU, memory and ports for one more task with these
/// reservations.
pub(crate) fn has_capacity(reserved: &Reserved, node: &Node, usage: &Usage) -> bool {
    fits(reserved, node, usage) && !ports_taken(reserved, usage)
}

fn fits(reserved: &Reserved, node: &Node, usage: &Usage) -> bool {
    let has_enough = |has: i64, used: i64, requested: i64| {
        requested == 0 || has.saturating_sub(used) >= requested
    };
    let has = &node.description;
    has_enough(has.nano_cpus, usage.nano_cpus, reserved.nano_cpus)
        && has_enough(has.memory_bytes, usage.memory_bytes, reserved.memory_bytes)
}

fn ports_taken(reserved: &Reserved, usage: &Usage) -> bool {
    let mut ports = reserved.host_ports.iter();
    ports.any(|port| usage.has_port(port))
}

pub(crate) const fn network_rejection(blocked: &BlockedNetwork) -> NodeRejection {
    match blocked.conflict {
        Some(_) => NodeRejection::NetworkConflict,
        None => NodeRejection::NodeTooOld,
    }
}

/// As in Docker, a shortage of generic resources counts as insufficient resources.
const fn rejection_of(shortage: &Shortage) -> NodeRejection {
    match shortage {
        Shortage::Generic { .. } | Shortage::Named { .. } => NodeRejection::InsufficientResources,
        Shortage::Devices { .. } | Shortage::Device { .. } => NodeRejection::DeviceUnavailable,
    }
}
