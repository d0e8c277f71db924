//! Points the containers of a stack at its built images. Building itself is up to the caller.

use std::collections::BTreeMap;

use hyper::StatusCode;
use swarmr_api_types::Service;
use swarmr_api_types::image::ResolvedImage;
use swarmr_compose::{PinnedImage, Stack, StackBuild, StackPullPolicy};
use swarmr_spec::build::is_internal;
use swarmr_spec::service::Platform;
use swarmr_spec::{ServiceSpec, image};

use super::images::STACK_REMEDY;
use super::lookups::Unresolved;
use super::{
    ChangeLog, DeployError, DeployMode, DeployOptions, RESOLVE_DEADLINE, ResolvePolicy,
    specs_by_name,
};
use crate::{ClientError, api};

/// The references that must not be resolved, each with its platforms.
#[derive(Debug, Default)]
pub(super) struct BuiltImages(BTreeMap<String, Vec<Platform>>);

impl BuiltImages {
    /// Replaces the names of the stack's built images with their references. An image that was not
    /// built this time stays as it is deployed, unless its name resolves to something else than a
    /// stack's build.
    pub(super) async fn substitute(
        options: &DeployOptions<'_>,
        stack: &mut Stack,
        existing: &[Service],
        change_log: &ChangeLog<'_>,
    ) -> Result<Self, DeployError> {
        let mut images = Self::default();
        // Found first, because `deployed_image` needs the names that are about to be replaced.
        let mut references = BTreeMap::new();
        let mut digests = BTreeMap::new();
        let image_users = stack.image_users();
        let existing = specs_by_name(existing);
        for build in &stack.builds {
            let Some(users) = image_users.get(&image::familiar(&build.image)) else {
                continue;
            };
            let service = &build.service;
            let deployed = deployed_image(stack, build, users, &existing);
            let policy = stack.pull_policy(&build.image);
            let may_pull = build.is_named
                && !matches!(
                    policy,
                    Some(StackPullPolicy::Never | StackPullPolicy::Build)
                );
            if may_pull
                && build.built.is_none()
                && !deployed
                    .as_ref()
                    .is_some_and(|it| is_internal(&it.reference))
            {
                let should_resolve = match options.resolve {
                    ResolvePolicy::Always if policy != Some(StackPullPolicy::Missing) => true,
                    ResolvePolicy::Always | ResolvePolicy::Changed => deployed.is_none(),
                    ResolvePolicy::Never => false,
                };
                let resolved = if should_resolve {
                    Some(resolve(options, stack, build).await)
                } else {
                    None
                };
                match resolved {
                    Some(Ok(resolved)) => {
                        for warning in &resolved.warnings {
                            change_log.say(&format!("warning: {warning}"));
                        }
                        digests.insert(image::familiar(&build.image), resolved.descriptor.digest);
                        continue;
                    }
                    Some(Err(error)) => {
                        let Unresolved { reason, is_fatal } = Unresolved::new(&build.image, &error);
                        let is_conflict = matches!(
                            error,
                            ClientError::Refused {
                                status: StatusCode::CONFLICT,
                                ..
                            }
                        );
                        if is_fatal {
                            return Err(DeployError::Unresolved {
                                reasons: vec![reason],
                                remedy: STACK_REMEDY,
                            });
                        } else if deployed.is_some() {
                            // No registry has ever provided this name, so the deployed build is the newest.
                            change_log.say(&format!("warning: {reason}"));
                        } else if is_conflict {
                            return Err(error.into());
                        }
                    }
                    None => {}
                }
            }
            let mut platforms = Vec::new();
            let reference = if let Some(built) = &build.built {
                platforms.push(built.platform.clone());
                built.reference.clone()
            } else if let Some(deployed) = deployed {
                change_log.say(&format!(
                    "service {service} is not built, and keeps its deployed image"
                ));
                platforms = deployed.platforms;
                deployed.reference
            } else if may_pull {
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
        for image in stack.services.iter_mut().flat_map(ServiceSpec::images_mut) {
            let reference = references.get(&image::familiar(image));
            if let Some(reference) = reference.filter(|_| !image.contains('@')) {
                image.clone_from(reference);
            } else if let Some(digest) = digests
                .get(&image::familiar(image))
                .filter(|_| !image.contains('@'))
            {
                *image = image::pinned(image, digest);
            }
        }
        Ok(images)
    }

    pub(super) fn insert(&mut self, reference: String, platforms: Vec<Platform>) {
        self.0.insert(reference, platforms);
    }

    pub(super) fn contains(&self, reference: &str) -> bool {
        self.0.contains_key(reference)
    }

    /// Limits a service's tasks to the platforms of its built images.
    pub(super) fn constrain(&self, spec: &mut ServiceSpec, change_log: &ChangeLog<'_>) {
        let images: Vec<String> = spec.images().map(str::to_owned).collect();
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
    for image in spec.images_mut().filter(|image| names(image, name)) {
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

/// Resolves the name of an image that the stack could have built, but has not this time.
async fn resolve(
    options: &DeployOptions<'_>,
    stack: &Stack,
    build: &StackBuild,
) -> Result<ResolvedImage, ClientError> {
    let mut logins = stack.services.iter().zip(&options.logins);
    let login =
        logins.find(|(spec, _)| names(&spec.task_template.container_spec.image, &build.image));
    let mut client = options.client.with_deadline(RESOLVE_DEADLINE);
    if let Some((_, Some(login))) = login {
        client = client.with_login(login);
    }
    let query = [
        ("warnings", "true"),
        ("strict", "true"),
        ("stack", stack.name.as_str()),
    ];
    let request = api::images::resolve(&build.image).query(&query).decode_as();
    client.call(request).await
}

/// Finds the image that the stack runs in place of a build.
fn deployed_image(
    stack: &Stack,
    build: &StackBuild,
    users: &[&ServiceSpec],
    existing: &BTreeMap<&str, &ServiceSpec>,
) -> Option<DeployedImage> {
    let last_part = |reference: &str| {
        let name = image::familiar(reference);
        name.rsplit('/').next().map(str::to_owned)
    };
    let is_earlier_build = |reference: &&str| {
        let has_name_of = |it: &StackBuild| last_part(reference) == last_part(&it.image);
        if build.is_named {
            let is_pinned = reference.contains('@')
                && image::familiar(reference) == image::familiar(&build.image);
            return is_pinned || (is_internal(reference) && has_name_of(build));
        }
        // Identical builds share one image.
        let mut identical = stack.builds.iter().filter(|it| it.options == build.options);
        reference.contains('@') && identical.any(has_name_of)
    };
    let users = users.iter();
    let mut users = users.filter(|spec| spec.images().any(|image| names(image, &build.image)));
    users.find_map(|spec| {
        let deployed = existing.get(spec.name.as_str())?;
        Some(DeployedImage {
            reference: deployed.images().find(is_earlier_build)?.to_owned(),
            platforms: deployed.task_template.placement().platforms,
        })
    })
}
