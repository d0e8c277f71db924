//! Kubernetes' schemas, encodings, defaults, validation and patches.
//!
//! Objects are JSON values, described by one generated table and read through [`k8s`]. A write passes through
//! [`decode::body`], [`prune`], [`complete`], [`prepare`] and [`validate`], in that order. For a
//! client's request, the variants named `_within` charge one [`swarmr_spec::budget::Budget`].
//!
//! `registry` lists the resources, `schema` their structure, and `custom` that of custom resources.
//! `defaults` and `validation` have the rules of each kind, `patch` and `managed` the patches and
//! server-side apply, `selector` label and field selectors, `webhook` the registered webhooks, and
//! `status` the errors.

pub mod convert;
mod custom;
pub mod decode;
mod defaults;
pub mod endpoints;
pub mod json;
pub mod k8s;
pub mod managed;
pub mod names;
pub mod patch;
mod prepare;
mod prune;
pub mod quantity;
pub mod quota;
mod registry;
pub mod response;
pub mod schema;
pub mod selector;
mod status;
pub mod storage;
#[cfg(test)]
mod tests;
pub mod time;
pub mod tolerations;
mod validation;
pub mod webhook;

pub use custom::{CustomResource, PrinterColumn, ScalePaths, definition_warnings};
pub use defaults::{complete, complete_within};
pub use prepare::{DEFAULT_STORAGE_CLASS, prepare};
pub use prune::prune;
pub use registry::{Kind, Registry, Resource, subresource_kind};
pub use status::{FieldError, Status};
pub use validation::{validate, validate_ephemeral_containers, validate_within};

/// The version that the API reports, which charts compare with their requirements.
pub const VERSION: &str = "v1.34.0+swarmr";
