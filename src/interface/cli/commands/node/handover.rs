//! The handover of a node's images, for `node drain`, `node rm` and `leave`.

use std::time::Duration;

use swarmr_api_types::image::ImageHandover;

use crate::connect::context::Context;

/// The daemon waits 10 s in each request, so this allows more than the half hour that a copy may take.
const REQUESTS_MAX: usize = 200;
const REQUEST_DELAY: Duration = Duration::from_millis(500);

/// The warnings about the images that would be lost with a node.
#[must_use]
pub(crate) struct Handover(Vec<String>);

impl Handover {
    /// Has the images that only `node` has copied to other nodes. Without `wait`, slow copies are only
    /// started.
    pub(crate) async fn run(context: &Context, node: &str, wait: bool) -> Self {
        let mut handover = ImageHandover::default();
        for request in 0..REQUESTS_MAX {
            handover = context.client.hand_over_images(node).await;
            if !wait || !handover.is_copying {
                break;
            }
            if request == 0 {
                context.say("waiting for other nodes to receive the images that only this one has");
            }
            tokio::time::sleep(REQUEST_DELAY).await;
        }
        Self(handover.warnings)
    }

    pub(crate) fn warn(self, context: &Context) {
        for warning in self.0 {
            context.say(&format!("warning: {warning}"));
        }
    }
}
