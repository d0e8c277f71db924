//! Users of the web UI: `/swarmr/v1/users`, for admins.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_state::objects::user::User;

/// A user, without the hash of the password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct UserInfo {
    pub name: String,
    pub role: ClientRole,
    /// The namespaces in which the user has a role. Absent if `Role` holds in the whole cluster.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}

/// The body of `POST /swarmr/v1/users/create`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct UserCreate {
    pub name: String,
    pub role: ClientRole,
    /// The namespaces in which the user has a role. Absent if `Role` holds in the whole cluster.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    /// At least 8 characters and at most 1024 bytes, without control characters.
    pub password: String,
}

impl fmt::Debug for UserCreate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserCreate")
            .field("name", &self.name)
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}

/// The body of `POST /swarmr/v1/users/NAME/update`. An omitted field keeps its value.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct UserUpdate {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<ClientRole>,
    /// Replaces the user's roles in namespaces. With `{}`, `Role` holds in the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<NamespaceRoles>,
    /// A new password ends the user's sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}

impl fmt::Debug for UserUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserUpdate")
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}

pub fn render(user: &User) -> UserInfo {
    UserInfo {
        name: user.name.clone(),
        role: user.role,
        namespaces: user.namespaces.clone(),
        created_at: user.meta.created_at,
        updated_at: user.meta.updated_at,
    }
}
