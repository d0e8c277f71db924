//! Remote clients: `/swarmr/v1/clients`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ClientId, Nanos, Timestamp};

/// A remote client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Client {
    #[serde(rename = "ID")]
    pub id: ClientId,
    pub name: String,
    pub role: ClientRole,
    /// The namespaces in which it has a role. Absent if `Role` holds in the whole cluster.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
}

/// The body of `POST /swarmr/v1/clients`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ClientCreate {
    pub name: String,
    pub role: ClientRole,
    /// The namespaces in which it has a role. Absent if `Role` holds in the whole cluster.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    /// Validity period of the certificate.
    pub lifetime: Nanos,
}

/// A new client's credentials. The key is returned only once and is not stored.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ClientCreated {
    #[serde(flatten)]
    pub client: Client,
    /// `HOST:PORT` of a manager. Absent while the remote API is disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// `HOST:PORT` for each name of the remote API and for each manager, to try if `Address` fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    pub ca: String,
    pub certificate: String,
    pub key: String,
}

impl fmt::Debug for ClientCreated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCreated")
            .field("client", &self.client)
            .finish_non_exhaustive()
    }
}

pub fn render(client: &swarmr_state::Client) -> Client {
    Client {
        id: client.id,
        name: client.name.clone(),
        role: client.role,
        namespaces: client.namespaces.clone(),
        created_at: client.meta.created_at,
        expires_at: client.expires_at,
    }
}
