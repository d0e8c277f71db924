//! An event: one line of `GET /events`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::nullable;
use swarmr_spec::service::Labels;

/// One event. An engine's events may also have `status`, `id` and `from` for old clients, which are
/// passed on unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Event {
    #[serde(rename = "Type")]
    pub kind: String,
    #[serde(rename = "Action")]
    pub action: String,
    #[serde(rename = "Actor")]
    pub actor: Actor,
    /// `swarm` or `local`.
    #[serde(deserialize_with = "nullable")]
    pub scope: String,
    /// Unix time in seconds.
    pub time: i64,
    #[serde(rename = "timeNano")]
    pub time_nano: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Actor {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Attributes", deserialize_with = "nullable")]
    pub attributes: Labels,
}
