//! Namespaces: their settings, and the names of their objects.
//!
//! An object named `NS_REST` belongs to the namespace `NS`, if that exists. Every other object belongs
//! to `default`.

mod names;
mod quota;
mod roles;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ServiceSpec;
use crate::nullable::{is_default, nullable};
use crate::service::{Labels, ResourceRequirements, Resources};
use crate::validate::Problem;

pub use names::{has_prefix, qualify, qualify_network, qualify_stack, short_name};
pub use quota::{Quota, QuotaResource};
pub use roles::NamespaceRoles;

/// The namespace that always exists. Its objects' names have no prefix.
pub const DEFAULT: &str = "default";

/// The label that holds a namespace's name for namespace selectors. It is implied, not stored.
pub const NAME_LABEL: &str = "swarmr.namespace";

/// Maximum length of a namespace's name, as in Kubernetes.
pub const MAX_NAME_LENGTH: usize = 63;

/// The settings of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NamespaceSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub quota: Quota,
    /// Limits for containers that set none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_limits: Option<Resources>,
    /// Reservations for containers that set neither a reservation nor a limit. They default to the
    /// default limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_reservations: Option<Resources>,
    /// The namespace's share of a full cluster, relative to other namespaces. Defaults to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// The highest priority that the namespace's own clients may give a service. Defaults to 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_priority: Option<i32>,
    /// Names of other namespaces' networks to which the namespace's clients may attach services.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub shared_networks: Vec<String>,
    /// Full names of other namespaces' stacks whose data the namespace's operators may copy into its
    /// stacks. From format level 6.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub copy_sources: Vec<String>,
    /// Take over the existing objects whose names have the namespace's prefix, with their backups
    /// and deleted volumes. Updates keep the value that the namespace was created with.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub adopt: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl NamespaceSpec {
    pub fn weight(&self) -> u32 {
        self.weight.unwrap_or(1)
    }

    pub fn max_priority(&self) -> i32 {
        self.max_priority.unwrap_or(0)
    }

    /// Returns the value of a label, including the implied [`NAME_LABEL`].
    pub fn label(&self, key: &str) -> Option<&str> {
        match key {
            NAME_LABEL => Some(&self.name),
            _ => self.labels.get(key).map(String::as_str),
        }
    }

    /// Fills in the resources for which the namespace has a default, in every container. As in
    /// Kubernetes, a container that sets only a limit reserves that limit.
    pub fn apply_defaults(&self, spec: &mut ServiceSpec) {
        let limits = self.default_limits.clone().unwrap_or_default();
        let reservations = self.default_reservations.clone().unwrap_or_default();
        if is_default(&limits) && is_default(&reservations) {
            return;
        }
        for resources in spec.resources_mut() {
            let ResourceRequirements {
                limits: own_limits,
                reservations: own_reservations,
                ..
            } = resources.get_or_insert_default();
            let limit = own_limits.get_or_insert_default();
            let reserved = own_reservations.get_or_insert_default();
            fill(
                &mut limit.nano_cpus,
                &mut reserved.nano_cpus,
                (limits.nano_cpus, reservations.nano_cpus),
            );
            fill(
                &mut limit.memory_bytes,
                &mut reserved.memory_bytes,
                (limits.memory_bytes, reservations.memory_bytes),
            );
            if limit.pids == 0 {
                limit.pids = limits.pids;
            }
            own_limits.take_if(|it| is_default(it));
            own_reservations.take_if(|it| is_default(it));
        }
    }

    /// Returns an error for each container that does not state a resource that has a quota.
    pub fn missing_resources(&self, spec: &ServiceSpec) -> Vec<Problem> {
        use QuotaResource::{Cpu, LimitCpu, LimitMemory, Memory};
        let mut problems = Vec::new();
        for (container, fields) in spec.containers_with_fields() {
            let amounts =
                |it: Option<&Resources>| it.map_or((0, 0), |it| (it.nano_cpus, it.memory_bytes));
            let reserved = amounts(container.reservations());
            let limit = amounts(container.limits());
            for (resource, amount, field, flag) in [
                (Cpu, reserved.0, "Reservations.NanoCPUs", "reserve-cpu"),
                (
                    Memory,
                    reserved.1,
                    "Reservations.MemoryBytes",
                    "reserve-memory",
                ),
                (LimitCpu, limit.0, "Limits.NanoCPUs", "limit-cpu"),
                (LimitMemory, limit.1, "Limits.MemoryBytes", "limit-memory"),
            ] {
                if amount <= 0 && self.quota.limit(resource).is_some() {
                    problems.push(Problem {
                        field: format!("{}.{field}", fields.resources),
                        got: "nothing".to_owned(),
                        allowed: format!(
                            "namespace {} has a quota on {resource}, so every container must state it",
                            self.name
                        ),
                        fix: format!("set --{flag}, or give the namespace --default-{flag}"),
                    });
                }
            }
        }
        problems
    }
}

/// Fills in the limit and the reservation of one resource from their defaults. Zero means unset.
fn fill(limit: &mut i64, reserved: &mut i64, defaults: (i64, i64)) {
    if defaults == (0, 0) {
        return;
    }
    if *reserved == 0 {
        let mut candidates = [*limit, defaults.1, defaults.0].into_iter();
        *reserved = candidates.find(|amount| *amount != 0).unwrap_or(0);
    }
    if *limit == 0 {
        *limit = defaults.0;
    }
}
