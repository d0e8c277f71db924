//! Writes of callers who are not admins. Their authorization depends on the state, so it is based on
//! a linearizable read, and the write takes effect only if what it was based on has not changed.

use std::sync::Arc;
use std::time::Duration;

use swarmr_access::rbac;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::{DocumentScope, Op, Rejected, Reply, State};
use tokio::time::sleep;

use super::idempotency::IdempotentWrite;
use super::{RequestContext, WriteError};
use crate::admission;

/// Maximum number of attempts before concurrent changes fail the request.
const ATTEMPTS: u32 = 4;
const RETRY_AFTER: Duration = Duration::from_millis(20);

impl RequestContext {
    pub(super) async fn propose_conditionally(
        &self,
        mut op: Op,
        write: &IdempotentWrite,
    ) -> Result<Reply, WriteError> {
        if self.caller.account().is_some() {
            guard_own_rights(&mut op);
        }
        let mut origin = None;
        let mut attempts = 1;
        let mut local = self.sufficient_local_state(&op);
        loop {
            let state = match local.take() {
                Some(state) => state,
                None => self.read_and_check(&op, write).await?,
            };
            if attempts == 1 {
                self.check_images(&op, &state).await?;
            }
            let attempt = Op::Conditional {
                seen: state.index(),
                op: Box::new(op.clone()),
            };
            // All attempts have one operation ID, so at most one is applied.
            origin = origin.or_else(|| self.origin(&op, write));
            match self.commit(attempt, origin.clone(), write).await {
                Err(WriteError::Rejected(Rejected::ConditionFailed { .. }))
                    if attempts < ATTEMPTS => {}
                result => return result,
            }
            attempts += 1;
            sleep(RETRY_AFTER).await;
        }
    }

    /// Returns a state against which the operation is authorized and admitted.
    async fn read_and_check(
        &self,
        op: &Op,
        write: &IdempotentWrite,
    ) -> Result<Arc<State>, WriteError> {
        let state = self.read_linearizable().await;
        let state = state.map_err(|error| WriteError::Failed {
            error: error.into(),
            operation: write.name(),
        })?;
        self.check(op, &state)?;
        Ok(state)
    }

    fn check(&self, op: &Op, state: &State) -> Result<(), WriteError> {
        self.authorize_in(state, op)?;
        admission::check(op, state)?;
        let mut ops = std::iter::once(op).chain(op.effects());
        Ok(ops.try_for_each(|op| refuse_future_version(op, state))?)
    }

    /// Returns the local state if it permits a write of documents without effects. The condition
    /// covers all that such a write is authorized against, so a stale state is safe. That is not so
    /// for a service, whose check also depends on the volumes that nodes report.
    fn sufficient_local_state(&self, op: &Op) -> Option<Arc<State>> {
        let is_plain = matches!(op, Op::WriteDocuments(it) if it.effects.is_empty());
        let state = is_plain.then(|| self.control.local_state())?;
        self.check(op, &state).is_ok().then_some(state)
    }
}

/// Makes an account's write of a role or a binding fail if its own rights have changed. Otherwise it
/// could grant itself a right at the moment when an admin revokes it.
fn guard_own_rights(op: &mut Op) {
    let Op::WriteDocuments(write) = op else {
        return;
    };
    let keys = write.changes.iter().map(|it| &it.key);
    for key in keys.filter(|it| rbac::RESOURCES.contains(&it.resource.as_str())) {
        write.guards.extend(rbac::RESOURCES.map(|resource| {
            let is_namespaced = !resource.starts_with("cluster");
            DocumentScope {
                resource: resource.to_owned(),
                namespace: if is_namespaced { &key.namespace } else { "" }.to_owned(),
            }
        }));
    }
}

/// Rejects an update that names a version that did not exist in `state`. It would apply to a spec
/// other than the one that it was authorized against.
fn refuse_future_version(op: &Op, state: &State) -> Result<(), Rejected> {
    let found = match op {
        Op::UpdateService { id, version, .. } => {
            let service = state.service(*id);
            service.map(|it| {
                (
                    Kind::Service,
                    it.name().to_owned(),
                    it.meta.version,
                    *version,
                )
            })
        }
        Op::UpdateNode { id, version, .. } => {
            let node = state.node(*id);
            node.map(|it| (Kind::Node, id.to_string(), it.meta.version, *version))
        }
        _ => None,
    };
    match found {
        Some((kind, name, current, sent)) if sent > current => Err(Rejected::Stale {
            kind,
            name,
            current,
            sent,
        }),
        _ => Ok(()),
    }
}
