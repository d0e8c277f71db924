//! What the work of every restore and stopping backup does with its operation's record.

use std::sync::Arc;
use std::time::Duration;

use swarmr_state::objects::volume::{
    OperationChange, OperationPhase, OperationStep, VolumeOperation,
};
use swarmr_state::{Op, State};

use super::request::wait_for_phase;
use crate::request::{RequestContext, RequestError};
use crate::volumes::transfer::{commit, node_unreachable};

/// How often a node that waits for its turn hears from the worker.
pub(super) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node may be restarting, or still serving a worker that has died.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) api: RequestContext,
    pub(super) id: u64,
}

impl Worker {
    pub(super) async fn advance(&self, step: OperationStep) -> Result<(), RequestError> {
        let change = OperationChange::Advance { id: self.id, step };
        commit(&self.api, Op::ChangeOperation(Box::new(change))).await
    }

    /// Waits for a phase or a later one, and fails if the work has been ended by then.
    pub(super) async fn reach(
        &self,
        phase: OperationPhase,
    ) -> Result<Arc<VolumeOperation>, RequestError> {
        let operation = wait_for_phase(&self.api, self.id, phase).await?;
        if operation.phase > OperationPhase::Working {
            return Err(ended(Some(&operation)));
        }
        Ok(operation)
    }

    /// Fails if the work must not go on.
    pub(super) fn check(&self, state: &State) -> Result<(), RequestError> {
        let operation = match state.operation(self.id) {
            Some(operation) if operation.phase <= OperationPhase::Working => operation,
            other => return Err(ended(other)),
        };
        let work = &operation.spec.work;
        if operation.is_cancelled {
            let noun = work.noun();
            return Err(RequestError::Conflict(format!("the {noun} was cancelled")));
        }
        // The planner does not wait for the tasks of a failed node.
        for (name, node) in work.copies() {
            if state.node(node).is_none_or(|it| !it.responds()) {
                let hostname = state.volume_host(name, node);
                return Err(node_unreachable(&hostname, "it stopped responding"));
            }
        }
        Ok(())
    }

    /// Drops `work` once [`Self::check`] fails.
    pub(super) async fn while_wanted<T>(
        &self,
        work: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        let mut states = self.api.control.watch_state();
        let mut work = Box::pin(work);
        loop {
            let state = states.borrow_and_update().clone();
            self.check(&state)?;
            drop(state);
            tokio::select! {
                result = &mut work => return result,
                changed = states.changed() => changed.map_err(|_| ended(None))?,
            }
        }
    }

    /// Ends the work with its result, after which the planner starts the services.
    pub(super) async fn finish<T>(
        &self,
        result: Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let error = result.as_ref().err().map(ToString::to_string);
        let finished = self.advance(OperationStep::Finish { error }).await;
        result.and_then(|value| finished.map(|()| value))
    }
}

fn ended(operation: Option<&Arc<VolumeOperation>>) -> RequestError {
    let error = operation.and_then(|it| it.error.clone());
    RequestError::Conflict(error.unwrap_or_else(|| "the operation has ended".to_owned()))
}
