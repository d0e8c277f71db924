//! Network policies: `/swarmr/v1/network-policies`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_state::State;

use crate::Meta;

/// Rules for the connections of the tasks that match a selector.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkPolicy {
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: NetworkPolicySpec,
    /// The names of the services whose tasks it selects.
    pub services: Vec<String>,
}

/// Converts several policies, in one pass over the services.
pub fn render_all<'a>(
    policies: impl IntoIterator<Item = &'a swarmr_state::NetworkPolicy>,
    state: &State,
) -> Vec<NetworkPolicy> {
    let mut selected: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for service in state.services() {
        for policy in state.policies_of(service.id) {
            selected
                .entry(policy.name())
                .or_default()
                .push(service.name().to_owned());
        }
    }
    let rendered = policies.into_iter().map(|policy| {
        let mut services = selected.remove(policy.name()).unwrap_or_default();
        services.sort();
        NetworkPolicy {
            meta: policy.meta.into(),
            spec: policy.spec.clone(),
            services,
        }
    });
    rendered.collect()
}

pub fn render(policy: &swarmr_state::NetworkPolicy, state: &State) -> NetworkPolicy {
    render_all([policy], state).pop().unwrap_or_default()
}
