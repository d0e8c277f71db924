//! Checks that precede the work of an engine or a node, which no rejected operation could undo.

use swarmr_access::{Denied, Policy};
use swarmr_spec::remote::ClientRole;
use swarmr_state::{Command, Op, Reply, State};

use super::{RequestContext, RequestError};

impl RequestContext {
    /// Runs `check` against the current state, unless the caller is an admin.
    pub async fn check_policy(
        &self,
        check: impl FnOnce(&Policy<'_>) -> Result<(), Denied> + Send,
    ) -> Result<(), RequestError> {
        if self.caller.role() == ClientRole::Admin {
            return Ok(());
        }
        let state = self.read_unrestricted().await?;
        let policy = || self.caller.limit(Policy::new(&state));
        Ok(self.caller.check(|| check(&policy()))?)
    }

    /// Checks that `op` would be accepted now, before slow work that precedes its proposal. `state` is
    /// unrestricted.
    pub fn try_out(&self, state: &State, op: &Op) -> Result<(), RequestError> {
        self.authorize(op)?;
        Self::admit(op, state)?;
        let at = state.to_steady_time(self.control.cluster_time(state));
        let command = Command::new(at, op.clone());
        match state.clone().apply(state.index() + 1, command) {
            Reply::Rejected(rejected) => Err(self.conceal_rejection(rejected).into()),
            _ => Ok(()),
        }
    }
}
