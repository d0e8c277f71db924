//! How far a task's containers are kept from their node, and what they may use of it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::device::DeviceRequest;
use crate::nullable::{is_default, nullable};
use crate::service::Labels;

/// `HostConfig` of a container, as far as Docker's services cannot say it. Each key is the engine's and
/// means what it means there; what is left out is as the engine has it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostConfig {
    /// All that root on the node may do, and all its devices.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Of `/dev/shm`, in bytes.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub shm_size: i64,
    /// `none`, `private`, `shareable` or `host`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ipc_mode: String,
    /// `host`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub pid_mode: String,
    /// `host`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub userns_mode: String,
    /// `host`.
    #[serde(
        rename = "UTSMode",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub uts_mode: String,
    /// `private` or `host`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cgroupns_mode: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cgroup_parent: String,
    /// One that the node's engine knows by that name.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub runtime: String,
    /// In addition to what the container's `Privileges` say.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub security_opt: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub storage_opt: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub annotations: Labels,
    /// Such as `c 13:* rwm`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub device_cgroup_rules: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub oom_kill_disable: bool,
    /// Share of the processors when they are short; the engine's default is 1024.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_shares: i64,
    /// In microseconds, as are the three that follow.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_period: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_quota: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_realtime_period: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_realtime_runtime: i64,
    /// Such as `0-2,7`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpuset_cpus: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpuset_mems: String,
    /// From 10 to 1000.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub blkio_weight: u16,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub blkio_weight_device: Vec<DeviceWeight>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub blkio_device_read_bps: Vec<DeviceRate>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub blkio_device_write_bps: Vec<DeviceRate>,
    #[serde(
        rename = "BlkioDeviceReadIOps",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub blkio_device_read_iops: Vec<DeviceRate>,
    #[serde(
        rename = "BlkioDeviceWriteIOps",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub blkio_device_write_iops: Vec<DeviceRate>,
    /// Mount options by target, for tmpfs mounts whose options `Mounts` cannot express.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub tmpfs: Labels,
    /// Devices that the engine resolves itself, such as CDI names. They are not scheduled.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub device_requests: Vec<DeviceRequest>,
    /// What this version does not know, as in [`Extension`](super::Extension).
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// What a container may read from or write to a block device, in bytes or operations a second.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceRate {
    pub path: String,
    pub rate: i64,
}

/// A container's share of a block device, from 10 to 1000.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceWeight {
    pub path: String,
    pub weight: u16,
}
