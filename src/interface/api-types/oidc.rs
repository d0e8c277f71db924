//! The OpenID Connect provider: `/swarmr/v1/oidc`, for admins. Also what `swarmr login` receives.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::oidc::OidcSpec;
use swarmr_spec::remote::ClientRole;
use swarmr_state::State;

/// The path at which a browser begins to sign in.
pub const START_PATH: &str = "/page/login/oidc";
/// The path of the redirect URI.
pub const CALLBACK_PATH: &str = "/page/login/callback";

/// The provider, without the client secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct OidcInfo {
    pub spec: OidcSpec,
    pub has_client_secret: bool,
    pub sessions: Vec<OidcSessionInfo>,
}

/// A person who is signed in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct OidcSessionInfo {
    pub name: String,
    pub subject: String,
    pub role: ClientRole,
    /// The namespaces in which the person has a role. Absent if `Role` holds in the whole cluster.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
    /// When access ends unless the provider confirms the person again.
    pub confirmed_until: Timestamp,
    pub expires_at: Timestamp,
}

/// The body of `POST /swarmr/v1/oidc`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct OidcSet {
    pub spec: OidcSpec,
    /// If it is omitted, the stored secret is kept, unless the issuer or the client ID changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<String>,
}

impl fmt::Debug for OidcSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OidcSet")
            .field("spec", &self.spec)
            .finish_non_exhaustive()
    }
}

/// What the browser passes to `swarmr login`. It is useless without the key, which only the CLI has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OidcLogin {
    pub name: String,
    pub role: ClientRole,
    pub namespaces: NamespaceRoles,
    pub expires_at: Timestamp,
    /// `HOST:PORT` for each name of the remote API and for each manager.
    pub addresses: Vec<String>,
    pub ca: String,
    pub certificate: String,
}

pub fn render(state: &State) -> Option<OidcInfo> {
    let provider = state.oidc_provider()?;
    let sessions = state.oidc_sessions().map(|session| OidcSessionInfo {
        name: session.name.clone(),
        subject: session.subject.clone(),
        role: session.role,
        namespaces: session.namespaces.clone(),
        confirmed_until: session.ends_at(),
        expires_at: session.expires_at,
    });
    Some(OidcInfo {
        spec: provider.spec.clone(),
        has_client_secret: provider.client_secret.is_some(),
        sessions: sessions.collect(),
    })
}
