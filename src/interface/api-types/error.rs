//! Error responses: Docker's `message`, plus a code and a list of problems for programs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::validate::Problem;

/// The body of every response with a status of 400 or above.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    pub message: String,
    /// The kind of error, if the status alone is ambiguous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    /// Identifies a write whose outcome is unknown. Look it up under `/swarmr/v1/operations/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// All problems of a rejected spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
}

/// Distinguishes errors that share a status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorCode {
    /// Too few managers respond to form a quorum.
    NoQuorum,
    /// The write may or may not have taken effect.
    OutcomeUnknown,
    /// This manager is waiting for the unlock key.
    Locked,
    NotInCluster,
    NotManager,
    AlreadyInCluster,
    /// The local Docker engine does not respond.
    EngineUnreachable,
    /// The node to join, or a port, is unreachable.
    Unreachable,
    /// The token or key was rejected, or the caller lacks permission.
    Denied,
    /// The request would harm the cluster. `force` overrides this.
    Unsafe,
    /// The object was modified after it was read.
    Stale,
    /// The current state prevents the change, for example because the object is in use or is the
    /// last manager.
    Conflict,
    /// A Docker feature that swarmr does not implement yet.
    NotBuilt,
}
