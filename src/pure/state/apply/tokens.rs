//! Creates, redeems and removes join tokens.

use std::sync::Arc;

use swarmr_spec::{Timestamp, TokenId};

use super::{Applied, not_found};
use crate::State;
use crate::command::{AddNode, Reply};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::token::JoinToken;

/// Maximum number of valid tokens. Expired and used-up tokens are deleted when a new one is
/// created.
const TOKENS_MAX: usize = 1_000;

impl State {
    pub(super) fn create_token(&mut self, index: u64, at: Timestamp, token: JoinToken) -> Applied {
        let cluster = self.cluster.as_mut().ok_or(Rejected::NoCluster)?;
        // If the token exists, this is a retry of a request whose reply was lost.
        if cluster.tokens.iter().any(|known| known.id == token.id) {
            return Ok(Reply::Written { version: index });
        }
        let is_valid = |known: &&Arc<JoinToken>| known.problem(at).is_none();
        if cluster.tokens.iter().filter(is_valid).count() >= TOKENS_MAX {
            return Err(Rejected::Invalid {
                field: "token".to_owned(),
                problem: format!("there are {TOKENS_MAX} that are good: remove some first"),
            });
        }
        let cluster = Arc::make_mut(cluster);
        cluster.tokens.retain(|known| known.problem(at).is_none());
        cluster.tokens.push(Arc::new(JoinToken {
            created_at: at,
            used: 0,
            ..token
        }));
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_token(&mut self, id: TokenId) -> Applied {
        let cluster = self.cluster.as_mut().ok_or(Rejected::NoCluster)?;
        if !cluster.tokens.iter().any(|known| known.id == id) {
            return Err(not_found(Kind::Token, &id));
        }
        Arc::make_mut(cluster).tokens.retain(|known| known.id != id);
        Ok(Reply::Done)
    }

    /// Adds a node and counts the token's use atomically, so that concurrent joins cannot exceed
    /// the token's limit.
    pub(super) fn add_node_by_token(
        &mut self,
        index: u64,
        at: Timestamp,
        id: TokenId,
        node: AddNode,
    ) -> Applied {
        let token = self.token(id).ok_or_else(|| Rejected::TokenSpent {
            problem: "it was removed".to_owned(),
        })?;
        let problem = if token.role == node.role {
            token.problem(at)
        } else {
            Some(format!("it is for a {}", token.role))
        };
        if let Some(problem) = problem {
            return Err(Rejected::TokenSpent { problem });
        }
        let added = self.add_node(index, at, node)?;
        if let Some(cluster) = &mut self.cluster {
            let mut tokens = Arc::make_mut(cluster).tokens.iter_mut();
            if let Some(token) = tokens.find(|token| token.id == id) {
                Arc::make_mut(token).used += 1;
            }
        }
        Ok(added)
    }
}
