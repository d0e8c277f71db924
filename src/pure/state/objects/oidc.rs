//! The OpenID Connect provider, and the sessions of the people who have signed in through it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::oidc::OidcSpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ClientId, Timestamp};

use crate::State;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcProvider {
    pub spec: OidcSpec,
    /// `None` for a public client.
    pub client_secret: Option<SecretPayload>,
}

/// A sign-in of a browser or of the CLI. Its roles never change: it ends instead. Its times are
/// those of the wall clock, like a certificate's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcSession {
    /// The SHA-256 of the cookie's secret in hexadecimal, or the client's ID.
    pub id: String,
    /// The provider's permanent identifier of the person.
    pub subject: String,
    /// Only for display. Nothing is granted by it.
    pub name: String,
    pub role: ClientRole,
    pub namespaces: NamespaceRoles,
    /// The CLI's certificate. That client exists only as long as the session.
    pub client: Option<ClientId>,
    pub refresh_token: SecretPayload,
    pub confirmation: Confirmation,
    pub expires_at: Timestamp,
}

/// The provider's latest answer about a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// Those of the person's groups that have a role.
    pub groups: Vec<String>,
    /// When the provider is asked again.
    pub renew_at: Timestamp,
    pub valid_until: Timestamp,
}

impl OidcSession {
    /// The maximum number of sessions.
    pub const MAX: usize = 2_000;
    /// The maximum number of sessions of one person. A further sign-in ends the oldest.
    pub const PER_PERSON_MAX: usize = 10;

    /// Returns the person's name in the audit log.
    pub fn audit_name(&self) -> String {
        format!("oidc:{}", self.name)
    }

    /// Returns when access ends unless the provider confirms the person again.
    pub fn ends_at(&self) -> Timestamp {
        self.confirmation.valid_until.min(self.expires_at)
    }

    /// Returns whether these groups give exactly the session's roles.
    pub fn is_justified(&self, spec: &OidcSpec, groups: &[String]) -> bool {
        let roles = spec.roles_of(groups);
        roles.is_some_and(|(role, namespaces)| role == self.role && namespaces == self.namespaces)
    }
}

impl State {
    pub const fn oidc_provider(&self) -> Option<&Arc<OidcProvider>> {
        self.oidc_provider.as_ref()
    }

    /// Returns whether passwords are refused.
    pub fn requires_oidc(&self) -> bool {
        self.oidc_provider().is_some_and(|it| it.spec.required)
    }

    /// Returns a session, even if its time has run out.
    pub fn oidc_session(&self, id: &str) -> Option<&Arc<OidcSession>> {
        self.oidc_sessions.get(id)
    }

    pub fn oidc_sessions(&self) -> impl ExactSizeIterator<Item = &Arc<OidcSession>> {
        self.oidc_sessions.values()
    }
}
