//! Asks a manager about the stack that is to replace a Docker Compose project of this node.

use async_trait::async_trait;
use swarmr_agent::StackOutcomes;
use swarmr_manager::peers::{ask, connect};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::import::StackOutcome;
use swarmr_state::assignment::ManagerAddr;

use super::attachments::{CONNECT_TIMEOUT, ManagerClient, RESPONSE_TIMEOUT};

#[async_trait]
impl StackOutcomes for ManagerClient {
    async fn outcome(&self, stack: &str) -> Option<StackOutcome> {
        let request = ControlRequest::StackOutcome {
            stack: stack.to_owned(),
        };
        let local = self.local.borrow().clone();
        if let Some(manager) = local {
            return match Box::pin(manager.answer(self.node, request)).await {
                ControlResponse::StackOutcome(outcome) => Some(outcome),
                _ => None,
            };
        }
        let managers = self.managers.borrow().clone();
        for ManagerAddr { node, addr } in managers {
            let response = async {
                connect(&self.pool, node, &addr, CONNECT_TIMEOUT).await?;
                ask(&self.pool, node, &addr, &request, RESPONSE_TIMEOUT).await
            };
            if let Ok(ControlResponse::StackOutcome(outcome)) = Box::pin(response).await {
                return Some(outcome);
            }
        }
        None
    }
}
