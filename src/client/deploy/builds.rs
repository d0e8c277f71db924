//! Points the containers of a stack at its built images. Building itself is up to the caller.

use std::collections::BTreeMap;

use swarmr_api_types::Service;
use swarmr_compose::{PinnedImage, Stack, StackBuild};
use swarmr_spec::build::is_internal;
use swarmr_spec::service::Platform;
use swarmr_spec::{ServiceSpec, image};

use super::{ChangeLog, DeployError, DeployMode};

/// The references that must not be resolved, each with its platforms.
#[derive(Debug, Default)]
pub(super) struct BuiltImages(BTreeMap<String, Vec<Platform>>);

impl BuiltImages {
    /// Replaces the names of the stack's built images with their references. An image that was not
    /// built this time stays as it is deployed, unless its name can be resolved.
    pub(super) fn substitute(
        stack: &mut Stack,
        existing: &[Service],
        change_log: &ChangeLog<'_>,
    ) -> Result<Self, DeployError> {
        let mut images = Self::default();
        // Found first, because `deployed_image` needs the names that are about to be replaced.
        let mut references = BTreeMap::new();
        for build in &stack.builds {
            let service = &build.service;
            let mut platforms = Vec::new();
            let reference = if let Some(built) = &build.built {
                platforms.push(built.platform.clone());
                built.reference.clone()
            } else if let Some(deployed) = deployed_image(stack, build, existing) {
                change_log.say(&format!(
                    "service {service} is not built, and keeps its deployed image"
                ));
                platforms = deployed.platforms;
                deployed.reference
            } else if build.is_named {
                continue;
            } else if change_log.mode == DeployMode::DryRun {
                build.image.clone()
            } else {
                return Err(DeployError::NotBuilt {
                    service: service.clone(),
                    stack: stack.name.clone(),
                });
            };
            references.insert(image::familiar(&build.image), reference.clone());
            images.0.insert(reference, platforms);
        }
        for image in stack.services.iter_mut().flat_map(images_mut) {
            let reference = references.get(&image::familiar(image));
            if let Some(reference) = reference.filter(|_| !image.contains('@')) {
                image.clone_from(reference);
            }
        }
        Ok(images)
    }

    pub(super) fn contains(&self, reference: &str) -> bool {
        self.0.contains_key(reference)
    }

    /// Limits a service's tasks to the platforms of its built images.
    pub(super) fn constrain(&self, spec: &mut ServiceSpec, change_log: &ChangeLog<'_>) {
        let images: Vec<String> = images(spec).cloned().collect();
        for image in images {
            let platforms = self.0.get(&image).map_or(&[][..], Vec::as_slice);
            if !constrain(spec, platforms) {
                change_log.say(&format!(
                    "warning: image {} was built for another platform than service {} needs",
                    image::familiar(&image),
                    spec.name
                ));
            }
        }
    }
}

/// Points the containers of `spec` that name the image `name` at its build.
pub fn pin_built(spec: &mut ServiceSpec, name: &str, built: &PinnedImage) {
    for image in images_mut(spec).filter(|it| names(it, name)) {
        image.clone_from(&built.reference);
    }
    constrain(spec, std::slice::from_ref(&built.platform));
}

/// Narrows the platforms of `spec` to `platforms`. Returns false, and changes nothing, if none would
/// remain.
fn constrain(spec: &mut ServiceSpec, platforms: &[Platform]) -> bool {
    if platforms.is_empty() {
        return true;
    }
    let placement = spec.task_template.placement.get_or_insert_default();
    let allowed = &placement.platforms;
    let mut common = platforms.to_vec();
    common.retain(|built| {
        let is_match = |it: &Platform| {
            it.os == built.os
                && (it.architecture == built.architecture
                    || it.architecture.is_empty()
                    || built.architecture.is_empty())
        };
        allowed.is_empty() || allowed.iter().any(is_match)
    });
    if common.is_empty() {
        return false;
    }
    placement.platforms = common;
    true
}

/// Returns whether a container's image is `name`. One with a digest names another image.
fn names(reference: &str, name: &str) -> bool {
    !reference.contains('@') && image::familiar(reference) == image::familiar(name)
}

struct DeployedImage {
    reference: String,
    platforms: Vec<Platform>,
}

/// Finds the earlier build that the stack runs, if resolving the image's name would not find it.
fn deployed_image(
    stack: &Stack,
    build: &StackBuild,
    existing: &[Service],
) -> Option<DeployedImage> {
    let last_part = |reference: &str| {
        let name = image::familiar(reference);
        name.rsplit('/').next().map(str::to_owned)
    };
    let is_earlier_build = |reference: &&String| {
        let has_name_of = |it: &StackBuild| last_part(reference) == last_part(&it.image);
        if build.is_named {
            return is_internal(reference) && has_name_of(build);
        }
        // Identical builds share one image.
        let mut identical = stack.builds.iter().filter(|it| it.options == build.options);
        reference.contains('@') && identical.any(has_name_of)
    };
    let users = stack.services.iter();
    let mut users = users.filter(|spec| images(spec).any(|it| names(it, &build.image)));
    users.find_map(|spec| {
        let deployed = &existing.iter().find(|it| it.spec.name == spec.name)?.spec;
        Some(DeployedImage {
            reference: images(deployed).find(is_earlier_build)?.clone(),
            platforms: deployed.task_template.placement().platforms,
        })
    })
}

fn images(spec: &ServiceSpec) -> impl Iterator<Item = &String> {
    let init = spec.swarmr.iter().flat_map(|it| &it.init_containers);
    let containers = spec.container_specs().map(|it| &it.image);
    containers.chain(init.map(|it| &it.image))
}

fn images_mut(spec: &mut ServiceSpec) -> impl Iterator<Item = &mut String> {
    let others = spec.swarmr.iter_mut().flat_map(|it| {
        let containers = it.containers.iter_mut();
        let init = it.init_containers.iter_mut().map(|it| &mut it.image);
        containers
            .map(|it| &mut it.container_spec.image)
            .chain(init)
    });
    std::iter::once(&mut spec.task_template.container_spec.image).chain(others)
}
