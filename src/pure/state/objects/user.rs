//! The users of the web UI, and their sessions.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;

use super::meta::Meta;
use crate::State;

/// A person who signs in with a password, identified by a unique name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub meta: Meta,
    pub role: ClientRole,
    /// A PHC string.
    pub password_hash: SecretPayload,
    /// The namespaces to which the role is limited. `role` is then the highest of their roles.
    #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
    pub namespaces: NamespaceRoles,
}

/// A sign-in. It has no role of its own, so a change of the user's role takes effect at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The SHA-256 of the cookie's secret, in hexadecimal.
    pub id: String,
    pub user: String,
    pub expires_at: Timestamp,
}

impl User {
    /// The maximum number of users.
    pub const MAX: usize = 1_000;
    /// The maximum number of sessions of one user. A further sign-in ends the oldest.
    pub const SESSIONS_MAX: usize = 100;
}

impl State {
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// Returns all users, ordered by name.
    pub fn users(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// Returns a session, even if it has expired.
    pub fn session(&self, id: &str) -> Option<&Arc<Session>> {
        self.sessions.get(id)
    }
}
