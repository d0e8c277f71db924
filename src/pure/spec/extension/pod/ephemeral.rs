//! Containers that are added to one running pod, as `kubectl debug` does.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::TaskContainer;
use crate::ServiceSpec;

/// A container that runs once in an existing pod, and has no effect on its readiness or its result.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EphemeralContainer {
    /// Kubernetes' object, as JSON.
    pub definition: Arc<str>,
    /// Its role is that of a peer.
    pub container: TaskContainer,
    /// The container whose processes it sees, if any.
    pub target: String,
}

// Its numbers come from JSON, which has no NaN.
impl Eq for EphemeralContainer {}

impl ServiceSpec {
    /// Returns the spec as if it listed these containers, so that the checks of specs apply to them.
    pub fn with_ephemeral(&self, added: &[EphemeralContainer]) -> Cow<'_, Self> {
        let mut spec = Cow::Borrowed(self);
        for ephemeral in added {
            let extension = spec.to_mut().swarmr.get_or_insert_default();
            extension.containers.push(ephemeral.container.clone());
        }
        spec
    }
}
