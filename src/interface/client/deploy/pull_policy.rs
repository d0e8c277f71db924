//! Pins the images whose `pull_policy` keeps a deployment from asking the registry. They become what the
//! cluster has under their tags, which is the counterpart of the images on Compose's engine.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use swarmr_api_types::Service;
use swarmr_api_types::image::ResolvedImage;
use swarmr_api_types::release::StackRelease;
use swarmr_compose::{Stack, StackPullPolicy};
use swarmr_spec::{ServiceSpec, Timestamp, image};

use super::builds::BuiltImages;
use super::{ChangeLog, DeployError, DeployOptions, RESOLVE_DEADLINE, ResolvePolicy};
use crate::{ClientError, api};

/// Adds the references to `settled`, so that nothing resolves them again.
pub(super) async fn pin_cached(
    options: &DeployOptions<'_>,
    stack: &mut Stack,
    existing: &[Service],
    settled: &mut BuiltImages,
    change_log: &ChangeLog<'_>,
) -> Result<(), DeployError> {
    if options.resolve == ResolvePolicy::Never {
        return Ok(());
    }
    let client = options.client.with_deadline(RESOLVE_DEADLINE);
    for (name, policy) in stack.pull_policies.clone() {
        if !has_open_tag(stack, &name, settled) {
            continue;
        }
        let may_pull = match policy {
            StackPullPolicy::Always => continue,
            StackPullPolicy::Every(period) => {
                // A stack that does not exist yet has no history.
                let releases = client.stack_releases(&stack.name).await.unwrap_or_default();
                if deployed_since(&releases, &name).is_none_or(|since| has_passed(since + period)) {
                    continue;
                }
                true
            }
            StackPullPolicy::Missing => true,
            StackPullPolicy::Never | StackPullPolicy::Build => false,
        };
        let query = [("warnings", "true"), ("cached-for", stack.name.as_str())];
        let request = api::images::resolve(&name)
            .query(&query)
            .decode_as::<ResolvedImage>();
        let resolved = match client.call(request).await {
            Ok(resolved) => resolved,
            Err(ClientError::Refused { .. }) if may_pull => continue,
            Err(ClientError::Refused { message, .. }) => {
                return Err(DeployError::NotPulled {
                    image: name,
                    reason: message,
                });
            }
            Err(error) => return Err(error.into()),
        };
        for warning in &resolved.warnings {
            change_log.say(&format!("warning: {warning}"));
        }
        pin(stack, &name, &resolved, existing, settled);
    }
    Ok(())
}

fn has_passed(time: Timestamp) -> bool {
    UNIX_EPOCH.elapsed().unwrap_or_default() >= (time - Timestamp(0)).to_std()
}

fn is_tag(reference: &str, name: &str) -> bool {
    !reference.contains('@') && image::familiar(reference) == name
}

fn has_open_tag(stack: &Stack, name: &str, settled: &BuiltImages) -> bool {
    let mut images = stack.services.iter().flat_map(ServiceSpec::images);
    images.any(|reference| is_tag(reference, name) && !settled.contains(reference))
}

fn pin(
    stack: &mut Stack,
    name: &str,
    resolved: &ResolvedImage,
    existing: &[Service],
    settled: &mut BuiltImages,
) {
    let references = stack.services.iter_mut().flat_map(ServiceSpec::images_mut);
    for reference in references.filter(|reference| is_tag(reference, name)) {
        let mut pinned = ServiceSpec::default();
        pinned
            .task_template
            .container_spec
            .image
            .clone_from(reference);
        resolved.pin(&mut pinned);
        reference.clone_from(&pinned.task_template.container_spec.image);
        // Services keep the platforms that they have, of which a node knows only its own.
        let mut deployed = existing.iter().flat_map(|service| service.spec.images());
        let platforms = if deployed.any(|image| image == reference.as_str()) {
            Vec::new()
        } else {
            pinned.task_template.placement().platforms
        };
        settled.insert(reference.clone(), platforms);
    }
}

/// Returns since when the stack has had its present image of this name. `releases` start with the newest.
/// Returns `None` if it has no such image, or had it before the oldest release that is kept.
fn deployed_since(releases: &[StackRelease], name: &str) -> Option<Timestamp> {
    let digests = |release: &StackRelease| -> BTreeSet<String> {
        let images = release.services.iter().map(|service| &service.image);
        let pinned = images.filter(|it| it.contains('@') && image::familiar(it) == name);
        pinned.cloned().collect()
    };
    // A release that was rolled back has left no image behind.
    let mut lasting = releases.iter().filter(|release| release.rollback.is_none());
    let mut first = lasting.next()?;
    let present = digests(first);
    if present.is_empty() {
        return None;
    }
    for earlier in lasting {
        if digests(earlier) != present {
            return Some(first.created_at);
        }
        first = earlier;
    }
    (releases.last()?.release == 1).then_some(first.created_at)
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::release::ReleasedService;

    use super::*;

    /// The images are those of consecutive releases, from the number `first` on.
    fn since(first: i64, images: &[&str]) -> Option<i64> {
        let releases = images
            .iter()
            .zip(first..)
            .map(|(image, number)| StackRelease {
                release: number.unsigned_abs(),
                created_at: Timestamp(number),
                services: vec![ReleasedService {
                    image: (*image).to_owned(),
                    ..ReleasedService::default()
                }],
                ..StackRelease::default()
            });
        let mut releases = Vec::from_iter(releases);
        releases.reverse();
        deployed_since(&releases, "app:1").map(|at| at.0)
    }

    #[test]
    fn a_period_starts_with_the_first_release_that_had_the_image() {
        let [old, new] = ["app:1@sha256:a", "app:1@sha256:b"];
        assert_eq!(since(1, &[old, old]), Some(1));
        assert_eq!(since(1, &[old, new, new]), Some(2));
        assert_eq!(since(5, &[old, new]), Some(6));
        assert_eq!(since(5, &[new, new]), None);
        assert_eq!(since(1, &[old, "app:2@sha256:c"]), None);
        assert_eq!(since(1, &["app:1"]), None);
        assert_eq!(since(1, &[]), None);
    }
}
