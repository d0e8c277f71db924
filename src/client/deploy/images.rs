//! Resolves the image tags of a stack to digests.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarmr_api_types::Service;
use swarmr_api_types::image::ResolvedImage;
use swarmr_compose::IMAGE;
use swarmr_spec::{ServiceSpec, image};
use tokio::time::timeout;

use super::{ChangeLog, DeployOptions};
use crate::{Client, target};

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

/// Pins the image of `spec` to its digest and records its platforms. Warnings go to `say`. The error
/// explains why the tag cannot be resolved.
pub async fn pin(
    client: &Client,
    spec: &mut ServiceSpec,
    say: impl Fn(&str),
) -> Result<(), String> {
    let name = spec.task_template.container_spec.image.clone();
    let target = target(&["distribution", &name, "json"], &[("warnings", "true")]);
    if name.contains('@') {
        let client = client.with_deadline(PLATFORMS_DEADLINE);
        // The digest already identifies the image, so a registry error is harmless.
        if let Ok(resolved) = client.get::<ResolvedImage>(&target).await {
            resolved.pin(spec);
        }
        return Ok(());
    }
    let client = client.with_deadline(RESOLVE_DEADLINE);
    let mut request = std::pin::pin!(client.get::<ResolvedImage>(&target));
    let reply = match timeout(NOTICE_AFTER, &mut request).await {
        Ok(reply) => reply,
        Err(_) => {
            let registry = image::registry(&name);
            say(&format!(
                "waiting for registry {registry} to resolve {name}"
            ));
            request.await
        }
    };
    let resolved = reply.map_err(|error| format!("cannot resolve image {name}: {error}"))?;
    for warning in &resolved.warnings {
        say(&format!("warning: {warning}"));
    }
    resolved.pin(spec);
    Ok(())
}

/// Returns the warning for a service whose image tag could not be resolved to a digest.
pub fn unpinned_warning(why: &str) -> String {
    format!("warning: {why}; each node resolves the tag itself, so nodes may run different images")
}

/// Pins the images of `services` concurrently. Returns a client for each service name, which sends that service's
/// registry credentials. `existing` holds the stack's deployed services.
pub(super) async fn pin_all(
    order: &DeployOptions<'_>,
    services: &mut [ServiceSpec],
    existing: &[Service],
    journal: &ChangeLog<'_>,
) -> BTreeMap<String, Client> {
    let each = services.iter_mut().enumerate();
    let each = each.map(|(place, spec)| async move {
        let previous = existing
            .iter()
            .find(|service| service.spec.name == spec.name);
        let client = match order.logins.get(place).and_then(Option::as_ref) {
            Some(login) => order.client.with_login(login),
            None => order.client.clone(),
        };
        if order.resolve.should_resolve(spec, previous) {
            pin_member(&client, spec, previous, journal).await;
        }
        (spec.name.clone(), client)
    });
    join_all(each).await.into_iter().collect()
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
}

/// Pins the image of one service of a stack. `previous` is the currently deployed service.
async fn pin_member(
    client: &Client,
    spec: &mut ServiceSpec,
    previous: Option<&Service>,
    journal: &ChangeLog<'_>,
) {
    let name = spec.task_template.container_spec.image.clone();
    let written = spec.task_template.placement.clone();
    let previous = previous.map(|previous| &previous.spec.task_template);
    if let Err(why) = pin(client, spec, |text| journal.say(text)).await {
        let running = previous.map(|previous| previous.container_spec.image.as_str());
        let is_pinned = |image: &&str| image.starts_with(&format!("{name}@"));
        journal.say(&match running.filter(is_pinned) {
            Some(image) => format!("warning: {why}; service {} keeps {image}", spec.name),
            None => unpinned_warning(&why),
        });
        return;
    }
    let is_explicit = written.as_ref().is_some_and(|it| !it.platforms.is_empty());
    // If the image is unchanged, do not add platforms: that alone would count as an update, and
    // would run a job again.
    let is_unchanged = previous.is_some_and(|previous| {
        previous.container_spec.image == spec.task_template.container_spec.image
            && previous.placement().platforms.is_empty()
    });
    if is_explicit || is_unchanged {
        spec.task_template.placement = written;
    }
}
