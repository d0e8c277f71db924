//! The container part of a task spec, in Docker's format.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::service::Labels;
use crate::time::Nanos;

/// The label that holds a container's name within its task. Every container of a task with a sandbox
/// has it.
pub const LABEL_CONTAINER: &str = "io.swarmr.container";
/// The label of the container that owns a task's network and IPC namespaces.
pub const LABEL_SANDBOX: &str = "io.swarmr.sandbox";
/// The label that lists, separated by commas, the variables whose values came from secrets.
pub const LABEL_SECRET_ENV: &str = "io.swarmr.secret-env";
/// The label of a container whose command or arguments contain the value of a secret.
pub const LABEL_SECRET_ARGS: &str = "io.swarmr.secret-args";
/// The container labels that only the agent sets.
pub const RESERVED_LABELS: [&str; 3] = [LABEL_CONTAINER, LABEL_SANDBOX, LABEL_SECRET_ENV];

/// `ContainerSpec` of the Engine API.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerSpec {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub image: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub labels: Labels,
    /// Replaces the image's entry point.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub command: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub args: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub hostname: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub env: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub dir: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub user: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub groups: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub stop_signal: String,
    #[serde(
        rename = "TTY",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub tty: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub open_stdin: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub read_only: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub mounts: Vec<Mount>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_grace_period: Option<Nanos>,
    #[serde(
        alias = "HealthCheck",
        alias = "healthcheck",
        skip_serializing_if = "Option::is_none"
    )]
    pub healthcheck: Option<Healthcheck>,
    /// Lines for `/etc/hosts`: an address followed by names, separated by spaces.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub hosts: Vec<String>,
    #[serde(rename = "DNSConfig", skip_serializing_if = "Option::is_none")]
    pub dns_config: Option<DnsConfig>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub secrets: Vec<serde_json::Value>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub configs: Vec<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub init: Option<bool>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub sysctls: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub capability_add: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub capability_drop: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ulimits: Vec<Ulimit>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub oom_score_adj: i64,
    /// Docker fields that swarmr does not act on. They are stored and returned unchanged.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl ContainerSpec {
    /// Returns the stop grace period, which defaults to 10 s as in Docker.
    pub fn stop_grace_period(&self) -> Nanos {
        self.stop_grace_period.unwrap_or(Nanos::from_secs(10))
    }
}

/// A mount. Type-specific options are stored as the client sent them and interpreted by the engine.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Mount {
    /// `bind`, `volume`, `tmpfs`, …; absent means `volume`.
    #[serde(rename = "Type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub source: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub target: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// `BindOptions`, `VolumeOptions`, `TmpfsOptions`, `Consistency`, …
    #[serde(flatten)]
    pub options: BTreeMap<String, serde_json::Value>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// `["NONE"]`, `["CMD", …]` or `["CMD-SHELL", "…"]`; empty inherits the image's.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub test: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub interval: Nanos,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub timeout: Nanos,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub start_period: Nanos,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub start_interval: Nanos,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub retries: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsConfig {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub nameservers: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub search: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub options: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Ulimit {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub soft: i64,
    #[serde(deserialize_with = "nullable")]
    pub hard: i64,
}
