//! The state against which callers are identified.

use std::sync::Arc;
use std::time::Duration;

use swarmr_control::request::RequestContext;
use swarmr_state::State;
use tokio::time::timeout;

/// Deadline for confirming with a quorum that a client or user is still valid.
const IDENTITY_DEADLINE: Duration = Duration::from_secs(2);

/// Returns the state in which to look up a caller. It contains the removals that any manager has
/// acknowledged. Without a quorum it is the local state, so that an outage locks nobody out.
pub async fn identity_state(context: &RequestContext) -> Arc<State> {
    match timeout(IDENTITY_DEADLINE, context.control.read()).await {
        Ok(Ok(state)) => state,
        _ => context.control.local_state(),
    }
}
