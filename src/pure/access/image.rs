//! Authorization of changes to an engine's images. Whoever controls the image of a service controls
//! its containers.

use std::collections::BTreeSet;

use swarmr_spec::{ServiceSpec, image};
use swarmr_state::State;

use crate::{Denied, Policy};

/// The repository of the image that agents generate for sandbox containers. A sandbox owns its
/// task's network and mounts its volumes, and no digest pins its image.
const SANDBOX_REPOSITORY: &str = "swarmr.invalid/sandbox";

/// Authorizes the sources of an image import. The engine downloads anything other than `-`.
pub fn import_source<'a>(sources: impl IntoIterator<Item = &'a str>) -> Result<(), Denied> {
    if sources.into_iter().all(|it| matches!(it, "" | "-")) {
        Ok(())
    } else {
        Err(Denied::admin_required(
            "the node would download the image from a URL; upload the archive instead",
        ))
    }
}

impl Policy<'_> {
    /// Authorizes giving an image this name, or removing the image with this name or ID.
    pub fn change_image(&self, reference: &str) -> Result<(), Denied> {
        // Engines ignore a prefix such as `docker.io/` here.
        if reference.contains(SANDBOX_REPOSITORY) {
            return Err(Denied::admin_required(format!(
                "image {reference} is reserved for the sandbox containers of tasks"
            )));
        }
        self.image_users(
            |used| is_same_image(used, reference),
            "is used by a service",
        )
    }

    /// Authorizes moving a tag to a new image while the old image stays, which affects no service that
    /// has pinned it.
    pub(crate) fn move_tag(&self, name: &str) -> Result<(), Denied> {
        let follows_tag = |used: &str| !used.contains('@') && tag(used) == tag(name);
        self.image_users(follows_tag, "is used by a service without a digest")
    }

    /// Authorizes loading an archive of images, which can contain any tag.
    pub fn load_images(&self) -> Result<(), Denied> {
        let is_unpinned = |used: &str| !used.contains('@') && !is_id(used);
        let reason = "could be replaced by the archive, because a service uses it without a digest";
        self.image_users(is_unpinned, reason)
    }

    /// Checks that the operator may act on every service with an image that `is_affected`.
    fn image_users(&self, is_affected: impl Fn(&str) -> bool, reason: &str) -> Result<(), Denied> {
        self.state.services().try_for_each(|service| {
            let mut used = service.specs.values().flat_map(|spec| images(spec));
            match used.find(|used| is_affected(used)) {
                Some(used) => self
                    .existing_service(service)
                    .map_err(|it| it.about(format_args!("image {used} {reason}"))),
                None => Ok(()),
            }
        })
    }
}

/// Returns the images whose files a spec's tasks can read: those of its containers and of its mounts.
pub fn readable_images(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.container_specs().flat_map(|it| &it.mounts);
    let mounted = mounts.filter(|mount| {
        let kind = mount.kind.as_deref();
        kind.is_some_and(|kind| kind.eq_ignore_ascii_case("image"))
    });
    spec.images().chain(mounted.map(|it| it.source.as_str()))
}

/// Returns the images that a namespace's services, their revisions and its releases refer to. They follow
/// a stack into the namespace that adopts it.
pub fn images_of_namespace<'a>(state: &'a State, namespace: &str) -> BTreeSet<&'a str> {
    let mut images = BTreeSet::new();
    for service in state.services() {
        if state.namespace_of(service.name()) == namespace {
            images.extend(service.all_specs().flat_map(|spec| readable_images(spec)));
        }
    }
    for history in state.stack_histories() {
        if state.namespace_of(&format!("{}_", history.stack)) == namespace {
            let released = history.releases.iter().flat_map(|it| &it.services);
            images.extend(released.flat_map(|it| readable_images(&it.spec)));
        }
    }
    images
}

/// Returns the denial of an image that nodes have only because of someone outside the namespace.
pub fn foreign_image(reference: &str, namespace: &str) -> Denied {
    Denied::admin_required(format!(
        "image {reference} is not a build of namespace {namespace}, and no registry has confirmed that \
         the namespace may pull it; build it with --build, or send credentials with --with-registry-auth"
    ))
}

pub(crate) fn images(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let sandbox = may_have_sandbox(spec).then_some(SANDBOX_REPOSITORY);
    spec.all_containers()
        .map(|container| container.image)
        .chain(sandbox)
}

/// A sandbox also holds the volumes that have a subpath or get the task's group.
fn may_have_sandbox(spec: &ServiceSpec) -> bool {
    let has_group = spec.swarmr.as_ref().is_some_and(|it| it.fs_group.is_some());
    let mut volumes = spec.named_volumes();
    spec.needs_sandbox() || volumes.any(|it| has_group || it.sub_path().is_some())
}

/// Returns whether `reference` is the tag of the image `used`, its digest or a prefix of its digest.
fn is_same_image(used: &str, reference: &str) -> bool {
    let has_digest = used.contains('@') || is_id(used);
    let is_same_digest = has_digest && hex(used).starts_with(hex(reference));
    is_same_digest || tag(used).is_some_and(|used| Some(used) == tag(reference))
}

/// Returns the tag of a reference as engines list it, unless the reference has only a digest.
fn tag(reference: &str) -> Option<String> {
    let name = reference.strip_prefix("index.docker.io/");
    let name = name.unwrap_or(reference);
    (image::has_tag(name) || !name.contains('@')).then(|| image::familiar(name))
}

fn hex(reference: &str) -> &str {
    let digest = reference.rsplit('@').next().unwrap_or(reference);
    digest.strip_prefix("sha256:").unwrap_or(digest)
}

fn is_id(reference: &str) -> bool {
    let digits = reference.strip_prefix("sha256:").unwrap_or(reference);
    digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}
