//! The cluster's registry credentials: `/swarmr/v1/registries`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::is_default;
use swarmr_state::objects::registry::Credential;

/// The credentials for one registry, without the password.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Registry {
    /// The registry's host, with an optional port.
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub username: String,
    /// The credential helper. Nodes run `docker-credential-HELPER`.
    #[serde(skip_serializing_if = "is_default")]
    pub helper: String,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}

/// The body of `POST /swarmr/v1/registries`: a user name and password, or a credential helper.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RegistryLogin {
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub username: String,
    #[serde(skip_serializing_if = "is_default")]
    pub password: String,
    #[serde(skip_serializing_if = "is_default")]
    pub helper: String,
}

impl fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryLogin")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

pub fn render(registry: &swarmr_state::Registry) -> Registry {
    let (username, helper) = match &registry.credential {
        Credential::Login { username, .. } => (username.clone(), String::new()),
        Credential::Helper(helper) => (String::new(), helper.clone()),
    };
    Registry {
        name: registry.name.clone(),
        username,
        helper,
        created_at: registry.meta.created_at,
        updated_at: registry.meta.updated_at,
    }
}
