//! Authorization of requests that an engine or a node carries out, without or before an operation.

use std::sync::Arc;

use swarmr_access::{Denied, Policy};
use swarmr_http_server::error::ApiError;
use swarmr_protocol::status::Unavailable;
use swarmr_state::State;

use super::Api;

/// The state of the whole cluster, against which a request about a container is authorized.
pub(crate) struct PolicyState {
    pub(crate) state: Arc<State>,
    /// Set if there is no quorum, so that `state` may be stale.
    outage: Option<Unavailable>,
}

impl Api {
    /// Reads the current state, or the local one without a quorum, because operators must be able to
    /// work with their containers during an outage.
    pub(crate) async fn policy_state(&self) -> PolicyState {
        let read = self.read_unrestricted().await;
        PolicyState {
            outage: read.as_ref().err().cloned(),
            state: read.unwrap_or_else(|_| self.control.local_state()),
        }
    }
}

impl PolicyState {
    /// Runs `check`. A request that passes only because of an allow list needs a quorum.
    pub(crate) fn check(
        &self,
        api: &Api,
        mut check: impl FnMut(&Policy<'_>) -> Result<(), Denied>,
    ) -> Result<(), ApiError> {
        let mut check = |policy| check(&api.caller.limit(policy));
        api.caller.check(|| check(Policy::new(&self.state)))?;
        match &self.outage {
            Some(outage) if check(Policy::without_allow_lists(&self.state)).is_err() => {
                Err(outage.clone().into())
            }
            _ => Ok(()),
        }
    }
}
