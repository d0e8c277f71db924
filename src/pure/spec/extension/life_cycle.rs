//! Whether a stack's service is meant to end, and what a rollback does with it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ServiceSpec;

/// What a release expects of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ServiceKind {
    /// It must exit with 0.
    Job,
    /// It must become ready.
    Server,
}

/// What a job does when a rollback restores its earlier spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnRollback {
    Run,
    Skip,
}

impl ServiceSpec {
    pub fn declared_kind(&self) -> Option<ServiceKind> {
        self.swarmr.as_ref()?.kind
    }

    pub fn on_rollback(&self) -> Option<OnRollback> {
        self.swarmr.as_ref()?.on_rollback
    }

    pub fn runs_on_copy(&self) -> bool {
        self.swarmr.as_ref().is_some_and(|it| it.on_copy)
    }

    /// Returns whether it has a port or a route, so that it must keep running.
    pub fn has_clients(&self) -> bool {
        self.has_routes() || !self.ports().is_empty() || !self.exposed_ports().is_empty()
    }
}
