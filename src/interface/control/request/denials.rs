//! Records denied requests in the audit log.
//!
//! Only a few are committed per second, so that a client cannot overload the managers or evict
//! other records by sending forbidden requests. Those that are dropped still appear in this
//! manager's log.

use std::net::IpAddr;

use swarmr_spec::OperationId;
use swarmr_state::command::origin::{Origin, Refusal};

use super::RequestContext;
use super::audit_queue::shortened;

/// Capacity of the queue. Further denials are dropped.
pub(crate) const QUEUE_CAPACITY: usize = 64;
/// Maximum number of denials in one proposal.
pub(crate) const BATCH: usize = 16;

impl RequestContext {
    /// Queues an audit record stating that client `by`, at address `from`, was denied a request.
    pub fn record_denial(&self, (by, from): (String, IpAddr), request: &str, why: &str) {
        let Some(manager) = self.here() else { return };
        let refusal = Refusal {
            origin: Origin {
                operation: OperationId::fresh(self.control.now(), self.control.fresh_id()),
                digest: 0,
                by,
                from: from.to_string(),
                manager,
            },
            request: shortened(request),
            why: shortened(why),
        };
        // If the queue is full, the record is dropped, but the denial still appears in the daemon's
        // log.
        let _ = self.denials.try_send(refusal);
    }
}
