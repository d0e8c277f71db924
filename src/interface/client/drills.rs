//! Requests for the drills of a stack.

use swarmr_api_types::drill::Drill;
use swarmr_api_types::protection::Requested;

use crate::{Client, ClientError, api};

impl Client {
    pub async fn request_drill(&self, stack: &str) -> Result<Requested, ClientError> {
        self.call(api::stacks::request_drill(stack)).await
    }

    pub async fn drill(&self, stack: &str) -> Result<Drill, ClientError> {
        self.call(api::stacks::drill(stack)).await
    }
}
