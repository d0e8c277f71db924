//! Answers what a release asks before it replaces tasks.

use swarmr_protocol::slot::{SlotRequest, SlotResponse};
use swarmr_runtime::RuntimeError;

use super::Agent;

impl Agent {
    pub async fn serve_slots(&self, request: SlotRequest) -> Result<SlotResponse, RuntimeError> {
        match request {
            SlotRequest::ImageVolumes { reference, pull } => {
                self.inspector.volumes_of(&reference, pull).await
            }
            SlotRequest::Container(id) => {
                let data = self.volumes.container_data(&id).await;
                data.map(SlotResponse::Container)
            }
            SlotRequest::Adopt(adoption) => {
                let adopted = self.volumes.adopt(adoption).await;
                adopted.map(|()| SlotResponse::Adopted)
            }
        }
    }
}
