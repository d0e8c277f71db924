//! Namespaces: `/swarmr/v1/namespaces`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::namespace::{NamespaceSpec, QuotaResource};
use swarmr_state::State;

use crate::Meta;

/// Response header of `/_ping` with the namespace of a client that has exactly one.
pub const NAMESPACE_HEADER: &str = "swarmr-namespace";

/// One namespace.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Namespace {
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: NamespaceSpec,
    /// The use of every resource that a quota can limit.
    pub usage: Vec<QuotaUsage>,
    /// The largest fraction of one of the cluster's resources that its tasks reserve, from 0 to 1.
    /// It is not divided by the namespace's weight.
    pub dominant_share: f64,
    /// Number of tasks that wait for a node or for the quota.
    pub waiting_tasks: u64,
}

/// A namespace's use of one resource. CPUs are counted in billionths, and memory in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct QuotaUsage {
    pub resource: QuotaResource,
    pub used: i64,
    /// Absent if the quota does not limit the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<i64>,
}

impl Namespace {
    pub fn usage_of(&self, resource: QuotaResource) -> Option<&QuotaUsage> {
        self.usage.iter().find(|it| it.resource == resource)
    }
}

pub fn render(namespace: &swarmr_state::Namespace, state: &State) -> Namespace {
    let name = namespace.spec.name.as_str();
    let usage = QuotaResource::ALL.into_iter().map(|resource| QuotaUsage {
        resource,
        used: state.quota_used(name, resource),
        limit: namespace.spec.quota.limit(resource),
    });
    let waiting = state
        .services_in(name)
        .flat_map(|service| state.tasks_of(service.id))
        .filter(|task| task.is_unplaced());
    Namespace {
        meta: namespace.meta.into(),
        spec: namespace.spec.clone(),
        usage: usage.collect(),
        dominant_share: state
            .namespace_usage(name)
            .dominant_share(&state.cluster_capacity()),
        waiting_tasks: waiting.count() as u64,
    }
}
