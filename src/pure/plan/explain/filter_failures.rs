//! Lists every scheduler filter that a node fails, with the requested and free amounts of
//! resources. The scheduler stops at the first failure, but users need all of them.

use std::fmt;

use swarmr_spec::extension::PortBinding;
use swarmr_spec::taint::Taint;
use swarmr_spec::{Availability, NodeId};
use swarmr_state::objects::claims::Shortage;
use swarmr_state::objects::host_network::BlockedNetwork;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::NodeRejection;
use swarmr_state::{Node, Usage};

use crate::nodes::filters::{Requirements, network_rejection};
use crate::reconcile::scheduler::affinity::{Affinity, RuleKind};

/// One reason why a node cannot run a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FilterFailure {
    State(NodeState),
    Availability(Availability),
    /// Its host is shutting down.
    Shutdown,
    EngineDown,
    Cpus {
        asked: i64,
        free: i64,
    },
    Memory {
        asked: i64,
        free: i64,
    },
    Short(Shortage),
    Plugin {
        kind: &'static str,
        name: String,
    },
    /// The constraint, as it was written.
    Constraint(String),
    /// The image's platforms, and the node's.
    Platform {
        wanted: Vec<String>,
        has: String,
    },
    /// A taint that the service does not tolerate.
    Taint(Taint),
    Network(BlockedNetwork),
    HostPort(PortBinding),
    MaxReplicas {
        limit: u64,
        has: u64,
    },
    /// An unsatisfied affinity rule, in command-line syntax. `AntiAffinity` also names the service
    /// that defines its rule.
    Affinity {
        rule: String,
    },
    AntiAffinity {
        rule: String,
        owner: String,
    },
}

impl FilterFailure {
    /// Returns the corresponding filter rejection.
    pub const fn rejection(&self) -> NodeRejection {
        match self {
            Self::State(_) | Self::Availability(_) | Self::Shutdown | Self::EngineDown => {
                NodeRejection::NotAvailable
            }
            Self::Cpus { .. }
            | Self::Memory { .. }
            | Self::Short(Shortage::Generic { .. } | Shortage::Named { .. }) => {
                NodeRejection::InsufficientResources
            }
            Self::Short(Shortage::Devices { .. } | Shortage::Device { .. }) => {
                NodeRejection::DeviceUnavailable
            }
            Self::Plugin { .. } => NodeRejection::MissingPlugin,
            Self::Constraint(_) => NodeRejection::ConstraintNotSatisfied,
            Self::Platform { .. } => NodeRejection::UnsupportedPlatform,
            Self::Taint(_) => NodeRejection::UntoleratedTaint,
            Self::Network(blocked) => network_rejection(blocked),
            Self::HostPort(..) => NodeRejection::HostPortInUse,
            Self::MaxReplicas { .. } => NodeRejection::MaxReplicasPerNode,
            Self::Affinity { .. } => NodeRejection::AffinityNotSatisfied,
            Self::AntiAffinity { .. } => NodeRejection::AntiAffinity,
        }
    }
}

impl fmt::Display for FilterFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State(NodeState::Down) => f.write_str("the node is down"),
            Self::State(_) => f.write_str("the node is not ready"),
            Self::Availability(availability) => {
                write!(f, "the node's availability is {availability}")
            }
            Self::Shutdown => f.write_str("the node's host is shutting down"),
            Self::EngineDown => f.write_str("the node's container engine is not responding"),
            Self::Cpus { asked, free } => {
                write!(f, "needs {}, {} free", cpus(*asked), cpus(*free))
            }
            Self::Memory { asked, free } => {
                let unit = SizeUnit::fitting(*asked);
                let needed = unit.round_up(*asked);
                let free = unit.round_down(*free);
                write!(f, "needs {needed} of memory, {free} free")
            }
            Self::Short(shortage) => write!(f, "{shortage}"),
            Self::Plugin { kind, name } => {
                write!(f, "{} plugin {name} is not installed", kind.to_lowercase())
            }
            Self::Constraint(text) => write!(f, "constraint {text} is not satisfied"),
            Self::Platform { wanted, has } => {
                write!(
                    f,
                    "the node is {has}, but the image supports only {}",
                    wanted.join(", ")
                )
            }
            Self::Taint(taint) => write!(f, "taint {taint} is not tolerated"),
            Self::Network(blocked) => blocked.fmt(f),
            Self::HostPort(port) => {
                write!(f, "port {port} is in use")
            }
            Self::MaxReplicas { limit, has } => {
                write!(
                    f,
                    "max replicas per node reached ({has} on the node, limit {limit})"
                )
            }
            Self::Affinity { rule } => write!(f, "no task matches affinity {rule}"),
            Self::AntiAffinity { rule, owner } => {
                write!(
                    f,
                    "a task conflicts with anti-affinity {rule} of service {owner}"
                )
            }
        }
    }
}

/// Formats nano-CPUs with as many decimals as needed: `1.5 CPUs`.
pub(crate) fn cpus(nano: i64) -> String {
    let text = format!(
        "{}.{:09}",
        nano / 1_000_000_000,
        (nano % 1_000_000_000).abs()
    );
    let unit = if nano == 1_000_000_000 { "CPU" } else { "CPUs" };
    format!(
        "{} {unit}",
        text.trim_end_matches('0').trim_end_matches('.')
    )
}

/// A binary unit in which sizes are shown with at most one decimal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SizeUnit {
    name: &'static str,
    bytes: u128,
}

impl SizeUnit {
    /// Returns the largest unit that does not exceed `size`.
    pub(crate) fn fitting(size: i64) -> Self {
        let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
        let unit = units.into_iter().find(|(_, shift)| size >> *shift > 0_i64);
        let (name, shift): (_, u32) = unit.unwrap_or(("B", 0));
        Self {
            name,
            bytes: 1 << shift,
        }
    }

    /// Formats a required size. Rounding up keeps it distinct from a slightly smaller free size.
    pub(crate) fn round_up(self, size: i64) -> String {
        self.format_tenths((u128::from(size.unsigned_abs()) * 10).div_ceil(self.bytes))
    }

    /// Formats a free size.
    pub(crate) fn round_down(self, size: i64) -> String {
        self.format_tenths(u128::from(size.unsigned_abs()) * 10 / self.bytes)
    }

    fn format_tenths(self, tenths: u128) -> String {
        match (tenths / 10, tenths % 10) {
            (whole, 0) => format!("{whole} {}", self.name),
            (whole, tenth) => format!("{whole}.{tenth} {}", self.name),
        }
    }
}

/// Formats bytes in the largest unit that divides them evenly, in the syntax of `--reserve-memory`.
pub(crate) fn bytes(count: i64) -> String {
    for (unit, size) in [("g", 1 << 30), ("m", 1 << 20), ("k", 1 << 10)] {
        if count != 0 && count % size == 0 {
            return format!("{}{unit}", count / size);
        }
    }
    format!("{count}b")
}

/// Returns all reasons why a node cannot run a task. The result is empty if and only if the node
/// passes the filters.
pub(crate) fn of(
    requirements: &Requirements<'_>,
    affinity: &Affinity<'_>,
    node: &Node,
    usage: &Usage,
    own_tasks: u64,
) -> Vec<FilterFailure> {
    let mut failures = Vec::new();
    if node.status.state != NodeState::Ready {
        failures.push(FilterFailure::State(node.status.state));
    }
    if !node.is_available(requirements.tolerates_pause) {
        failures.push(FilterFailure::Availability(node.spec.availability));
    }
    if node.goes_down() {
        failures.push(FilterFailure::Shutdown);
    }
    if node.is_engine_down() {
        failures.push(FilterFailure::EngineDown);
    }
    amounts(requirements, node, usage, &mut failures);
    if let Err(short) = requirements.request.claim(&node.description, &usage.taken) {
        failures.extend(short.into_iter().map(FilterFailure::Short));
    }
    for (kind, name) in requirements.plugins.missing_on(node) {
        failures.push(FilterFailure::Plugin {
            kind,
            name: name.to_owned(),
        });
    }
    for text in requirements.unmet_constraints(node) {
        failures.push(FilterFailure::Constraint(text.to_owned()));
    }
    if !requirements.runs_on(node) {
        let wanted = requirements.platforms.iter();
        failures.push(FilterFailure::Platform {
            wanted: wanted
                .map(|platform| format!("{}/{}", platform.os, platform.architecture))
                .collect(),
            has: format!("{}/{}", node.description.os, node.description.architecture),
        });
    }
    failures.extend(
        requirements
            .admission
            .repelling_taints(node)
            .map(FilterFailure::Taint),
    );
    failures.extend(
        requirements
            .blocked_network(node)
            .map(FilterFailure::Network),
    );
    for port in &requirements.reserved.host_ports {
        if usage.has_port(port) {
            failures.push(FilterFailure::HostPort(*port));
        }
    }
    if requirements.max_replicas > 0 && own_tasks >= requirements.max_replicas {
        failures.push(FilterFailure::MaxReplicas {
            limit: requirements.max_replicas,
            has: own_tasks,
        });
    }
    for broken in affinity.broken_on(node) {
        let rule = broken.rule.to_string();
        failures.push(match broken.kind {
            RuleKind::Together(_) => FilterFailure::Affinity { rule },
            RuleKind::Apart(_) => FilterFailure::AntiAffinity {
                rule,
                owner: broken.owner.to_owned(),
            },
        });
    }
    failures
}

fn amounts(
    requirements: &Requirements<'_>,
    node: &Node,
    usage: &Usage,
    failures: &mut Vec<FilterFailure>,
) {
    let requested = &requirements.reserved;
    let has = &node.description;
    let free = |has: i64, used: i64| has.saturating_sub(used).max(0);
    let cpus = free(has.nano_cpus, usage.nano_cpus);
    if requested.nano_cpus > cpus {
        failures.push(FilterFailure::Cpus {
            asked: requested.nano_cpus,
            free: cpus,
        });
    }
    let memory = free(has.memory_bytes, usage.memory_bytes);
    if requested.memory_bytes > memory {
        failures.push(FilterFailure::Memory {
            asked: requested.memory_bytes,
            free: memory,
        });
    }
}

/// The filter results of one node for a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    pub node: NodeId,
    /// Empty if the node is eligible.
    pub obstacles: Vec<FilterFailure>,
}
