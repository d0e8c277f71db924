//! Sends a node's requests about standalone containers to a manager.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use swarmr_agent::network::standalone::{AttachmentRegistry, Tracker};
use swarmr_control::daemon::StandaloneControl;
use swarmr_manager::Manager;
use swarmr_manager::peers::{ask, connect};
use swarmr_net::quic::Pool;
use swarmr_protocol::attachment::{AttachError, OverlayAddress, ReservedAttachment};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_spec::NodeId;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::objects::standalone::{AttachRequest, AttachmentChanges};
use swarmr_state::{Rejected, Reply};
use tokio::sync::watch;

/// A manager that cannot be reached in this time is skipped.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Deadline for a manager's response. It is long enough for a leader election.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to the local manager, or else to the first manager that responds.
#[derive(Debug, Clone)]
pub(crate) struct ManagerClient {
    pub(crate) node: NodeId,
    pub(crate) pool: Pool,
    pub(crate) local: watch::Receiver<Option<Arc<Manager>>>,
    pub(crate) managers: watch::Receiver<Vec<ManagerAddr>>,
}

impl ManagerClient {
    /// Sends a request to a manager. Reserving and changing attachments are both idempotent, so a
    /// request whose outcome is unknown is retried on the next manager.
    async fn send(&self, request: ControlRequest) -> Result<(), AttachError> {
        let local = self.local.borrow().clone();
        if let Some(manager) = local {
            return outcome(Box::pin(manager.answer(self.node, request)).await);
        }
        let managers = self.managers.borrow().clone();
        let mut result = Err(unavailable("no manager is known"));
        for ManagerAddr { node, addr } in managers {
            let response = async {
                connect(&self.pool, node, &addr, CONNECT_TIMEOUT).await?;
                ask(&self.pool, node, &addr, &request, RESPONSE_TIMEOUT).await
            };
            result = Box::pin(response)
                .await
                .map_err(unavailable)
                .and_then(outcome);
            if !matches!(result, Err(AttachError::Unavailable(_))) {
                break;
            }
        }
        result
    }
}

#[async_trait]
impl AttachmentRegistry for ManagerClient {
    async fn reserve(&self, request: AttachRequest) -> Result<(), AttachError> {
        self.send(ControlRequest::ReserveAttachment(request)).await
    }

    async fn change(&self, changes: AttachmentChanges) -> Result<(), AttachError> {
        self.send(ControlRequest::ChangeAttachments(changes)).await
    }
}

/// The node's standalone containers as the API sees them.
pub(crate) struct Attachments {
    pub(crate) tracker: Arc<Tracker>,
    pub(crate) managers: ManagerClient,
}

#[async_trait]
impl StandaloneControl for Attachments {
    async fn reserve(&self, request: AttachRequest) -> Result<ReservedAttachment, AttachError> {
        self.tracker.reserve(&self.managers, request).await
    }

    fn name_servers(&self, overlay: &OverlayAddress, requested: &[String]) -> Vec<String> {
        self.tracker.name_servers(overlay, requested)
    }

    async fn refresh(&self) {
        self.tracker.refresh().await;
    }
}

fn outcome(response: ControlResponse) -> Result<(), AttachError> {
    match response {
        ControlResponse::Proposed { reply, .. } => match reply {
            Reply::Rejected(Rejected::NotFound { .. }) => Err(AttachError::NoSuchNetwork),
            Reply::Rejected(rejected) => Err(AttachError::Rejected(rejected)),
            _ => Ok(()),
        },
        ControlResponse::Refused(reason) | ControlResponse::Unknown(reason) => {
            Err(unavailable(reason))
        }
        other => Err(unavailable(format!("unexpected response {other:?}"))),
    }
}

fn unavailable(reason: impl ToString) -> AttachError {
    let reason = reason.to_string();
    AttachError::Unavailable(format!(
        "cannot attach a container without a manager: {reason}"
    ))
}
