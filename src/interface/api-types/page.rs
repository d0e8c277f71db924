//! Sign-in links for the web UI: `POST /swarmr/v1/page`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Nanos;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;

/// The role and duration of the session that a sign-in link grants.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PageOpen {
    /// Defaults to the caller's role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<ClientRole>,
    /// Limits the session to roles in these namespaces. Defaults to the caller's.
    #[serde(skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    /// Defaults to eight hours.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lifetime: Option<Nanos>,
}

impl PageOpen {
    pub const LIFETIME: Nanos = Nanos::from_secs(8 * 3600);
}

/// Alternative links to the same manager. Using one invalidates all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct PageLinks {
    pub links: Vec<String>,
    pub role: ClientRole,
    /// The namespaces in which the session has a role. Absent if `Role` holds in the whole cluster.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    pub lifetime: Nanos,
}
