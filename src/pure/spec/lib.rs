//! User-written data: specs, IDs and durations.
//!
//! The structs serialize to the JSON of Docker's Engine API, field for field. One type therefore
//! serves the request, the replicated state and the response, and a client reads back what it sent.
//! Defaults are supplied by accessor methods (`ServiceSpec::update_policy`, …) and are never
//! written into the stored spec.
//!
//! A service's spec is in `service`, `container` and `policy`, and swarmr's own settings are in
//! `extension`. `file`, `mount_options` and `privileges` read the parts that are stored as raw JSON.
//! `parse` reads the values of flags, and `validate` rejects bad specs. Each other module has one
//! kind of object or value.

pub mod autopilot;
pub mod budget;
pub mod build;
pub mod by_id;
pub mod cluster;
pub mod config;
pub mod constraint;
pub mod container;
pub mod device;
pub mod difference;
pub mod digest;
pub mod drill;
pub mod engine_network;
pub mod engine_socket;
pub mod entry_point;
pub mod extension;
pub mod file;
pub mod generic;
pub mod host_directory;
pub mod id;
pub mod image;
pub mod import;
pub mod job_policy;
pub mod json_size;
pub mod kubernetes;
pub mod local_network;
pub mod mount_options;
pub mod namespace;
pub mod network;
pub mod network_policy;
pub mod node;
pub mod nullable;
pub mod oidc;
pub mod operation;
pub mod parse;
pub mod policy;
pub mod privileges;
pub mod protection;
mod publishing;
pub mod redact;
pub mod release;
pub mod remote;
pub mod retry_after;
pub mod routing;
pub mod schedule;
mod schema;
pub mod secret;
pub mod secret_variables;
pub mod selector;
pub mod semantics;
pub mod service;
pub mod shell;
pub mod slot;
pub mod subnet6;
pub mod summary;
pub mod taint;
pub mod template;
pub mod text_file;
pub mod time;
pub mod topology;
pub mod unlock_key;
pub mod validate;
pub mod volume;
pub mod volume_name;

pub use autopilot::Autopilot;
pub use cluster::ClusterSpec;
pub use config::ConfigSpec;
pub use constraint::Constraint;
pub use container::ContainerSpec;
pub use digest::Digest;
pub use id::{
    ClientId, ClusterId, ConfigId, NetworkId, NodeId, OperationId, RequestId, SecretId, ServiceId,
    TaskId, TokenId,
};
pub use network::NetworkSpec;
pub use node::{Availability, NodeSpec, Role};
pub use policy::{FailureAction, RestartPolicy, UpdateOrder, UpdatePolicy};
pub use schedule::Schedule;
pub use secret::SecretSpec;
pub use service::{Mode, ServiceSpec, TaskSpec};
pub use time::{Nanos, Timestamp};
pub use unlock_key::UnlockKey;
