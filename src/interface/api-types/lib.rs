//! Types for the JSON of Docker's Engine API. Performs no I/O.
//!
//! The server serializes them, after the `render` functions have built them from the state. The
//! client and the CLI deserialize them. They follow recorded engine responses field by field,
//! because the published schema omits fields that clients depend on.
//!
//! `route` declares the endpoints, `version` the API versions, and `format` the text that the CLI
//! and the web UI share. Each other module has the JSON of one kind of object. `http_route` is for
//! the routes of services.

pub mod alert_kind;
pub mod attachment;
pub mod audit;
pub mod backup;
pub mod build;
pub mod certificate;
pub mod client;
pub mod cluster;
pub mod coverage;
pub mod destination;
pub mod doctor;
pub mod drill;
pub mod error;
pub mod event;
pub mod file;
pub mod format;
pub mod host_problem;
pub mod http_route;
pub mod image;
pub mod import;
pub mod info;
pub mod job;
pub mod load;
pub mod mail;
pub mod namespace;
pub mod network;
pub mod network_policy;
pub mod node;
pub mod oidc;
pub mod one_off;
pub mod operation;
pub mod page;
pub mod planning;
pub mod protection;
pub mod registry;
pub mod release;
pub mod release_plan;
pub mod revision;
pub mod route;
pub mod route_stats;
pub mod selector;
pub mod service;
pub mod stack_restore;
pub mod status;
pub mod task;
pub mod task_detail;
pub mod task_reason;
pub mod token;
pub mod trust;
pub mod upgrade;
pub mod uri;
pub mod user;
pub mod version;
pub mod volume;
pub mod volume_archive;
pub mod webhook;

pub use cluster::{JoinTokens, Swarm, SwarmInit, SwarmJoin, TlsInfo, UnlockKey};
pub use error::{ErrorBody, ErrorCode};
pub use event::{Actor, Event};
pub use file::{Config, Renewed, Secret};
pub use info::SwarmInfo;
pub use job::{JobStatus, RunStarted};
pub use network::{Network, NetworkCreate, NetworkCreated};
pub use node::Node;
pub use service::{Service, ServiceUpdated};
pub use task::Task;
pub use version::EngineVersion;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;

/// Request header with a write's idempotency key. Retries with the same key are applied only once.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Response header with a write's idempotency key or operation ID.
pub const OPERATION_HEADER: &str = "x-swarmr-operation";
/// Request header that selects a stale read, like `?stale=true`.
pub const STALE_HEADER: &str = "x-swarmr-stale";
/// Response header with the maximum age of a stale read, in seconds.
pub const AGE_HEADER: &str = "x-swarmr-age";
/// The path below which managers serve the web UI.
pub const UI_PATH: &str = "/page";

/// An object's version, `{"Index": N}`. An update must specify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Version {
    pub index: u64,
}

/// The fields that every replicated object begins with, after its `ID`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Meta {
    pub version: Version,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}

impl From<swarmr_state::Meta> for Meta {
    fn from(meta: swarmr_state::Meta) -> Self {
        Self {
            version: Version {
                index: meta.version,
            },
            created_at: meta.created_at,
            updated_at: meta.updated_at,
        }
    }
}

/// The response to a `create` request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Created {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(
        deserialize_with = "swarmr_spec::nullable::nullable",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub warnings: Vec<String>,
}

/// Returns an address without its port, as Docker shows nodes: `10.0.0.1:2377` becomes `10.0.0.1`.
pub fn host_of(addr: &str) -> &str {
    addr.rsplit_once(':')
        .map_or(addr, |(host, _)| host.trim_matches(['[', ']']))
}

pub fn join_host_port(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
