//! The resources that a namespace's tasks occupy, compared with its quota and with the cluster.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::ServiceSpec;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::namespace::{Quota, QuotaResource};

use super::claims::ResourceRequest;
use crate::State;

/// The total resources of some tasks, or of some nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamespaceUsage {
    /// Reserved CPUs in units of 10^-9.
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    pub limit_nano_cpus: i64,
    pub limit_memory_bytes: i64,
    pub tasks: i64,
    /// Generic resources and devices, by kind.
    pub generic: BTreeMap<String, i64>,
}

/// A request that does not fit into a namespace's quota.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaWait {
    pub namespace: String,
    pub resource: QuotaResource,
    pub used: i64,
    /// The amount that is requested in addition to `used`.
    pub needed: i64,
    pub limit: i64,
}

impl NamespaceUsage {
    /// Returns the usage of one task of `spec`. A request for all devices of a kind counts as one,
    /// because their number depends on the node.
    pub fn of_task(spec: &ServiceSpec) -> Self {
        let reserved = spec.task_reservations();
        let limits = spec.task_limits();
        let mut usage = Self {
            nano_cpus: reserved.nano_cpus.max(0),
            memory_bytes: reserved.memory_bytes.max(0),
            limit_nano_cpus: limits.nano_cpus.max(0),
            limit_memory_bytes: limits.memory_bytes.max(0),
            tasks: 1,
            generic: BTreeMap::new(),
        };
        for (kind, amount) in ResourceRequest::of(spec).amounts() {
            usage.add_generic(kind, amount);
        }
        usage
    }

    pub fn add(&mut self, other: &Self) {
        for (total, more) in [
            (&mut self.nano_cpus, other.nano_cpus),
            (&mut self.memory_bytes, other.memory_bytes),
            (&mut self.limit_nano_cpus, other.limit_nano_cpus),
            (&mut self.limit_memory_bytes, other.limit_memory_bytes),
            (&mut self.tasks, other.tasks),
        ] {
            *total = total.saturating_add(more);
        }
        for (kind, amount) in &other.generic {
            self.add_generic(kind, *amount);
        }
    }

    fn add_generic(&mut self, kind: &str, amount: i64) {
        let total = self.generic.entry(kind.to_owned()).or_default();
        *total = total.saturating_add(amount);
    }

    /// Returns the amount of a resource, or `None` if tasks do not consume it.
    pub const fn amount(&self, resource: QuotaResource) -> Option<i64> {
        match resource {
            QuotaResource::Cpu => Some(self.nano_cpus),
            QuotaResource::Memory => Some(self.memory_bytes),
            QuotaResource::LimitCpu => Some(self.limit_nano_cpus),
            QuotaResource::LimitMemory => Some(self.limit_memory_bytes),
            QuotaResource::Tasks => Some(self.tasks),
            QuotaResource::Services
            | QuotaResource::Secrets
            | QuotaResource::Configs
            | QuotaResource::Networks
            | QuotaResource::Volumes
            | QuotaResource::PublishedPorts => None,
        }
    }

    /// Returns the first limit of `quota` that adding `more` would exceed. As in Kubernetes, a
    /// resource that `more` does not request never counts. The caller fills in the namespace.
    pub fn exceeded(&self, more: &Self, quota: &Quota) -> Option<QuotaWait> {
        QuotaResource::ALL.into_iter().find_map(|resource| {
            let used = self.amount(resource)?;
            let needed = more.amount(resource)?;
            QuotaWait::of(quota, resource, used, needed)
        })
    }

    /// Returns the largest fraction of `capacity` that is used of CPU, memory or a generic resource.
    #[expect(clippy::cast_precision_loss, reason = "a share needs few digits")]
    pub fn dominant_share(&self, capacity: &Self) -> f64 {
        let generic = self.generic.iter();
        let generic =
            generic.filter_map(|(kind, used)| Some((*used, *capacity.generic.get(kind)?)));
        let basic = [
            (self.nano_cpus, capacity.nano_cpus),
            (self.memory_bytes, capacity.memory_bytes),
        ];
        (basic.into_iter().chain(generic))
            .filter(|(_, total)| *total > 0)
            .map(|(used, total)| used as f64 / total as f64)
            .fold(0.0, f64::max)
    }
}

impl QuotaWait {
    /// Returns the shortfall if `needed` more of a resource exceeds `quota`, without a namespace.
    pub(crate) fn of(
        quota: &Quota,
        resource: QuotaResource,
        used: i64,
        needed: i64,
    ) -> Option<Self> {
        let limit = quota.limit(resource)?;
        let exceeds = needed > 0 && used.checked_add(needed).is_none_or(|total| total > limit);
        exceeds.then(|| Self {
            namespace: String::new(),
            resource,
            used,
            needed,
            limit,
        })
    }

    #[must_use]
    pub fn in_namespace(self, namespace: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            ..self
        }
    }
}

impl fmt::Display for QuotaWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let namespace = &self.namespace;
        let resource = self.resource;
        let [used, needed, limit] =
            [self.used, self.needed, self.limit].map(|amount| resource.format(amount));
        write!(
            f,
            "quota {resource} of namespace {namespace} exceeded: {used} of {limit} in use, {needed} \
             more requested"
        )
    }
}

impl State {
    /// Returns the total resources of the nodes that are up and not drained.
    pub fn cluster_capacity(&self) -> NamespaceUsage {
        let mut total = NamespaceUsage::default();
        for node in self.nodes().filter(|it| !it.is_down() && !it.is_drained()) {
            let node = &node.description;
            total.nano_cpus = total.nano_cpus.saturating_add(node.nano_cpus);
            total.memory_bytes = total.memory_bytes.saturating_add(node.memory_bytes);
            for (kind, amount) in node.generic_resources.iter().map(generic_amount) {
                total.add_generic(kind, amount);
            }
            // A shared device is never used up, so it is no part of anyone's share.
            for device in node.devices.iter().filter(|device| !device.shared) {
                total.add_generic(&device.kind, 1);
            }
        }
        total
    }
}

/// Returns the kind of a generic resource and its number of units.
pub fn generic_amount(resource: &GenericResource) -> (&str, i64) {
    match resource {
        GenericResource::Named(named) => (&named.kind, 1),
        GenericResource::Discrete(discrete) => (&discrete.kind, discrete.value),
    }
}
