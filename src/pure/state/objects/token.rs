//! Join tokens other than Docker's two standard ones. Each is for one role, and can have an expiry
//! and a use limit.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{Role, Timestamp, TokenId};

use crate::State;

/// A join token that a user created.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    pub id: TokenId,
    /// A description of its purpose. May be empty.
    pub label: String,
    pub role: Role,
    /// The token in Docker's format. It contains the digest of the root certificate, so it changes
    /// when the root is rotated.
    pub text: String,
    pub created_at: Timestamp,
    pub expires_at: Option<Timestamp>,
    /// Maximum number of nodes that may join with it. `None` means no limit.
    pub uses: Option<u32>,
    /// Number of nodes that have joined with it.
    pub used: u32,
}

impl std::fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinToken")
            .field("id", &self.id)
            .field("label", &self.label)
            .finish_non_exhaustive()
    }
}

impl JoinToken {
    /// Returns the reason why the token is no longer valid, or `None` if it is still valid.
    pub fn problem(&self, now: Timestamp) -> Option<String> {
        match (self.expires_at, self.uses) {
            (Some(end), _) if end <= now => Some(format!("it expired at {end}")),
            (_, Some(1)) if self.used >= 1 => {
                Some("it was for one node, which has joined".to_owned())
            }
            (_, Some(uses)) if self.used >= uses => {
                Some(format!("it was for {uses} nodes, which have joined"))
            }
            _ => None,
        }
    }
}

/// Returns the token with the root digest replaced by `digest`.
pub(crate) fn with_digest(token: &str, digest: &str) -> String {
    let mut parts: Vec<&str> = token.split('-').collect();
    // SWMTKN, version, digest, secret.
    if let [_, _, old, _] = parts.as_mut_slice() {
        *old = digest;
    }
    parts.join("-")
}

impl State {
    /// Returns the join tokens other than Docker's two standard ones, in order of creation.
    pub fn tokens(&self) -> &[Arc<JoinToken>] {
        self.cluster().map_or(&[], |cluster| &cluster.tokens)
    }

    pub fn token(&self, id: TokenId) -> Option<&Arc<JoinToken>> {
        self.tokens().iter().find(|token| token.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_digest_replaces_only_the_root_digest() {
        assert_eq!(
            with_digest("SWMTKN-1-old-secret", "new"),
            "SWMTKN-1-new-secret"
        );
        assert_eq!(with_digest("odd", "new"), "odd");
    }
}
