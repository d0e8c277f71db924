//! Differences between the API version of a client and the one that the engine speaks.
//!
//! An engine ignores fields and parameters that it does not know. So each change in the Engine API's
//! history from 1.42 to 1.53 is either translated here or refused by name. This module is pure;
//! `super::translate` sends the requests. `docs/design/engine-versions.md` lists the changes.

mod container;
pub(crate) mod disk_usage;
pub(crate) mod images;
pub mod request;
#[cfg(test)]
mod tests;

pub use self::container::{copy_mac_address_to_container, is_primary};
pub(super) use self::request::{translate_body, translate_query};
use serde_json::Value;
use swarmr_api_types::uri::segments;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::ApiVersion;

/// The API version that a client used, and the version in which its request is sent to the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    client: ApiVersion,
    engine: ApiVersion,
}

impl Gap {
    pub const fn new(client: ApiVersion, engine: ApiVersion) -> Self {
        Self { client, engine }
    }

    /// Whether the client expects a change of API 1.`minor` that the engine does not have.
    pub(super) fn lacks(self, minor: u32) -> bool {
        let since = ApiVersion::new(1, minor);
        self.engine < since && since <= self.client
    }

    /// Whether the engine applies a change of API 1.`minor` that the client does not expect.
    pub(super) fn imposes(self, minor: u32) -> bool {
        Self::new(self.engine, self.client).lacks(minor)
    }

    /// Rejects the feature `what`, introduced in API 1.`minor`, if the engine is too old and would
    /// ignore it.
    pub fn require(self, minor: u32, what: &str) -> Result<(), ApiError> {
        if !self.lacks(minor) {
            return Ok(());
        }
        Err(ApiError::bad_request(format!(
            "{what} needs API 1.{minor} (Docker {}), but this node's engine supports only API {}; \
             upgrade the engine or leave it out",
            first_release(minor),
            self.engine
        )))
    }
}

const fn first_release(minor: u32) -> &'static str {
    match minor {
        ..=42 => "23",
        43 => "24",
        44 => "25",
        45 => "26",
        46 => "27",
        47 => "27.2",
        48 => "28",
        49 => "28.1",
        50 => "28.2",
        51 => "28.3",
        52.. => "29",
    }
}

/// Adds `EnableIPv4: true` to a network that lacks the field. Before API 1.48 every network has
/// IPv4, but a newer client would read the missing field as `false`.
pub fn complete_network(network: &mut Value) {
    if let Some(fields) = network.as_object_mut() {
        fields.entry("EnableIPv4").or_insert(true.into());
    }
}

/// The requests whose meaning depends on the version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Endpoint {
    ContainerCreate,
    ContainerStart(String),
    /// Stop and restart.
    ContainerStop,
    ContainerWait,
    /// Logs and attach.
    ContainerStream(String),
    ContainerWebSocket,
    ExecCreate,
    ExecStart(String),
    ImageList,
    ImageCreate,
    ImageInspect,
    ImageHistory,
    ImagePush,
    /// Save and load.
    ImageArchive,
    ImageRemove,
    BuildPrune,
    NetworkCreate,
    NetworkConnect,
    NetworkInspect,
    VolumeCreate,
    VolumeUpdate,
    VolumePrune,
    DiskUsage,
}

impl Endpoint {
    pub(super) fn of(method: &str, path: &str) -> Option<Self> {
        let parts = segments(path);
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        Some(match (method, parts.as_slice()) {
            ("POST", ["containers", "create"]) => Self::ContainerCreate,
            ("POST", ["containers", id, "start"]) => Self::ContainerStart((*id).to_owned()),
            ("POST", ["containers", _, "stop" | "restart"]) => Self::ContainerStop,
            ("POST", ["containers", _, "wait"]) => Self::ContainerWait,
            ("GET", ["containers", id, "logs"]) | ("POST", ["containers", id, "attach"]) => {
                Self::ContainerStream((*id).to_owned())
            }
            ("GET", ["containers", _, "attach", "ws"]) => Self::ContainerWebSocket,
            ("POST", ["containers", _, "exec"]) => Self::ExecCreate,
            ("POST", ["exec", id, "start"]) => Self::ExecStart((*id).to_owned()),
            ("GET", ["images", "json"]) => Self::ImageList,
            ("POST", ["images", "create"]) => Self::ImageCreate,
            ("GET", ["images", .., "json"]) => Self::ImageInspect,
            ("GET", ["images", .., "history"]) => Self::ImageHistory,
            ("POST", ["images", .., "push"]) => Self::ImagePush,
            ("GET", ["images", .., "get"]) | ("POST", ["images", "load"]) => Self::ImageArchive,
            ("DELETE", ["images", ..]) => Self::ImageRemove,
            ("POST", ["build", "prune"]) => Self::BuildPrune,
            ("POST", ["networks", "create"]) => Self::NetworkCreate,
            ("POST", ["networks", _, "connect"]) => Self::NetworkConnect,
            ("GET", ["networks", _]) => Self::NetworkInspect,
            ("POST", ["volumes", "create"]) => Self::VolumeCreate,
            ("POST", ["volumes", "prune"]) => Self::VolumePrune,
            ("PUT", ["volumes", _]) => Self::VolumeUpdate,
            ("GET", ["system", "df"]) => Self::DiskUsage,
            _ => return None,
        })
    }

    /// Returns whether the request has a JSON body that must be buffered for translation. Other
    /// bodies, such as archives, are streamed.
    pub(super) const fn has_json_body(&self) -> bool {
        matches!(
            self,
            Self::ContainerCreate
                | Self::ExecCreate
                | Self::ExecStart(_)
                | Self::NetworkCreate
                | Self::NetworkConnect
                | Self::VolumeCreate
        )
    }
}
