//! The changes that a suggestion can propose, and their wording.

use swarmr_spec::extension::PortBinding;
use swarmr_spec::shell::quote;

use super::filter_failures::{SizeUnit, bytes, cpus};

/// One change to the service, to a node, or to the tasks on that node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fix {
    Activate,
    SetLabel {
        key: String,
        value: String,
    },
    RaiseMaxReplicas {
        limit: u64,
    },
    /// Reserve `nano` nano-CPUs instead. `less` is the reduction from the current reservation.
    ReserveCpus {
        less: i64,
        nano: i64,
    },
    ReserveMemory {
        less: i64,
        bytes: i64,
    },
    ReserveGeneric {
        less: i64,
        kind: String,
        value: i64,
    },
    AskForDevices {
        kind: String,
        count: usize,
    },
    DropConstraint {
        text: String,
    },
    Prefer {
        rule: String,
    },
    /// Tolerate a taint, given in command-line syntax.
    Tolerate {
        taint: String,
    },
    FreePort {
        port: PortBinding,
        holder: String,
    },
    FreeCpus {
        nano: i64,
    },
    FreeMemory {
        bytes: i64,
    },
    /// Free a generic resource or a device. `what` is its name in the request.
    Free {
        what: String,
        kind: String,
        holder: String,
    },
    Return,
    AddPlugin {
        kind: &'static str,
        name: String,
    },
    UseImageFor {
        os: String,
        architecture: String,
    },
    /// `settings` has the syntax of `--quota`.
    RaiseQuota {
        namespace: String,
        settings: String,
    },
    LowerBudget {
        min_available: u64,
    },
}

impl Fix {
    pub(super) fn text(&self, node: &str) -> String {
        match self {
            Self::Activate => {
                format!(
                    "activate {node}: swarmr node update --availability active {}",
                    quote(node)
                )
            }
            Self::SetLabel { key, value } => {
                format!(
                    "add label {key}={value} to {node}: swarmr node update --label-add {} {}",
                    quote(&format!("{key}={value}")),
                    quote(node)
                )
            }
            Self::RaiseMaxReplicas { limit } => {
                format!("raise --replicas-max-per-node to {limit}")
            }
            Self::ReserveCpus { less, nano } => format!(
                "reserve {} instead of {} (fits {node})",
                cpus(*nano),
                cpus(nano + less)
            ),
            Self::ReserveMemory { less, bytes: count } => format!(
                "reserve {} of memory instead of {} (fits {node})",
                bytes(*count),
                bytes(count + less)
            ),
            Self::ReserveGeneric { less, kind, value } => {
                format!(
                    "reserve {kind}={value} instead of {} (fits {node})",
                    value + less
                )
            }
            Self::AskForDevices { kind, count } => {
                format!("reduce the request for {kind} devices to {count} (fits {node})")
            }
            Self::DropConstraint { text } => {
                format!("remove the constraint {text} (fits {node})")
            }
            Self::Prefer { rule } => {
                format!("change the rule {rule} from required to preferred (fits {node})")
            }
            Self::Tolerate { taint } => format!("add --toleration {taint} (fits {node})"),
            Self::RaiseQuota {
                namespace,
                settings,
            } => format!("raise the quota: swarmr namespace update --quota {settings} {namespace}"),
            Self::LowerBudget { min_available } => format!(
                "lower the disruption budget to --min-available {min_available}, or make more tasks available"
            ),
            Self::FreePort { port, holder } => {
                format!("free port {port} on {node} (in use by {holder})")
            }
            Self::FreeCpus { nano } => format!("free {} on {node}", cpus(*nano)),
            Self::FreeMemory { bytes: count } => {
                let size = SizeUnit::fitting(*count).round_up(*count);
                format!("free {size} of memory on {node}")
            }
            Self::Free { what, holder, .. } => {
                format!("free {what} on {node} (in use by {holder})")
            }
            Self::Return => format!("bring {node} back online: its daemon is not responding"),
            Self::AddPlugin { kind, name } => {
                format!(
                    "install the {} plugin {name} on {node}",
                    kind.to_lowercase()
                )
            }
            Self::UseImageFor { os, architecture } => {
                format!("use an image that also supports {os}/{architecture} (fits {node})")
            }
        }
    }

    /// Returns whether this changes the service, independently of the node.
    pub(super) const fn is_of_service(&self) -> bool {
        matches!(
            self,
            Self::RaiseMaxReplicas { .. }
                | Self::ReserveCpus { .. }
                | Self::ReserveMemory { .. }
                | Self::ReserveGeneric { .. }
                | Self::AskForDevices { .. }
                | Self::DropConstraint { .. }
                | Self::Prefer { .. }
                | Self::Tolerate { .. }
                | Self::UseImageFor { .. }
        )
    }
}
