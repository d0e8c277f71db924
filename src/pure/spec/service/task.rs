//! Task specs: the container, its resources and its placement.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Labels;
use crate::container::ContainerSpec;
use crate::generic::GenericResource;
use crate::nullable::{is_default, nullable};
use crate::policy::RestartPolicy;

/// `TaskSpec` of the Engine API: the template for the service's tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskSpec {
    #[serde(deserialize_with = "nullable")]
    pub container_spec: ContainerSpec,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_policy: Option<RestartPolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub networks: Vec<NetworkAttachmentConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_driver: Option<LogDriver>,
    /// Incremented by `--force` to redeploy the service without any other change.
    #[serde(deserialize_with = "nullable")]
    pub force_update: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<String>,
    /// Docker fields that swarmr does not act on. They are stored and returned unchanged.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl TaskSpec {
    /// Returns the resources that a task reserves on its node.
    pub fn reservations(&self) -> Resources {
        self.resources
            .as_ref()
            .and_then(|resources| resources.reservations.clone())
            .unwrap_or_default()
    }

    /// Returns the placement constraints, unparsed.
    pub fn constraints(&self) -> &[String] {
        let placement = self.placement.as_ref();
        placement.map_or(&[], |placement| &placement.constraints)
    }

    /// Returns the placement settings, which are empty if the user gave none.
    pub fn placement(&self) -> Placement {
        self.placement.clone().unwrap_or_default()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResourceRequirements {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<Resources>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reservations: Option<Resources>,
    /// Swap allowed in addition to the memory limit, in bytes, or -1 for unlimited. Defaults to the
    /// memory limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap_bytes: Option<i64>,
    /// How readily the container's memory is swapped out, from 0 to 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_swappiness: Option<i64>,
}

/// Resource amounts. Zero means "not set".
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Resources {
    /// CPUs in units of 10^-9.
    #[serde(
        rename = "NanoCPUs",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub nano_cpus: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub memory_bytes: i64,
    /// Maximum number of processes. Applies only to limits.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub pids: i64,
    /// Generic resources to reserve, in the format of Docker's `GenericResources`. Applies only to
    /// reservations.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub generic_resources: Vec<GenericResource>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Placement {
    /// `key==value` or `key!=value`, all of which must hold.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub constraints: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub preferences: Vec<PlacementPreference>,
    /// Maximum number of the service's tasks per node. 0 means no limit.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub max_replicas: u64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub platforms: Vec<Platform>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlacementPreference {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread: Option<SpreadOver>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SpreadOver {
    /// `node.labels.X` or `engine.labels.X`.
    pub spread_descriptor: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Platform {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub architecture: String,
    #[serde(
        rename = "OS",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub os: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkAttachmentConfig {
    /// The network's ID or name. The stored spec holds the ID.
    #[serde(deserialize_with = "nullable")]
    pub target: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub aliases: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub driver_opts: Labels,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct LogDriver {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub options: Labels,
}
