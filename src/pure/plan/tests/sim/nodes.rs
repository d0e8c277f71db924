//! Simulated nodes: their resources, their descriptions and their specs.

use std::net::Ipv4Addr;

use swarmr_spec::device::Device;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::taint::Taint;
use swarmr_spec::{Availability, Nanos, NodeId, NodeSpec, Role};
use swarmr_state::command::{AddNode, NodeObservation};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::{NodeDescription, NodeState, NodeStatus};
use swarmr_state::{Op, Reply};

use crate::world::World;

/// A node's resources.
#[derive(Debug, Clone)]
pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) cpus: i64,
    pub(crate) memory_gib: i64,
    pub(crate) architecture: String,
    pub(crate) has: Vec<GenericResource>,
    pub(crate) devices: Vec<Device>,
    pub(crate) plugins: Vec<(String, String)>,
}

impl Machine {
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            cpus: 4,
            memory_gib: 8,
            has: Vec::new(),
            devices: Vec::new(),
            plugins: Vec::new(),
            architecture: "x86_64".to_owned(),
        }
    }
}

impl World {
    pub(crate) fn add_node(&mut self, machine: &Machine) -> NodeId {
        let add = self.node_to_add(machine);
        let id = add.id;
        self.propose(Op::AddNode(Box::new(add)));
        self.observe(id, NodeState::Ready);
        id
    }

    pub(crate) fn node_to_add(&mut self, machine: &Machine) -> AddNode {
        let id = self.id();
        // Ids are counted up from one, a few hundred at most.
        let host = u8::try_from(id % 250).unwrap_or(0) + 1;
        AddNode {
            id: NodeId::from_bits(id),
            role: Role::Worker,
            availability: Availability::Active,
            addr: format!("192.0.2.{host}:2377"),
            data_path_addr: Ipv4Addr::new(192, 0, 2, host),
            description: NodeDescription {
                hostname: machine.name.clone(),
                architecture: machine.architecture.clone(),
                os: "linux".to_owned(),
                nano_cpus: machine.cpus * 1_000_000_000,
                memory_bytes: machine.memory_gib << 30,
                generic_resources: machine.has.clone(),
                devices: machine.devices.clone(),
                plugins: machine.plugins.clone(),
                release: Some(Release {
                    level: self.node_level,
                    version: String::new(),
                }),
                ..NodeDescription::default()
            },
        }
    }

    pub(crate) fn observe(&mut self, node: NodeId, state: NodeState) {
        self.agents
            .set_node_up(node, state == NodeState::Ready, self.now);
        self.propose(Op::ObserveNodes(vec![NodeObservation {
            node,
            state: Some((state, String::new())),
            description: None,
            addr: None,
        }]));
    }

    pub(crate) fn stop_daemon(&mut self, node: NodeId) -> Reply {
        self.agents.set_node_up(node, false, self.now);
        self.propose(Op::ObserveNodes(vec![NodeObservation {
            node,
            state: Some((NodeState::Unknown, NodeStatus::UNREACHABLE.to_owned())),
            description: None,
            addr: None,
        }]))
    }

    pub(crate) fn set_availability(&mut self, node: NodeId, availability: Availability) -> Reply {
        self.change_node(node, None, |spec| spec.availability = availability)
    }

    pub(crate) fn set_role(&mut self, node: NodeId, role: Role) -> Reply {
        self.change_node(node, None, |spec| spec.role = role)
    }

    pub(crate) fn drain(&mut self, node: NodeId, drain_limit: Option<Nanos>) -> Reply {
        self.change_node(node, drain_limit, |spec| {
            spec.availability = Availability::Drain;
        })
    }

    /// Reports that the node's host is shutting down.
    pub(crate) fn shut_down(&mut self, node: NodeId) -> Reply {
        self.propose(Op::NodeShutsDown {
            node,
            limit: Nanos::from_secs(30),
        })
    }

    fn change_node(
        &mut self,
        node: NodeId,
        drain_limit: Option<Nanos>,
        change: impl FnOnce(&mut NodeSpec),
    ) -> Reply {
        let Some(found) = self.state.node(node) else {
            return Reply::Done;
        };
        let version = found.meta.version;
        let mut spec = found.spec.clone();
        change(&mut spec);
        self.propose(Op::UpdateNode {
            id: node,
            version,
            spec,
            drain_limit,
        })
    }

    /// Reports a new number of CPUs for the node.
    pub(crate) fn resize_node(&mut self, node: NodeId, cpus: u64) {
        self.describe_node(node, |description| {
            description.nano_cpus = i64::try_from(cpus).unwrap_or(0) * 1_000_000_000;
        });
    }

    /// Reports a changed description of the node.
    pub(crate) fn describe_node(
        &mut self,
        node: NodeId,
        change: impl FnOnce(&mut NodeDescription),
    ) {
        let Some(found) = self.state.node(node) else {
            return;
        };
        let mut description = found.description.clone();
        change(&mut description);
        self.propose(Op::ObserveNodes(vec![NodeObservation {
            node,
            state: None,
            description: Some(description),
            addr: None,
        }]));
    }

    /// Adds or removes a taint such as `gpu=yes:NoSchedule`.
    pub(crate) fn taint_node(&mut self, node: NodeId, taint: &str, is_set: bool) -> Reply {
        let (label, value) = taint.parse::<Taint>().expect("a taint").label();
        self.change_node(node, None, |spec| {
            spec.labels.remove(&label);
            spec.labels.extend(is_set.then_some((label, value)));
        })
    }

    pub(crate) fn label_node(&mut self, node: NodeId, label: &str, value: &str) -> Reply {
        self.change_node(node, None, |spec| {
            spec.labels.insert(label.to_owned(), value.to_owned());
        })
    }
}
