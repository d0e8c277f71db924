//! Which images the names in a stack's files mean.

use std::time::Duration;

use futures::future::join_all;
use swarmr_api_types::Service;
use swarmr_api_types::image::ResolvedImage;
use swarmr_compose::IMAGE;
use swarmr_spec::{ServiceSpec, image};
use tokio::time::timeout;

use super::{Journal, Order};
use crate::{Client, target};

/// Which names of images are looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    Always,
    /// Where a file names another one than before.
    Changed,
    Never,
}

/// Longer than the daemon waits for a registry, so that its explanation arrives.
pub const RESOLVE_DEADLINE: Duration = Duration::from_secs(240);
/// For an image that has a digest already, of which only the platforms are missing.
const PLATFORMS_DEADLINE: Duration = Duration::from_secs(5);
/// After this time the user is told what the command waits for.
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
        // The image is certain without the registry.
        if let Ok(resolved) = client.get::<ResolvedImage>(&target).await {
            resolved.pin(spec);
        }
        return Ok(());
    }
    let client = client.with_deadline(RESOLVE_DEADLINE);
    let mut request = std::pin::pin!(client.get::<ResolvedImage>(&target));
    let answer = match timeout(NOTICE_AFTER, &mut request).await {
        Ok(answer) => answer,
        Err(_) => {
            let registry = image::registry(&name);
            say(&format!(
                "waiting for registry {registry} to resolve {name}"
            ));
            request.await
        }
    };
    let resolved = answer.map_err(|error| format!("cannot resolve image {name}: {error}"))?;
    for warning in &resolved.warnings {
        say(&format!("warning: {warning}"));
    }
    resolved.pin(spec);
    Ok(())
}

/// The warning for a service whose image stays without a digest.
pub fn unpinned_warning(why: &str) -> String {
    format!("warning: {why}; each node resolves the tag itself, so nodes may run different images")
}

/// Writes down which images `services` run from now on, all at once. Gives for each the client whose requests
/// carry its login. `there` are the stack's services as they are.
pub(super) async fn settle(
    order: &Order<'_>,
    services: &mut [ServiceSpec],
    there: &[Service],
    journal: &Journal<'_>,
) -> Vec<Client> {
    let each = services.iter_mut().enumerate();
    let each = each.map(|(place, spec)| async move {
        let former = there.iter().find(|service| service.spec.name == spec.name);
        let client = match order.logins.get(place).and_then(Option::as_ref) {
            Some(login) => order.client.with_login(login),
            None => order.client.clone(),
        };
        if order.resolve.asks_for(spec, former) {
            pin_member(&client, spec, former, journal).await;
        }
        client
    });
    join_all(each).await
}

impl When {
    fn asks_for(self, spec: &ServiceSpec, former: Option<&Service>) -> bool {
        let written = |spec: &ServiceSpec| spec.labels.get(IMAGE).cloned();
        match self {
            Self::Always => true,
            Self::Changed => former.is_none_or(|former| written(&former.spec) != written(spec)),
            Self::Never => false,
        }
    }
}

/// Pins one service of a stack. `former` is the service as it is deployed.
async fn pin_member(
    client: &Client,
    spec: &mut ServiceSpec,
    former: Option<&Service>,
    journal: &Journal<'_>,
) {
    let name = spec.task_template.container_spec.image.clone();
    let written = spec.task_template.placement.clone();
    let former = former.map(|former| &former.spec.task_template);
    if let Err(why) = pin(client, spec, |text| journal.say(text)).await {
        let running = former.map(|former| former.container_spec.image.as_str());
        let is_pinned = |image: &&str| image.starts_with(&format!("{name}@"));
        journal.say(&match running.filter(is_pinned) {
            Some(image) => format!("warning: {why}; service {} keeps {image}", spec.name),
            None => unpinned_warning(&why),
        });
        return;
    }
    let is_explicit = written.as_ref().is_some_and(|it| !it.platforms.is_empty());
    // Adding platforms alone would count as an update, and so run a job again.
    let is_unchanged = former.is_some_and(|former| {
        former.container_spec.image == spec.task_template.container_spec.image
            && former.placement().platforms.is_empty()
    });
    if is_explicit || is_unchanged {
        spec.task_template.placement = written;
    }
}
