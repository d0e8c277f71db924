//! Makes cluster time follow the leader's wall clock when that jumps.

use swarmr_spec::Nanos;
use swarmr_state::{Op, State};

use crate::store::Store;

#[derive(Debug, Default)]
pub(super) struct ClockJumps {
    /// The jump that was logged and is not applied yet.
    logged: Option<Nanos>,
    /// Whether the last proposal failed, and so may still be committed.
    may_be_committed: bool,
}

impl ClockJumps {
    /// Commits a jump if there was one. Returns whether `state` can be planned on. A plan contains
    /// timestamps, so it must not be committed after a jump that it has not seen.
    pub(super) async fn settle(&mut self, store: &Store, state: &State) -> bool {
        let jump = store.clock().jump(state);
        let logged = std::mem::replace(&mut self.logged, jump);
        if let Some(by) = jump.filter(|_| jump != logged) {
            tracing::warn!(
                %by,
                "the clock jumped, or differs from the previous leader's; delays and deadlines keep their remaining time"
            );
        }
        if jump.is_none() && !self.may_be_committed {
            return true;
        }
        let offset = state.clock_offset().0;
        let offset = Nanos(offset.saturating_add(jump.unwrap_or_default().0));
        let proposed = store.propose_local(Op::SetClockOffset(offset)).await;
        self.may_be_committed = proposed.is_err();
        match proposed {
            Ok(_) => self.logged = None,
            Err(error) => tracing::debug!(?error, "cannot commit a jump of the clock"),
        }
        false
    }
}
