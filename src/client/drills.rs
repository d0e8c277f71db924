//! Requests for the drills of a stack.

use swarmr_api_types::drill::Drill;
use swarmr_api_types::protection::Requested;

use crate::error::decode;
use crate::{Client, ClientError, target};

impl Client {
    pub async fn request_drill(&self, stack: &str) -> Result<Requested, ClientError> {
        let target = drill_target(stack);
        decode(&target, &self.post_empty(&target).await?)
    }

    pub async fn drill(&self, stack: &str) -> Result<Drill, ClientError> {
        self.get(&drill_target(stack)).await
    }
}

fn drill_target(stack: &str) -> String {
    target(&["swarmr", "v1", "stacks", stack, "drill"], &[])
}
