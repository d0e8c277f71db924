//! The context of the handlers.

mod image_warnings;

use std::ops::Deref;
use std::sync::Arc;

use swarmr_control::request::RequestContext;
use swarmr_control::request::caller::Caller;
use swarmr_spec::NodeId;

use self::image_warnings::PendingWarnings;
use crate::engine::Engine;
use crate::http::request_metrics::Requests;

/// A caller's access to the cluster, extended by what only Docker's API needs.
#[derive(Debug, Clone)]
pub struct Api {
    pub request: RequestContext,
    pub engine: Arc<Engine>,
    /// Counters of completed requests.
    pub(crate) requests: Arc<Requests>,
    pub(crate) image_warnings: Arc<PendingWarnings>,
}

impl Api {
    /// Returns this node's ID, if the caller's container operations extend to other nodes. A task's
    /// do not: tools such as Portainer run an agent on each node and join the lists themselves.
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
