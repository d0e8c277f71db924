//! The write that begins a release. Each of its operations is authorized and admitted like a request of its
//! own, against the state that those before it lead to.

use std::sync::Arc;

use swarmr_spec::secret::SecretPayload;
use swarmr_state::command::{ReleaseCommit, ReleaseStep};
use swarmr_state::encoding::codec;
use swarmr_state::objects::release::{ReleaseChange, ReleaseOrigin};
use swarmr_state::{Op, Reply, State};

use super::caller::Forbidden;
use super::{RequestContext, WriteError};
use crate::admission::{self, AdmissionError};
use crate::compute;

/// A larger commit is staged in parts of this size, which do not hold up Raft's heartbeats.
const PART_BYTES: usize = 2 << 20;

impl RequestContext {
    /// Checks that the caller may add to a stack's history.
    pub fn authorize_stack(&self, stack: &str, state: &State) -> Result<(), Forbidden> {
        let record = ReleaseChange::Create {
            stack: stack.to_owned(),
            author: self.caller.name(),
            origin: ReleaseOrigin::Deploy(Arc::default()),
            since: state.index(),
        };
        self.authorize_in(state, &Op::ChangeRelease(Box::new(record)))
    }

    /// Checks that a commit would be accepted in `state`, which must be that of the whole cluster.
    pub fn check_release(&self, commit: &ReleaseCommit, state: &State) -> Result<(), WriteError> {
        self.authorize_stack(&commit.stack, state)?;
        // Superseding a release takes over its changes, and may roll them back.
        let superseded = state.active_release(&commit.stack).into_iter();
        for id in superseded.flat_map(|it| &it.progress.changed) {
            self.authorize_in(state, &Op::RemoveService { id: *id })?;
        }
        let simulated = state.simulate_release(commit, &mut |op, state| {
            self.authorize_in(state, op)?;
            Ok(admission::check(op, state)?)
        });
        match simulated {
            Ok(next) => Ok(admission::releases::check_commit(commit, state, &next)?),
            Err(WriteError::Rejected(rejected)) => Err(self.conceal_rejection(rejected).into()),
            Err(error) => Err(error),
        }
    }

    /// Checks a commit that an operation will apply. It cannot be staged in parts.
    pub async fn check_deferred_release(
        &self,
        commit: &ReleaseCommit,
        state: &State,
    ) -> Result<(), WriteError> {
        compute::run(|| self.check_release(commit, state)).await?;
        self.check_released_images(commit, state).await?;
        if codec::encode(commit).is_ok_and(|it| it.len() <= PART_BYTES) {
            return Ok(());
        }
        let message = format!(
            "the changes of stack {} exceed {} MiB; apply them first, and replace the data afterwards",
            commit.stack,
            PART_BYTES >> 20
        );
        Err(AdmissionError::Refused(message).into())
    }

    /// Checks a commit against `state`, from which it was planned, and proposes it.
    pub async fn propose_release(
        &self,
        mut commit: ReleaseCommit,
        state: &State,
    ) -> Result<Reply, WriteError> {
        commit.seen = state.index();
        compute::run(|| self.check_release(&commit, state)).await?;
        self.check_released_images(&commit, state).await?;
        let write = self.write.clone().unwrap_or_else(|| self.new_write(None));
        let encoded = codec::encode(&commit).map_err(|error| {
            AdmissionError::Refused(format!("cannot encode the release: {error}"))
        })?;
        let step = if encoded.len() <= PART_BYTES {
            ReleaseStep::Commit(commit)
        } else {
            // A retry of the request must not mix its parts with these.
            let id = self.new_write(None).id();
            for (number, part) in (0..).zip(encoded.chunks(PART_BYTES)) {
                let part = SecretPayload::new(part.to_vec());
                self.commit(ReleaseStep::Stage { id, number, part }.into(), None, &write)
                    .await?;
            }
            let is_rollback = matches!(commit.origin, ReleaseOrigin::Rollback { .. });
            ReleaseStep::CommitStaged {
                id,
                stack: commit.stack,
                is_rollback,
            }
        };
        let op = step.into();
        let origin = self.origin(&op, &write);
        self.commit(op, origin, &write).await
    }
}
