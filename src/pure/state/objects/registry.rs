//! Cluster-wide registry credentials, which are tried after a service's own.

use serde::{Deserialize, Serialize};
use swarmr_spec::secret::SecretPayload;

use super::meta::Meta;

/// A registry and the cluster's credentials for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    /// The registry's host, with its port if one is given.
    pub name: String,
    pub meta: Meta,
    pub credential: Credential,
}

/// The way in which nodes authenticate to a registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credential {
    Login {
        username: String,
        /// Docker's `AuthConfig`, as JSON.
        auth: SecretPayload,
    },
    /// The pulling node runs its own `docker-credential-NAME`. This suits short-lived passwords.
    Helper(String),
}
