//! Resolution of a service's image, so that all nodes run the same one.

use swarmr_client::deploy;
use swarmr_spec::ServiceSpec;

use crate::connect::context::Context;

/// Pins the spec's image to a digest and adds its platforms. If the tag cannot be resolved, prints
/// a warning and leaves the image unchanged.
pub(super) async fn pin(context: &Context, spec: &mut ServiceSpec) {
    if let Err(why) = deploy::pin(&context.client, spec, |text| context.say(text)).await {
        context.say(&deploy::unpinned_warning(&why));
    }
}
