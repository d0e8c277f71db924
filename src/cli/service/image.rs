//! Resolution of a service's image, so that all nodes run the same one.

use crate::cli::context::Context;
use crate::deploy;
use crate::spec::ServiceSpec;

/// Adds the digest and the platforms of its image to a spec. If the tag cannot be resolved, it stays as
/// it is, with a warning.
pub(super) async fn pin(context: &Context, spec: &mut ServiceSpec) {
    if let Err(why) = deploy::pin(&context.client, spec, |text| context.say(text)).await {
        context.say(&deploy::unpinned_warning(&why));
    }
}
