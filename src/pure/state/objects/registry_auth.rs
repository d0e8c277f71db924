//! Registry credentials that are stored with a service.
//!
//! Docker stores credentials in each spec. Here a service keeps the newest credentials for each
//! registry, outside its specs. A rollback therefore finds the credentials that it needs, and new
//! credentials take effect without replacing any task.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ServiceSpec, image};

/// The credentials that a client sends with a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryAuth {
    /// The registry's host, with its port if one is given.
    pub registry: String,
    /// Docker's `AuthConfig`, as JSON.
    pub auth: SecretPayload,
}

/// Credentials by registry.
pub type RegistryAuths = BTreeMap<String, SecretPayload>;

/// Returns the registries of a spec's images, for all of its containers.
pub fn registries(spec: &ServiceSpec) -> BTreeSet<&str> {
    spec.images().map(image::registry).collect()
}
