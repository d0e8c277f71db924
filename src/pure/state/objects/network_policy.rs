//! Network policies.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::{ServiceId, ServiceSpec};

use super::meta::Meta;
use crate::State;

/// Rules for the connections of the tasks with certain labels, identified by its name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NetworkPolicy {
    pub meta: Meta,
    pub spec: NetworkPolicySpec,
}

impl NetworkPolicy {
    pub fn name(&self) -> &str {
        &self.spec.name
    }
}

impl State {
    pub fn network_policy(&self, name: &str) -> Option<&Arc<NetworkPolicy>> {
        self.network_policies.get(name)
    }

    /// Returns all network policies, ordered by name.
    pub fn network_policies(&self) -> impl ExactSizeIterator<Item = &Arc<NetworkPolicy>> {
        self.network_policies.values()
    }

    /// Returns the policies that select a service's current spec or one of its unfinished tasks.
    pub fn policies_of(&self, service: ServiceId) -> Vec<&Arc<NetworkPolicy>> {
        if self.network_policies.is_empty() {
            return Vec::new();
        }
        let Some(service) = self.service_or_departed(service) else {
            return Vec::new();
        };
        let current = &*service.spec;
        let specs = self.specs_in_use(service);
        let selects = |policy: &&Arc<NetworkPolicy>| {
            let is_skipped =
                |spec: &ServiceSpec| policy.spec.kubernetes && spec.uses_host_network();
            let applicable = specs.iter().filter(|spec| !is_skipped(spec));
            let mut labels = applicable.map(|spec| self.spec_labels(current, spec));
            labels.any(|it| it.satisfy(&policy.spec.selector))
        };
        self.policies_that_may_select(service)
            .filter(selects)
            .collect()
    }

    /// Returns the policies in the namespace of the object with this name.
    pub(crate) fn policies_in_namespace_of<'a>(
        &'a self,
        object_name: &str,
    ) -> impl Iterator<Item = &'a Arc<NetworkPolicy>> + use<'a> {
        let namespace = self.namespace_of(object_name);
        let entries = self.entries_in(&self.network_policies, namespace);
        entries.into_iter().map(|(_, policy)| policy)
    }
}
