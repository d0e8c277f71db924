//! The networks of a release. Missing ones are created. An existing one never changes, so a release that
//! needs another isolation or encryption than it has is refused.

use swarmr_api_types::NetworkCreate;
use swarmr_api_types::release_plan::PlannedAction;
use swarmr_spec::{NetworkId, NetworkSpec};

use super::Planner;
use crate::request::RequestError;

impl Planner<'_> {
    pub(super) fn plan_networks(
        &mut self,
        networks: Vec<NetworkCreate>,
    ) -> Result<(), RequestError> {
        let conflicts = Vec::from_iter(networks.iter().filter_map(|it| self.network_conflict(it)));
        if !conflicts.is_empty() {
            return Err(RequestError::Invalid(format!(
                "an existing network cannot be changed, so the services must move to a new one: {}",
                conflicts.join("; ")
            )));
        }
        for create in networks {
            let name = create.name.clone();
            if self.has_network(&name) {
                continue;
            }
            let id = NetworkId::from_bits(self.api.control.fresh_id());
            let op = self.validator.network(id, create)?;
            self.describe(PlannedAction::Create, "network", &name, "");
            self.effects.push(op);
            self.new_networks.insert(name, id);
        }
        Ok(())
    }

    fn has_network(&self, name: &str) -> bool {
        self.network_names.values().any(|it| it == name) || self.new_networks.contains_key(name)
    }

    /// Describes what the existing network of that name lacks, and the remedy.
    fn network_conflict(&self, desired: &NetworkCreate) -> Option<String> {
        let name = desired.name.as_str();
        let overlay = self.state.networks().find(|it| it.name() == name);
        let local = self.state.local_networks().find(|it| it.name() == name);
        let is_internal = overlay
            .map(|it| it.spec.internal)
            .or(local.map(|it| it.spec.internal))?;
        let options = NetworkSpec {
            options: desired.options.clone(),
            ..NetworkSpec::default()
        };
        let difference = if desired.internal && !is_internal {
            "is not internal"
        } else if is_internal && !desired.internal {
            "is internal"
        } else if options.is_encrypted() && overlay.is_some_and(|it| !it.spec.is_encrypted()) {
            "is not encrypted"
        } else {
            return None;
        };
        let mut names = (2..=u32::MAX).map(|number| format!("{name}-{number}"));
        let unused = names.find(|it| !self.has_network(it))?;
        // The old network keeps its subnet while the services move.
        let subnet = if desired.ipam.iter().any(|it| !it.config.is_empty()) {
            " and another subnet"
        } else {
            ""
        };
        Some(format!(
            "{name} {difference}, so give it \"name: {unused}\"{subnet} under \"networks\" in the \
             stack's last Compose file"
        ))
    }
}
