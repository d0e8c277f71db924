//! Devices that nodes offer and tasks request.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};

/// The default device kind, used when a request lists no capabilities.
const GPU: &str = "gpu";

/// A device on a node.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "PascalCase", default)]
pub struct Device {
    /// The kind that requests refer to, such as `gpu` or `dri`.
    pub kind: String,
    /// Identifies the device among those of its kind.
    #[serde(rename = "ID")]
    pub id: String,
    /// Path of the device file on the host.
    pub path: String,
    /// The engine driver that exposes the device to a container. Empty if mapping the device file
    /// into the container is enough.
    #[serde(skip_serializing_if = "is_default")]
    pub driver: String,
    /// Whether any number of tasks may use the device at once.
    #[serde(skip_serializing_if = "is_default")]
    pub shared: bool,
}

/// A rule that selects device files on a host and assigns them a kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceKind {
    pub kind: String,
    /// An absolute path. Its last component may contain one `*`, which matches the device's ID.
    pub pattern: String,
    pub driver: String,
    pub shared: bool,
}

impl fmt::Display for DeviceKind {
    /// Formats the rule in command-line syntax.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.kind, self.pattern)?;
        if !self.driver.is_empty() {
            write!(f, ",driver={}", self.driver)?;
        }
        f.write_str(if self.shared { ",shared" } else { "" })
    }
}

/// A device file on the host that is mapped into a task's container, as in Docker's `Devices` for a
/// container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceMapping {
    #[serde(deserialize_with = "nullable")]
    pub path_on_host: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub path_in_container: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub cgroup_permissions: String,
}

impl DeviceMapping {
    /// Returns whether `device` is the mapped path or is inside the mapped directory.
    pub fn covers(&self, device: &Device) -> bool {
        let path = self.path_on_host.trim_end_matches('/');
        device
            .path
            .strip_prefix(path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// A request for devices by capability, as in Docker's `DeviceRequests` for a container and
/// Compose's `reservations.devices`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceRequest {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub driver: String,
    /// Number of devices, or -1 for all matching devices on the node.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub count: i64,
    /// Specific devices, as an alternative to `Count`.
    #[serde(
        rename = "DeviceIDs",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub device_ids: Vec<String>,
    /// Sets of capabilities, of which one must be satisfied.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub capabilities: Vec<Vec<String>>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub options: BTreeMap<String, String>,
}

impl DeviceRequest {
    /// Creates a request for `count` GPUs, or for all GPUs on the node if `count` is -1.
    pub fn gpus(count: i64) -> Self {
        Self {
            count,
            capabilities: vec![vec![GPU.to_owned()]],
            ..Self::default()
        }
    }

    /// Returns the requested device kind: `gpu` if that is among the capabilities, otherwise the
    /// first capability.
    pub fn kind(&self) -> &str {
        let mut capabilities = self.capabilities.iter().flatten();
        if capabilities.clone().any(|capability| capability == GPU) {
            return GPU;
        }
        capabilities.next().map_or(GPU, String::as_str)
    }

    /// Returns whether `device` can satisfy this request.
    pub fn may_take(&self, device: &Device) -> bool {
        device.kind == self.kind()
            && (self.driver.is_empty() || device.driver.is_empty() || device.driver == self.driver)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_covers_the_devices_in_it() {
        let mapping = |path: &str| DeviceMapping {
            path_on_host: path.to_owned(),
            ..DeviceMapping::default()
        };
        let device = Device {
            path: "/dev/dri/card0".to_owned(),
            ..Device::default()
        };
        for covers in ["/dev/dri/card0", "/dev/dri", "/dev/dri/"] {
            assert!(mapping(covers).covers(&device), "{covers}");
        }
        for other in ["/dev/dri/card", "/dev/dr", "/dev/dri/card0/x"] {
            assert!(!mapping(other).covers(&device), "{other}");
        }
    }

    #[test]
    fn a_request_reads_as_docker_writes_it() {
        let text =
            r#"{"Driver":"nvidia","DeviceIDs":["0","3"],"Capabilities":[["gpu","utility"]]}"#;
        let request: DeviceRequest = serde_json::from_str(text).unwrap();
        assert_eq!(request.kind(), "gpu");
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
    }
}
