//! Pins the image tags of a service or a stack to digests.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::Service;
use swarmr_api_types::release_plan::ImagePin;
use swarmr_compose::IMAGE;
use swarmr_compose::compare::is_pinned_form;
use swarmr_spec::service::Platform;
use swarmr_spec::{ServiceSpec, image};

use super::builds::BuiltImages;
use super::lookups::{Answers, Lookups, Unresolved};
use super::{ChangeLog, DeployError, DeployOptions, specs_by_name};
use crate::Client;

pub(super) const STACK_REMEDY: &str = "keep the deployed images with --resolve-image changed, or with \"pull_policy: missing\" in the Compose file";
const SERVICE_REMEDY: &str = "name the image with its digest, or add --no-resolve-image";

/// The policy for resolving image tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResolvePolicy {
    Always,
    /// Only if the image in the Compose file has changed.
    Changed,
    Never,
}

/// Pins the images of `spec` to their digests and records their platforms. Warnings go to `notify`. The
/// error is that of the main container's tag. Without `is_strict`, any image that the cluster has stands in
/// for a registry that fails.
pub async fn pin(
    client: &Client,
    spec: &mut ServiceSpec,
    is_strict: bool,
    notify: impl Fn(&str),
) -> Result<(), Unresolved> {
    let main = image::familiar(&spec.task_template.container_spec.image);
    let answers = pin_except(client, spec, None, is_strict, &notify).await;
    let mut result = Ok(());
    for (name, unresolved) in answers.unresolved() {
        if name == main {
            result = Err(unresolved.clone());
        } else {
            notify(&unpinned_warning(&unresolved.reason));
        }
    }
    result
}

/// Pins the images of a service that is deployed like a stack, except for the one that is about to be `built`.
pub async fn pin_deployed(
    client: &Client,
    spec: &mut ServiceSpec,
    built: Option<&str>,
    notify: impl Fn(&str),
) -> Result<(), DeployError> {
    let answers = pin_except(client, spec, built, true, &notify).await;
    answers.check(SERVICE_REMEDY)?;
    for (_, unresolved) in answers.unresolved() {
        notify(&unpinned_warning(&unresolved.reason));
    }
    Ok(())
}

/// Resolves images by their names alone. Those that nodes must resolve themselves are left out.
pub(super) async fn pin_each(
    client: &Client,
    names: &[String],
    change_log: &ChangeLog<'_>,
) -> Result<BTreeMap<String, ImagePin>, DeployError> {
    let notify = |text: &str| change_log.say(text);
    let mut pins = BTreeMap::new();
    for name in names {
        let mut spec = ServiceSpec::default();
        spec.task_template.container_spec.image.clone_from(name);
        let answers = pin_except(client, &mut spec, None, true, &notify).await;
        answers.check("name the image with its digest")?;
        if let Some((_, unresolved)) = answers.unresolved().into_iter().next() {
            notify(&unpinned_warning(&unresolved.reason));
            continue;
        }
        let pin = ImagePin {
            platforms: spec.task_template.placement().platforms,
            reference: spec.task_template.container_spec.image,
        };
        pins.insert(name.clone(), pin);
    }
    Ok(pins)
}

async fn pin_except(
    client: &Client,
    spec: &mut ServiceSpec,
    built: Option<&str>,
    is_strict: bool,
    notify: &impl Fn(&str),
) -> Answers {
    let mut selected: BTreeSet<String> = spec.images().map(str::to_owned).collect();
    selected.retain(|it| built.is_none_or(|built| image::familiar(built) != image::familiar(it)));
    let mut lookups = Lookups::default();
    for reference in &selected {
        lookups.add(reference, spec, client);
    }
    let answers = lookups.run(is_strict, notify).await;
    apply(spec, &selected, &answers, notify);
    answers
}

/// Pins the `selected` images of `spec`, and leaves only the platforms that they all support.
fn apply(
    spec: &mut ServiceSpec,
    selected: &BTreeSet<String>,
    answers: &Answers,
    notify: &impl Fn(&str),
) {
    let pin_main = |spec: &mut ServiceSpec| {
        let reference = &spec.task_template.container_spec.image;
        let answer = answers
            .get(reference)
            .filter(|_| selected.contains(reference));
        if let Some(Ok(resolved)) = answer {
            resolved.pin(spec);
        }
    };
    pin_main(spec);
    let mut others = Vec::new();
    for reference in spec.images_mut().skip(1) {
        let mut alone = ServiceSpec::default();
        alone
            .task_template
            .container_spec
            .image
            .clone_from(reference);
        pin_main(&mut alone);
        reference.clone_from(&alone.task_template.container_spec.image);
        others.push((reference.clone(), alone.task_template.placement().platforms));
    }
    let main = &spec.task_template.container_spec.image;
    let Some(placement) = spec.task_template.placement.as_mut() else {
        return;
    };
    for (image, supported) in others {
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

/// Returns the warning for a service whose image tag could not be resolved to a digest.
pub fn unpinned_warning(reason: &str) -> String {
    format!(
        "warning: {reason}; each node resolves the tag itself, so nodes may run different images"
    )
}

/// Pins the images of `services`. `existing` holds the stack's deployed services.
pub(super) async fn pin_all(
    options: &DeployOptions<'_>,
    services: &mut [ServiceSpec],
    existing: &[Service],
    built: &BuiltImages,
    change_log: &ChangeLog<'_>,
) -> Result<(), DeployError> {
    let notify = |text: &str| change_log.say(text);
    let mut lookups = Lookups::default();
    let mut selections = Vec::new();
    let by_name = specs_by_name(existing);
    let deployed = |spec: &ServiceSpec| by_name.get(spec.name.as_str()).copied();
    for (index, spec) in services.iter().enumerate() {
        let client = match options.logins.get(index).and_then(Option::as_ref) {
            Some(login) => options.client.with_login(login),
            None => options.client.clone(),
        };
        let mut selected = options.resolve.select(spec, deployed(spec));
        selected.retain(|reference| !built.contains(reference));
        for reference in &selected {
            lookups.add(reference, spec, &client);
        }
        selections.push(selected);
    }
    let answers = lookups.run(true, &notify).await;
    answers.check(STACK_REMEDY)?;
    for (name, Unresolved { reason, .. }) in answers.unresolved() {
        let mut running = existing.iter().flat_map(|service| service.spec.images());
        let kept = running.find(|it| it.contains('@') && image::familiar(it) == name);
        notify(&match kept {
            Some(image) => format!("warning: {reason}; the services that run {image} keep it"),
            None => unpinned_warning(reason),
        });
    }
    for (spec, selected) in services.iter_mut().zip(&selections) {
        let written = spec.task_template.placement.clone();
        apply(spec, selected, &answers, &notify);
        let is_explicit = written.as_ref().is_some_and(|it| !it.platforms.is_empty());
        // If the image is unchanged, do not add platforms: that alone would count as an update, and
        // would run a job again.
        let is_unchanged = deployed(spec).is_some_and(|previous| {
            let previous = &previous.task_template;
            previous.container_spec.image == spec.task_template.container_spec.image
                && previous.placement().platforms.is_empty()
        });
        if is_explicit || is_unchanged {
            spec.task_template.placement = written;
        }
        built.constrain(spec, change_log);
    }
    Ok(())
}

impl ResolvePolicy {
    /// Returns the images of `spec` that are to be resolved.
    fn select(self, spec: &ServiceSpec, previous: Option<&ServiceSpec>) -> BTreeSet<String> {
        let previous = match (self, previous) {
            (Self::Never, _) => return BTreeSet::new(),
            (Self::Changed, Some(previous)) => previous,
            _ => return spec.images().map(str::to_owned).collect(),
        };
        let main = &spec.task_template.container_spec.image;
        let mut selected = BTreeSet::new();
        if previous.labels.get(IMAGE) != spec.labels.get(IMAGE) {
            selected.insert(main.clone());
        }
        let deployed = other_images(previous);
        for (name, image) in other_images(spec) {
            let is_kept = deployed.iter().any(|(old_name, old)| {
                *old_name == name && (*old == image || is_pinned_form(old, image))
            });
            if !is_kept {
                selected.insert(image.to_owned());
            }
        }
        selected
    }
}

/// Returns the name and the image of each container but the main one.
fn other_images(spec: &ServiceSpec) -> Vec<(&str, &str)> {
    let others = spec.other_containers().iter();
    let others = others.map(|it| (it.name.as_str(), it.container_spec.image.as_str()));
    let inits = spec.inheriting_init_containers().iter();
    let inits = inits.map(|it| (it.name.as_str(), it.image.as_str()));
    others.chain(inits).collect()
}
