//! Container isolation settings and host resource limits.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::device::DeviceRequest;
use crate::nullable::{is_default, nullable};
use crate::service::Labels;

/// The container `HostConfig` settings that Docker's service spec lacks. Keys have the same meaning
/// as in the Engine API, and omitted keys use the engine's defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostConfig {
    /// Grants all capabilities and access to all of the node's devices.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Size of `/dev/shm`, in bytes.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub shm_size: i64,
    /// IPC namespace mode: `none`, `private`, `shareable` or `host`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ipc_mode: String,
    /// Set to `host` to use the host's PID namespace.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub pid_mode: String,
    /// Set to `host` to use the host's user namespace.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub userns_mode: String,
    /// Set to `host` to use the host's UTS namespace.
    #[serde(
        rename = "UTSMode",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub uts_mode: String,
    /// Cgroup namespace mode: `private` or `host`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cgroupns_mode: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cgroup_parent: String,
    /// Name of a container runtime that is registered with the node's engine.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub runtime: String,
    /// Security options in addition to the container's `Privileges`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub security_opt: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub storage_opt: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub annotations: Labels,
    /// Device cgroup rules, such as `c 13:* rwm`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub device_cgroup_rules: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub oom_kill_disable: bool,
    /// Relative CPU weight under contention. The engine's default is 1024.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_shares: i64,
    /// CFS period. This and the next three fields are in microseconds.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_period: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_quota: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_realtime_period: i64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpu_realtime_runtime: i64,
    /// CPUs that the container may use, such as `0-2,7`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpuset_cpus: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cpuset_mems: String,
    /// Relative block I/O weight, from 10 to 1000.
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
    /// Devices that the engine resolves itself, such as CDI names. The scheduler does not take them
    /// into account.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub device_requests: Vec<DeviceRequest>,
    /// Fields that are unknown to this version, as in [`Extension`](super::Extension).
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// A read or write limit for a block device, in bytes or operations per second.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceRate {
    pub path: String,
    pub rate: i64,
}

/// A container's relative I/O weight on a block device, from 10 to 1000.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceWeight {
    pub path: String,
    pub weight: u16,
}
