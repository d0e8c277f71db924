//! The objects whose variables and commands a reader does not see.

use serde_json::Value;
use swarmr_spec::ServiceSpec;
use swarmr_spec::redact::redact_kubernetes;
use swarmr_state::objects::task_labels::SHORT_NAME_LABEL;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Redaction {
    Nothing,
    /// The views of services that were not written through the Kubernetes API.
    SwarmServices,
    Everything,
}

impl Redaction {
    pub fn apply(self, object: &mut Value) {
        let is_swarm = || object["metadata"]["labels"][SHORT_NAME_LABEL].is_string();
        if self == Self::Everything || (self == Self::SwarmServices && is_swarm()) {
            redact_kubernetes(object);
        }
    }

    /// Returns whether [`Self::apply`] redacts the pods of a spec.
    pub(crate) fn covers(self, spec: &ServiceSpec) -> bool {
        self == Self::Everything || (self == Self::SwarmServices && !spec.is_workload())
    }
}
