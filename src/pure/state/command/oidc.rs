//! The changes to the OpenID Connect provider and to its sessions.

use serde::{Deserialize, Serialize};
use swarmr_spec::oidc::OidcSpec;
use swarmr_spec::secret::SecretPayload;

use super::Op;
use crate::objects::oidc::{Confirmation, OidcSession};

/// The content of [`Op::ChangeOidc`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OidcChange {
    /// Replaces the settings, and ends the sessions that they do not justify. Without a secret, the
    /// stored one is kept if the issuer and the client are the same.
    Set {
        spec: OidcSpec,
        client_secret: Option<SecretPayload>,
    },
    /// Removes the provider, and ends its sessions.
    Remove,
    /// Starts a session. Rejected if the settings have changed so that they do not justify it.
    SignIn {
        issuer: String,
        session: Box<OidcSession>,
    },
    /// Records a refresh. It has no confirmation if the provider replaced the token, but then
    /// failed to describe the person.
    Refresh {
        id: String,
        refresh_token: SecretPayload,
        confirmation: Option<Confirmation>,
    },
    /// Does nothing if the session has already ended.
    End { id: String, cause: SessionEnd },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionEnd {
    SignedOut,
    /// The provider has refused the person, or the person's groups give other roles.
    Revoked,
    /// Its lifetime is over, or the provider has not answered in time.
    Expired,
}

impl OidcChange {
    /// Returns whether only the daemon may propose it, because it rests on the provider's answer or
    /// on a session's secret.
    pub const fn is_internal(&self) -> bool {
        !matches!(self, Self::Set { .. } | Self::Remove)
    }
}

impl From<OidcChange> for Op {
    fn from(change: OidcChange) -> Self {
        Self::ChangeOidc(Box::new(change))
    }
}
