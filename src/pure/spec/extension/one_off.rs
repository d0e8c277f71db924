//! The marker of a job that runs one command for an attached client.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::service::{Labels, STACK_LABEL};
use crate::{NodeId, ServiceSpec};

/// The origin of a job that `swarmr exec` has derived from a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct OneOff {
    /// The name of that service.
    pub service: String,
    /// The labels of that service and its main container. Only network policies and DNS see them.
    pub labels: Labels,
    /// The manager that holds the client's connection.
    pub manager: NodeId,
}

impl ServiceSpec {
    pub fn one_off(&self) -> Option<&OneOff> {
        self.swarmr.as_ref()?.one_off.as_deref()
    }

    pub fn is_one_off(&self) -> bool {
        self.one_off().is_some()
    }

    /// Returns the name of the service that a one-off job was derived from, or else the spec's own.
    pub fn original_name(&self) -> &str {
        self.one_off()
            .map_or(&self.name, |one_off| &one_off.service)
    }

    /// Returns the stack of that service. A one-off job is itself in none, so releases ignore it.
    pub fn original_stack(&self) -> Option<&str> {
        let labels = self
            .one_off()
            .map_or(&self.labels, |one_off| &one_off.labels);
        labels.get(STACK_LABEL).map(String::as_str)
    }
}
