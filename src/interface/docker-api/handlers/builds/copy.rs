//! The last step of a build, after which the image survives the loss of its builder.

use std::time::Duration;

use swarmr_api_types::build::{BuildEvent, BuiltImage};
use swarmr_builder::EventSender;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::context::Api;

/// A longer wait shows its reason.
const QUIET_WAIT: Duration = Duration::from_secs(1);

/// A failure is only a warning, because a fix must be deployable while the other nodes are down or full.
pub(super) async fn to_second_node(
    api: &Api,
    image: BuiltImage,
    namespace: &str,
    events: &EventSender,
) -> BuiltImage {
    let reference = image.reference.clone();
    let (progress, mut lines) = watch::channel(String::new());
    let mut copying = api
        .control
        .built_images()
        .copy_build(&reference, namespace, progress);
    let copied = match timeout(QUIET_WAIT, &mut copying).await {
        Ok(copied) => copied,
        Err(_) => {
            let mut line = "copying the image to another node".to_owned();
            loop {
                events.send(BuildEvent::Output { line }).await;
                tokio::select! {
                    copied = &mut copying => break copied,
                    Ok(()) = lines.changed() => {}
                }
                line = lines.borrow_and_update().clone();
            }
        }
    };
    if let Err(error) = copied {
        let message = format!(
            "the image is only on node {}, and would be lost with it: {error}",
            image.node
        );
        events.send(BuildEvent::Warning { message }).await;
    }
    image
}
