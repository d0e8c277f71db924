//! Resolution of a service's image, so that all nodes run the same one.

use swarmr_client::deploy;
use swarmr_spec::ServiceSpec;

use crate::connect::context::Context;
use crate::connect::login;
use crate::output::failure::Failure;

/// Pins the spec's image to a digest and adds its platforms. If the tag cannot be resolved, prints
/// a warning and leaves the image unchanged.
pub(super) async fn pin(context: &Context, spec: &mut ServiceSpec) {
    if let Err(unresolved) =
        deploy::pin(&context.client, spec, false, |text| context.say(text)).await
    {
        context.say(&deploy::unpinned_warning(&unresolved.reason));
    }
}

/// Pins the image of a container other than the main one. `context` must carry no credentials,
/// because the image may be in another registry.
pub(super) async fn pin_additional_image(
    context: &Context,
    image: &mut String,
    with_registry_auth: bool,
) -> Result<(), Failure> {
    let login = if with_registry_auth {
        login::find_for_image(image).await?
    } else {
        None
    };
    let context = &login.map_or_else(|| context.clone(), |it| context.with_login(&it));
    let mut spec = ServiceSpec::default();
    spec.task_template.container_spec.image.clone_from(image);
    pin(context, &mut spec).await;
    *image = spec.task_template.container_spec.image;
    Ok(())
}
