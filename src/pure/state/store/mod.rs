//! The tables of the state: indexes, lookups, change tracking, snapshots and invariants.

pub mod check;
pub(crate) mod difference;
pub mod disk_pressure;
mod document_names;
pub(crate) mod document_users;
pub(crate) mod documents;
pub(crate) mod file_followers;
pub(crate) mod find;
mod id_map;
mod inverted_index;
mod label_index;
pub(crate) mod lookup;
pub(crate) mod namespace_index;
pub mod redaction;
pub(crate) mod route_index;
pub(crate) mod selector_index;
pub(crate) mod service_features;
pub mod service_index;
pub mod snapshot;
mod task_set;
pub(crate) mod tasks;
pub(crate) mod touched;
