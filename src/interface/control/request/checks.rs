//! Checks that precede the work of an engine or a node, which no rejected operation could undo.

use swarmr_access::{Denied, Policy};
use swarmr_api_types::route::endpoint::{self, BodyCheck, is_namespace_aware};
use swarmr_api_types::uri::segments;
use swarmr_spec::remote::ClientRole;
use swarmr_state::{Command, Op, Reply, State};

use super::caller::{Caller, Forbidden};
use super::{RequestContext, RequestError};

impl Caller {
    /// Checks the caller's role against a route of the API, and returns the check that its body
    /// needs. `path` has no version.
    pub fn authorize_route(&self, method: &str, path: &str) -> Result<BodyCheck, Forbidden> {
        if self.role() == ClientRole::Admin {
            return Ok(BodyCheck::Nothing);
        }
        let parts = segments(path);
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let rule = endpoint::rule(method, &parts);
        let (needs, body_check) = rule.map_or((ClientRole::Admin, BodyCheck::Nothing), |rule| {
            (rule.2, rule.3)
        });
        let why = || format!("{method} {path}");
        let is_open = self.namespaces().is_none() || rule.is_some_and(is_namespace_aware);
        let denied = match (is_open, self.role() >= needs) {
            (true, true) => return Ok(body_check),
            (true, false) => Denied { needs, why: why() },
            (false, _) => Denied::outside_namespaces(needs, &why()),
        };
        Err(self.refuse(&denied))
    }
}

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
