//! Resolves the image tags of a stack to digests.

use std::time::Duration;

use futures::future::join_all;
use swarmr_api_types::Service;
use swarmr_api_types::image::ResolvedImage;
use swarmr_compose::IMAGE;
use swarmr_compose::compare::is_pinned_form;
use swarmr_spec::extension::TaskContainer;
use swarmr_spec::service::Platform;
use swarmr_spec::{ServiceSpec, image};
use tokio::time::timeout;

use super::builds::BuiltImages;
use super::{ChangeLog, DeployOptions};
use crate::{Client, api};

/// The policy for resolving image tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResolvePolicy {
    Always,
    /// Only if the image in the Compose file has changed.
    Changed,
    Never,
}

/// Deadline for resolving a tag. It exceeds the daemon's own registry timeout, so that the client
/// receives the daemon's error instead of timing out first.
pub const RESOLVE_DEADLINE: Duration = Duration::from_secs(240);
/// Deadline for looking up the platforms of an image that already has a digest.
const PLATFORMS_DEADLINE: Duration = Duration::from_secs(5);
/// Delay before the command reports that it is waiting for a registry.
const NOTICE_AFTER: Duration = Duration::from_secs(5);

/// Pins the images of `spec` to their digests and records their platforms. Warnings go to `notify`. The
/// error explains why the main container's tag cannot be resolved.
pub async fn pin(
    client: &Client,
    spec: &mut ServiceSpec,
    notify: impl Fn(&str),
) -> Result<(), String> {
    let pinned = pin_main(client, spec, &notify).await;
    pin_others(client, spec, |_| true, &notify).await;
    pinned
}

/// Pins the images of the `Swarmr.Containers` that `should_pin` selects, and leaves only the platforms that
/// they support too.
async fn pin_others(
    client: &Client,
    spec: &mut ServiceSpec,
    should_pin: impl Fn(&TaskContainer) -> bool,
    notify: impl Fn(&str),
) {
    let main = &spec.task_template.container_spec.image;
    // The credentials are those of the main image's registry, and must not reach another one.
    let anonymous = Client {
        secret: None,
        ..client.clone()
    };
    for container in spec.swarmr.iter_mut().flat_map(|it| &mut it.containers) {
        if !should_pin(container) {
            continue;
        }
        let image = &mut container.container_spec.image;
        let shares_registry = image::registry(image) == image::registry(main);
        let mut single_image_spec = ServiceSpec::default();
        single_image_spec
            .task_template
            .container_spec
            .image
            .clone_from(image);
        let client = if shares_registry { client } else { &anonymous };
        if let Err(reason) = pin_main(client, &mut single_image_spec, &notify).await {
            notify(&unpinned_warning(&reason));
        }
        let supported = single_image_spec.task_template.placement().platforms;
        *image = single_image_spec.task_template.container_spec.image;
        let Some(placement) = spec.task_template.placement.as_mut() else {
            continue;
        };
        let is_supported = |it: &Platform| supported.contains(it);
        if placement.platforms.iter().any(is_supported) {
            placement.platforms.retain(is_supported);
        } else if !supported.is_empty() && !placement.platforms.is_empty() {
            notify(&format!(
                "warning: images {main} and {image} have no platform in common"
            ));
        }
    }
}

async fn pin_main(
    client: &Client,
    spec: &mut ServiceSpec,
    notify: impl Fn(&str),
) -> Result<(), String> {
    let name = spec.task_template.container_spec.image.clone();
    let resolve = api::images::resolve(&name)
        .query(&[("warnings", "true")])
        .decode_as::<ResolvedImage>();
    if name.contains('@') {
        let client = client.with_deadline(PLATFORMS_DEADLINE);
        // The digest already identifies the image, so a registry error is harmless.
        if let Ok(resolved) = client.call(resolve).await {
            resolved.pin(spec);
        }
        return Ok(());
    }
    let client = client.with_deadline(RESOLVE_DEADLINE);
    let mut request = std::pin::pin!(client.call(resolve));
    let reply = match timeout(NOTICE_AFTER, &mut request).await {
        Ok(reply) => reply,
        Err(_) => {
            let registry = image::registry(&name);
            notify(&format!(
                "waiting for registry {registry} to resolve {name}"
            ));
            request.await
        }
    };
    let resolved = reply.map_err(|error| format!("cannot resolve image {name}: {error}"))?;
    for warning in &resolved.warnings {
        notify(&format!("warning: {warning}"));
    }
    resolved.pin(spec);
    Ok(())
}

/// Returns the warning for a service whose image tag could not be resolved to a digest.
pub fn unpinned_warning(reason: &str) -> String {
    format!(
        "warning: {reason}; each node resolves the tag itself, so nodes may run different images"
    )
}

/// Pins the images of `services` concurrently. `existing` holds the stack's deployed services.
pub(super) async fn pin_all(
    options: &DeployOptions<'_>,
    services: &mut [ServiceSpec],
    existing: &[Service],
    built: &BuiltImages,
    change_log: &ChangeLog<'_>,
) {
    let each = services.iter_mut().enumerate();
    let each = each.map(|(index, spec)| async move {
        let previous = existing
            .iter()
            .find(|service| service.spec.name == spec.name);
        let client = match options.logins.get(index).and_then(Option::as_ref) {
            Some(login) => options.client.with_login(login),
            None => options.client.clone(),
        };
        let explicit = spec.task_template.placement.clone();
        let explicit = explicit.filter(|it| !it.platforms.is_empty());
        let is_built = built.contains(&spec.task_template.container_spec.image);
        if !is_built && options.resolve.should_resolve(spec, previous) {
            pin_stack_service(&client, spec, previous, change_log).await;
        }
        let should_pin = |container: &TaskContainer| {
            !built.contains(&container.container_spec.image)
                && options.resolve.should_resolve_other(container, previous)
        };
        pin_others(&client, spec, should_pin, |text| change_log.say(text)).await;
        if explicit.is_some() {
            spec.task_template.placement = explicit;
        }
        built.constrain(spec, change_log);
    });
    join_all(each).await;
}

impl ResolvePolicy {
    fn should_resolve(self, spec: &ServiceSpec, previous: Option<&Service>) -> bool {
        let written = |spec: &ServiceSpec| spec.labels.get(IMAGE).cloned();
        match self {
            Self::Always => true,
            Self::Changed => {
                previous.is_none_or(|previous| written(&previous.spec) != written(spec))
            }
            Self::Never => false,
        }
    }

    fn should_resolve_other(self, container: &TaskContainer, previous: Option<&Service>) -> bool {
        let image = &container.container_spec.image;
        let deployed = previous
            .into_iter()
            .flat_map(|it| it.spec.other_containers());
        let mut deployed = deployed
            .filter(|it| it.name == container.name)
            .map(|it| &it.container_spec.image);
        match self {
            Self::Always => true,
            Self::Changed => !deployed.any(|it| it == image || is_pinned_form(it, image)),
            Self::Never => false,
        }
    }
}

/// Pins the image of one service of a stack. `previous` is the currently deployed service.
async fn pin_stack_service(
    client: &Client,
    spec: &mut ServiceSpec,
    previous: Option<&Service>,
    change_log: &ChangeLog<'_>,
) {
    let name = spec.task_template.container_spec.image.clone();
    let written = spec.task_template.placement.clone();
    let previous = previous.map(|previous| &previous.spec.task_template);
    if let Err(reason) = pin_main(client, spec, |text| change_log.say(text)).await {
        let running = previous.map(|previous| previous.container_spec.image.as_str());
        let is_pinned = |image: &&str| image.starts_with(&format!("{name}@"));
        change_log.say(&match running.filter(is_pinned) {
            Some(image) => format!("warning: {reason}; service {} keeps {image}", spec.name),
            None => unpinned_warning(&reason),
        });
        return;
    }
    // If the image is unchanged, do not add platforms: that alone would count as an update, and
    // would run a job again.
    let is_unchanged = previous.is_some_and(|previous| {
        previous.container_spec.image == spec.task_template.container_spec.image
            && previous.placement().platforms.is_empty()
    });
    if is_unchanged {
        spec.task_template.placement = written;
    }
}
