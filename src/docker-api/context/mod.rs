//! The context of the handlers.

mod image_warnings;
mod policy;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use swarmr_control::request::RequestContext;
use swarmr_control::request::caller::Caller;
use swarmr_spec::NodeId;
use swarmr_state::State;
use tokio::time::timeout;

use self::image_warnings::PendingWarnings;
pub(crate) use self::policy::PolicyState;
use crate::engine::Engine;
use crate::http::request_metrics::Requests;

/// Deadline for confirming with a quorum that a client or user is still valid.
const IDENTITY_DEADLINE: Duration = Duration::from_secs(2);

/// The context of a handler: the caller's `RequestContext`, plus the state that only the Docker API
/// needs.
#[derive(Debug, Clone)]
pub struct Api {
    pub request: RequestContext,
    pub engine: Arc<Engine>,
    /// Counters of completed requests.
    pub(crate) requests: Arc<Requests>,
    pub(crate) image_warnings: Arc<PendingWarnings>,
}

/// Returns the state in which to look up a caller. It contains the removals that any manager has
/// acknowledged. Without a quorum it is the local state, so that an outage locks nobody out.
pub async fn identity_state(context: &RequestContext) -> Arc<State> {
    match timeout(IDENTITY_DEADLINE, context.control.read()).await {
        Ok(Ok(state)) => state,
        _ => context.control.local_state(),
    }
}

impl Api {
    pub(crate) async fn identity_state(&self) -> Arc<State> {
        identity_state(self).await
    }

    /// Returns this node's ID if the caller's container operations cover the whole cluster. Returns
    /// `None` if the caller is a task, because tools such as Portainer run an agent on each node
    /// and merge the container lists themselves.
    pub(crate) fn here_if_cluster_wide(&self) -> Option<NodeId> {
        self.here()
            .filter(|_| !matches!(self.caller, Caller::Task { .. }))
    }
}

impl Deref for Api {
    type Target = RequestContext;

    fn deref(&self) -> &RequestContext {
        &self.request
    }
}
