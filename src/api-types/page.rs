//! Sign-in links for the web UI: `POST /swarmr/v1/page`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Nanos;
use swarmr_spec::remote::ClientRole;

/// The role and duration of the session that a sign-in link grants.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PageOpen {
    /// Defaults to the caller's role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<ClientRole>,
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
    pub lifetime: Nanos,
}
