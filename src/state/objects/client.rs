//! Remote API clients.

use serde::{Deserialize, Serialize};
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
}
