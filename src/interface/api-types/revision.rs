//! A service's revision history: `GET /swarmr/v1/services/NAME/revisions`.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::difference::differences;
use swarmr_spec::nullable::nullable;
use swarmr_spec::{ServiceSpec, Timestamp};

/// One revision of a service's spec.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Revision {
    pub revision: u64,
    pub created_at: Timestamp,
    /// What created the revision: `updated`, `rolled back to 3`, …
    #[serde(default)]
    pub cause: String,
    /// Whether this is the current revision.
    #[serde(default)]
    pub current: bool,
    /// Whether its tasks have worked. An automatic rollback returns to the newest such revision. For
    /// the current one, that is recorded when its update completes or it is replaced.
    #[serde(default)]
    pub healthy: bool,
    /// A summary of the changes from the previous revision.
    #[serde(default, deserialize_with = "nullable")]
    pub changes: Vec<String>,
    /// Present only when a single revision is requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<Arc<ServiceSpec>>,
}

/// Returns all retained revisions, newest first.
pub fn list(service: &swarmr_state::Service) -> Vec<Revision> {
    let mut revisions: Vec<Revision> = (0..service.revisions.len())
        .filter_map(|index| render(service, index))
        .collect();
    revisions.reverse();
    revisions
}

/// Returns a revision with its spec, or `None` if it is not retained.
pub fn one(service: &swarmr_state::Service, number: u64) -> Option<Revision> {
    let index = service
        .revisions
        .iter()
        .position(|revision| revision.number == number)?;
    let spec = service.revisions.get(index)?.spec.clone();
    Some(Revision {
        spec: Some(spec),
        ..render(service, index)?
    })
}

fn render(service: &swarmr_state::Service, index: usize) -> Option<Revision> {
    let revision = service.revisions.get(index)?;
    let previous = index
        .checked_sub(1)
        .and_then(|at| service.revisions.get(at));
    Some(Revision {
        revision: revision.number,
        created_at: revision.at,
        cause: revision.cause.to_string(),
        current: revision.number == service.revision(),
        healthy: revision.was_healthy,
        changes: previous.map_or_else(Vec::new, |previous| {
            differences(&previous.spec, &revision.spec)
        }),
        spec: None,
    })
}
