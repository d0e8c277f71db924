//! The resources that tasks occupy on their nodes. The totals are updated with every change, so
//! that placement never has to scan a node's tasks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::PortBinding;
use swarmr_spec::service::PublishMode;
use swarmr_spec::{NodeId, ServiceSpec};

use super::claims::{ClaimedResources, Claims};
use super::task::Task;
use crate::encoding::rare::{DefaultBox, SharedDefault};

/// The resources that one task reserves.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reserved {
    /// CPUs in units of 10^-9.
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    /// Ports published on the node itself.
    pub host_ports: DefaultBox<Vec<PortBinding>>,
}

impl SharedDefault for Vec<PortBinding> {
    const USUAL: &'static Self = &Self::new();
}

impl Reserved {
    /// Returns the reservations of a task of `spec`.
    pub fn of(spec: &ServiceSpec) -> Self {
        let reservations = spec.task_reservations();
        Self {
            nano_cpus: reservations.nano_cpus.max(0),
            memory_bytes: reservations.memory_bytes.max(0),
            host_ports: spec
                .ports()
                .iter()
                .filter(|port| port.publish_mode == PublishMode::Host && port.published_port != 0)
                .flat_map(|port| spec.bindings(port))
                .collect::<Vec<_>>()
                .into(),
        }
    }
}

/// The total reservations of one node's tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    /// Unfinished tasks whose desired state is ready or running.
    pub active: u64,
    /// All unfinished tasks, including those that are stopping.
    pub present: u64,
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    /// The host ports in use, with the number of tasks that hold each.
    pub host_ports: BTreeMap<PortBinding, u32>,
    /// Generic resources and devices.
    pub taken: ClaimedResources,
}

/// The usage of a node without tasks.
pub(crate) static NONE: Usage = Usage {
    active: 0,
    present: 0,
    nano_cpus: 0,
    memory_bytes: 0,
    host_ports: BTreeMap::new(),
    taken: ClaimedResources::NONE,
};

impl Usage {
    /// Returns whether a task already holds a binding that overlaps `port`.
    pub fn has_port(&self, port: &PortBinding) -> bool {
        self.host_ports.keys().any(|taken| taken.overlaps(port))
    }

    /// Adds a task's reservations.
    pub fn add(&mut self, reserved: &Reserved, claims: Option<&Claims>, active: bool) {
        self.active += u64::from(active);
        self.present += 1;
        self.nano_cpus = self.nano_cpus.saturating_add(reserved.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_add(reserved.memory_bytes);
        for port in &reserved.host_ports {
            *self.host_ports.entry(*port).or_default() += 1;
        }
        if let Some(claims) = claims {
            self.taken.add(claims);
        }
    }

    /// Removes a task's reservations.
    pub fn remove(&mut self, reserved: &Reserved, claims: Option<&Claims>, active: bool) {
        self.active = self.active.saturating_sub(u64::from(active));
        self.present = self.present.saturating_sub(1);
        self.nano_cpus = self.nano_cpus.saturating_sub(reserved.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_sub(reserved.memory_bytes);
        for port in &reserved.host_ports {
            if let Some(count) = self.host_ports.get_mut(port) {
                *count = count.saturating_sub(1);
            }
        }
        self.host_ports.retain(|_, count| *count > 0);
        if let Some(claims) = claims {
            self.taken.remove(claims);
        }
    }
}

/// A task's share of its node's usage. Finished and unassigned tasks have none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) node: NodeId,
    pub(crate) active: bool,
}

impl Share {
    pub(crate) fn of(task: &Task) -> Option<Self> {
        (!task.has_ended()).then_some(())?;
        Some(Self {
            node: task.node?,
            active: task.is_wanted(),
        })
    }
}
