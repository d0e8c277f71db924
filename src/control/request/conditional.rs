//! Writes of callers who are not admins. Their authorization depends on the state, so it is based on
//! a linearizable read, and the write takes effect only if what it was based on has not changed.

use std::time::Duration;

use swarmr_state::objects::rejected::Kind;
use swarmr_state::{ClusterVersion, Op, Rejected, Reply, State};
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
        op: Op,
        write: &IdempotentWrite,
    ) -> Result<Reply, WriteError> {
        let (mut origin, mut attempts) = (None, 1);
        loop {
            let state = self.read_linearizable().await;
            let state = state.map_err(|error| WriteError::Failed {
                error: error.into(),
                operation: write.name(),
            })?;
            self.authorize_in(&state, &op)?;
            admission::check(&op, &state)?;
            refuse_future_version(&op, &state)?;
            let attempt = match state.level() >= ClusterVersion::THIRD {
                true => Op::Conditional {
                    seen: state.index(),
                    op: Box::new(op.clone()),
                },
                false => op.clone(),
            };
            // All attempts have one operation ID, so at most one is applied.
            origin = origin.or_else(|| self.origin(write));
            match self.commit(attempt, origin.clone(), write).await {
                Err(WriteError::Rejected(Rejected::ConditionFailed { .. }))
                    if attempts < ATTEMPTS => {}
                result => return result,
            }
            attempts += 1;
            sleep(RETRY_AFTER).await;
        }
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
