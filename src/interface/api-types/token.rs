//! Join tokens in addition to Docker's two: `/swarmr/v1/tokens`, for admins.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::{Nanos, Role, Timestamp, TokenId};
use swarmr_state::objects::token::JoinToken;

/// A join token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Token {
    #[serde(rename = "ID")]
    pub id: TokenId,
    pub label: String,
    pub role: Role,
    /// The value to pass to `swarmr join`.
    pub token: String,
    pub created_at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// Maximum number of nodes that can join. Absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u32>,
    /// Number of nodes that have joined with the token.
    pub used: u32,
    /// Why the token is no longer valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// The body of `POST /swarmr/v1/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct TokenCreate {
    pub role: Role,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub label: String,
    /// Validity period. Omit it for a token that does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifetime: Option<Nanos>,
    /// Maximum number of nodes that can join. Omit it for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u32>,
}

pub fn render(token: &JoinToken, now: Timestamp) -> Token {
    Token {
        id: token.id,
        label: token.label.clone(),
        role: token.role,
        token: token.text.clone(),
        created_at: token.created_at,
        expires_at: token.expires_at,
        uses: token.uses,
        used: token.used,
        problem: token.problem(now),
    }
}
