//! The context of the handlers.

mod image_descriptions;
mod image_warnings;
mod policy;

use std::ops::Deref;
use std::sync::Arc;

use swarmr_control::request::RequestContext;
use swarmr_control::request::caller::Caller;
use swarmr_engine_client::Engine;
use swarmr_logs::LogContext;
use swarmr_spec::NodeId;

use self::image_descriptions::Descriptions;
use self::image_warnings::PendingWarnings;
pub(crate) use self::policy::PolicyState;
use crate::http::request_metrics::Requests;

/// The context of a handler: the caller's `RequestContext`, plus the state that only the Docker API
/// needs.
#[derive(Debug, Clone)]
pub struct Api {
    pub request: RequestContext,
    pub engine: Arc<Engine>,
    /// Counters of completed requests.
    pub(crate) requests: Arc<Requests>,
    pub(crate) image_warnings: Arc<PendingWarnings>,
    pub(crate) image_descriptions: Arc<Descriptions>,
}

impl Api {
    pub(crate) fn logs(&self) -> LogContext {
        LogContext {
            request: self.request.clone(),
            engine: self.engine.clone(),
        }
    }

    /// Returns this node's ID if the caller's container operations cover the whole cluster. Returns
    /// `None` if the caller is a task, because tools such as Portainer run an agent on each node
    /// and merge the container lists themselves.
    pub(crate) fn local_node_if_cluster_wide(&self) -> Option<NodeId> {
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
