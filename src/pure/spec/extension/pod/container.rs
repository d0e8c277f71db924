//! The containers of a task.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{EnvSource, Hook, NamedPort, Probe, TaskVolumeMount, Variable};
use crate::ContainerSpec;
use crate::extension::HostConfig;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};
use crate::service::{ResourceRequirements, Resources};

/// One entry of `Swarmr.Containers`: a container that shares the task's address, IPC namespace and
/// task volumes with the main container.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskContainer {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub role: ContainerRole,
    /// For a peer: the main container or earlier peers that must be ready before it starts.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub wait_for: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub container_spec: ContainerSpec,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_config: Option<HostConfig>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub options: ContainerOptions,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// When a container starts and stops, relative to the others of its task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ContainerRole {
    /// Runs to completion before the containers after it start.
    Init,
    /// Starts before the containers after it, stops after them, and is always restarted in place.
    #[default]
    Sidecar,
    /// Starts and stops together with the main container.
    Peer,
    /// The container of the task template. Not valid in `Swarmr.Containers`.
    Main,
}

/// Settings of one container for which Docker's API has no field.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerOptions {
    /// The main container's name, which defaults to `main`. Not valid on other containers.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub name: String,
    /// Holds back the other probes until it has passed. The container is killed if it fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub startup_probe: Option<Probe>,
    /// While it fails, the task gets no traffic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readiness_probe: Option<Probe>,
    /// The container is killed if it fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub liveness_probe: Option<Probe>,
    /// Run in order after the container has started. The container is killed if one fails.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub post_start: Vec<Hook>,
    /// Run in order before the stop signal, within the grace period.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub pre_stop: Vec<Hook>,
    /// Variables whose values are read from secrets or configs when the container is created.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub env_from: Vec<EnvSource>,
    /// Mounts of `Swarmr.TaskVolumes`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub volume_mounts: Vec<TaskVolumeMount>,
    /// Port names for probes, hooks, selector services and network policies.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ports: Vec<NamedPort>,
    /// The task is evicted if the container's writable layer grows beyond this size, or if all of
    /// them and the scratch volumes on disk together exceed the sum of these limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ephemeral_storage_bytes: Option<u64>,
    /// When the image is pulled. This field and the following ones apply only to Kubernetes pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_policy: Option<PullPolicy>,
    /// Refuses to start the container as root.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub run_as_non_root: bool,
    /// Closes the standard input when the first attached client detaches.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub stdin_once: bool,
    /// The environment, in order. A later variable replaces an earlier one of the same name.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub variables: Vec<Variable>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// When a node pulls a container's image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PullPolicy {
    Always,
    IfNotPresent,
    Never,
}

impl ContainerOptions {
    /// The default name of the main container.
    pub const MAIN: &str = "main";

    /// Returns the options of a container that sets none.
    pub fn none() -> &'static Self {
        static NONE: ContainerOptions = ContainerOptions {
            name: String::new(),
            startup_probe: None,
            readiness_probe: None,
            liveness_probe: None,
            post_start: Vec::new(),
            pre_stop: Vec::new(),
            env_from: Vec::new(),
            volume_mounts: Vec::new(),
            ports: Vec::new(),
            ephemeral_storage_bytes: None,
            pull_policy: None,
            run_as_non_root: false,
            stdin_once: false,
            variables: Vec::new(),
            other: BTreeMap::new(),
        };
        &NONE
    }
}

/// Any container of a task, including the main one.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ContainerRef<'a> {
    pub name: &'a str,
    pub role: ContainerRole,
    pub spec: &'a ContainerSpec,
    pub resources: Option<&'a ResourceRequirements>,
    pub host_config: Option<&'a HostConfig>,
    pub options: &'a ContainerOptions,
}

impl<'a> ContainerRef<'a> {
    pub fn limits(&self) -> Option<&'a Resources> {
        self.resources?.limits.as_ref()
    }

    pub fn reservations(&self) -> Option<&'a Resources> {
        self.resources?.reservations.as_ref()
    }
}

impl<'a> From<&'a TaskContainer> for ContainerRef<'a> {
    fn from(container: &'a TaskContainer) -> Self {
        Self {
            name: &container.name,
            role: container.role,
            spec: &container.container_spec,
            resources: container.resources.as_ref(),
            host_config: container.host_config.as_ref(),
            options: &container.options,
        }
    }
}

impl fmt::Display for ContainerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Init => "init",
            Self::Sidecar => "sidecar",
            Self::Peer => "peer",
            Self::Main => "main",
        })
    }
}

impl FromStr for ContainerRole {
    type Err = ParseError;

    /// Parses a role that users can give to a container, which excludes `main`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text {
            "init" => Ok(Self::Init),
            "sidecar" => Ok(Self::Sidecar),
            "peer" => Ok(Self::Peer),
            _ => Err(ParseError::new(
                "container role",
                text,
                "init, sidecar or peer",
            )),
        }
    }
}

impl fmt::Display for TaskContainer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        list.value(&self.name, Some(&self.container_spec.image));
        for argument in &self.container_spec.args {
            list.push(argument);
        }
        list.fmt(f)
    }
}

impl FromStr for TaskContainer {
    type Err = ParseError;

    /// Parses a sidecar: `NAME=IMAGE[,ARGUMENT…]`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let mut fields = parse::fields(text)?.into_iter();
        let first = fields.next().unwrap_or_default();
        let (name, image) = first.split_once('=').unwrap_or_default();
        if name.is_empty() || image.is_empty() {
            let allowed = "NAME=IMAGE[,ARGUMENT…], such as proxy=envoy:1,--log-level,info";
            return Err(ParseError::new("container", text, allowed));
        }
        Ok(Self {
            name: name.to_owned(),
            container_spec: ContainerSpec {
                image: image.to_owned(),
                args: fields.collect(),
                ..ContainerSpec::default()
            },
            ..Self::default()
        })
    }
}
