//! Remote API clients.

use serde::{Deserialize, Serialize};
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ClientId, Timestamp};

use super::meta::Meta;

/// A client certificate that was issued. Removing this object revokes its holder's access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    pub id: ClientId,
    pub meta: Meta,
    pub name: String,
    pub role: ClientRole,
    pub expires_at: Timestamp,
    /// The namespaces to which the role is limited. `role` is then the highest of their roles.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
}
