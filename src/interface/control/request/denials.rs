//! Records denied requests in the audit log.
//!
//! Only a few are committed per second, so that a client cannot overload the managers or evict
//! other records by sending forbidden requests. Those that are dropped still appear in this
//! manager's log.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_spec::OperationId;
use swarmr_state::Op;
use swarmr_state::command::origin::{Origin, Refusal};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::RequestContext;
use crate::daemon::Control;

/// Capacity of the queue. Further denials are dropped.
pub(crate) const QUEUE_CAPACITY: usize = 64;
/// Maximum length of a recorded request or reason.
const MAX_CHARACTERS: usize = 300;
/// Maximum number of denials in one proposal.
const BATCH: usize = 16;
const PAUSE: Duration = Duration::from_secs(1);
/// Retry delay while there is no quorum.
const RETRY: Duration = Duration::from_secs(5);

impl RequestContext {
    /// Queues an audit record stating that client `by`, at address `from`, was denied a request.
    pub fn record_denial(&self, (by, from): (String, IpAddr), request: &str, why: &str) {
        let Some(manager) = self.here() else { return };
        let short = |text: &str| text.chars().take(MAX_CHARACTERS).collect();
        let refusal = Refusal {
            origin: Origin {
                operation: OperationId::fresh(self.control.now(), self.control.fresh_id()),
                digest: 0,
                by,
                from: from.to_string(),
                manager,
            },
            request: short(request),
            why: short(why),
        };
        // If the queue is full, the record is dropped, but the denial still appears in the daemon's
        // log.
        let _ = self.denials.try_send(refusal);
    }
}

/// Returns whether an error is transient. A node that is no longer a manager must give up, or it
/// could commit the records to another cluster later.
const fn is_transient(error: &ProposeError) -> bool {
    matches!(
        error,
        ProposeError::Unknown(_) | ProposeError::Unavailable(Unavailable::NoQuorum(_))
    )
}

/// Commits queued denials until the server shuts down.
pub(crate) async fn commit(
    mut refusals: mpsc::Receiver<Refusal>,
    control: Arc<dyn Control>,
    shutdown: CancellationToken,
) {
    let committing = async {
        let mut batch = Vec::new();
        while refusals.recv_many(&mut batch, BATCH).await > 0 {
            // Each record has an operation ID, so a retry does not store it twice.
            while let Err(error) = control.propose(Op::NoteRefusals(batch.clone()), None).await {
                tracing::debug!(%error, "failed to record denied requests in the audit log");
                if !is_transient(&error) {
                    break;
                }
                sleep(RETRY).await;
            }
            batch.clear();
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = committing => {}
    }
}
