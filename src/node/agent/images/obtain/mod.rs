//! Selects the source of a task's image: this node, another node, or its registry.

mod attempt;

use swarmr_protocol::image::{ImageHolder, ImageOrigin};
use swarmr_runtime::images::ImageView;
use swarmr_runtime::{Runtime, RuntimeError};
use swarmr_spec::extension::PullPolicy;
use swarmr_spec::{Digest, ServiceId, build, image};
use tokio::sync::watch;

use self::attempt::Attempt;
use super::Images;
use super::lookup::LocalImage;
use super::registry::Login;

/// The image that a task needs.
#[derive(Debug, Clone)]
pub(crate) struct DesiredImage {
    pub(crate) service: ServiceId,
    /// The image reference in the service's spec.
    pub(crate) reference: String,
    /// Credentials for the image's registry.
    pub(crate) login: Option<Login>,
    /// Limits the use of the registry. Other nodes are a source under every policy.
    pub(crate) policy: Option<PullPolicy>,
}

impl DesiredImage {
    /// Returns the policy that applies. No registry has the images with internal names.
    pub(super) fn pull_policy(&self) -> Option<PullPolicy> {
        if build::is_internal(&self.reference) {
            Some(PullPolicy::Never)
        } else {
            self.policy
        }
    }
}

/// An image in this node's engine that a container can be created from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ObtainedImage {
    /// The image's name or ID in the engine, if the engine does not know it by the service's
    /// reference.
    pub(crate) name: Option<String>,
    /// A warning that explains why this image may differ from the requested one.
    pub(crate) warning: Option<String>,
}

impl LocalImage {
    /// Like [`Images::obtained`], for an image that has just been inspected, so that its tags are current.
    fn obtained(&self, reference: &str) -> ObtainedImage {
        ObtainedImage {
            name: (!self.is_direct).then(|| engine_name(&self.view, reference)),
            warning: None,
        }
    }
}

/// Returns what a container is created from. Engines list it with that, so a name is better than the ID.
/// The tag of a pinned reference will not do, because another image may take it before the container exists.
fn engine_name(view: &ImageView, reference: &str) -> String {
    let name = if reference.contains('@') {
        let repository = image::repository(reference);
        view.build_names()
            .find(|name| image::repository(name) == repository)
            .cloned()
    } else {
        Some(image::familiar(reference)).filter(|name| view.tags.contains(name))
    };
    name.unwrap_or_else(|| view.id.to_string())
}

impl Images {
    /// Returns the local image if no other source could have a better one: it is pinned by a
    /// digest, or a user built or loaded it here.
    pub(crate) async fn final_local_image(
        &self,
        reference: &str,
    ) -> Result<Option<ObtainedImage>, RuntimeError> {
        let local = self.find_local(reference).await?;
        let local = local.filter(|local| self.is_final(local, reference));
        Ok(local.map(|local| local.obtained(reference)))
    }

    fn is_final(&self, local: &LocalImage, reference: &str) -> bool {
        let provenance = self.records.provenance(&local.view);
        match provenance.origin(&image::repository(reference)) {
            _ if reference.contains('@') => local.is_native,
            ImageOrigin::Local | ImageOrigin::Untracked => provenance.copied_from.is_none(),
            ImageOrigin::Registry | ImageOrigin::Unverified(_) => false,
        }
    }

    /// Makes the image available, and reports the current activity through `progress`.
    pub(crate) async fn obtain(
        &self,
        runtime: &dyn Runtime,
        desired: &DesiredImage,
        progress: &watch::Sender<String>,
    ) -> Result<ObtainedImage, RuntimeError> {
        let reference = desired.reference.as_str();
        progress.send_replace(format!("pulling image {reference}"));
        let key = (desired.service, reference.to_owned());
        let mut shared = self.attempts.acquire(key).await;
        if let Some(result) = &*shared {
            return result.clone();
        }
        let result = match self.find_local(reference).await? {
            Some(local) if self.is_final(&local, reference) => Ok(local.obtained(reference)),
            local => {
                let uses_registry = match desired.pull_policy() {
                    None | Some(PullPolicy::Always) => true,
                    Some(PullPolicy::IfNotPresent) => {
                        !local.as_ref().is_some_and(|it| it.is_native)
                    }
                    Some(PullPolicy::Never) => false,
                };
                let attempt = Attempt {
                    images: self,
                    runtime,
                    reference,
                    repository: image::repository(reference),
                    login: desired.login.as_ref(),
                    progress,
                    platform: self.platform().await?,
                    local,
                    uses_registry,
                    requires_access: desired.pull_policy() == Some(PullPolicy::Always),
                    problems: Vec::new(),
                };
                if reference.contains('@') {
                    attempt.by_digest().await
                } else {
                    attempt.by_tag().await
                }
            }
        };
        *shared = Some(result.clone());
        result
    }

    async fn obtained(
        &self,
        local: &LocalImage,
        reference: &str,
    ) -> Result<ObtainedImage, RuntimeError> {
        if local.is_direct {
            Ok(ObtainedImage::default())
        } else {
            self.obtained_by_id(local.view.id, reference).await
        }
    }

    /// Builds the result for the image `id`.
    async fn obtained_by_id(
        &self,
        id: Digest,
        reference: &str,
    ) -> Result<ObtainedImage, RuntimeError> {
        let view = self.engine.find(&id.to_string()).await?;
        Ok(ObtainedImage {
            name: Some(view.map_or_else(|| id.to_string(), |view| engine_name(&view, reference))),
            warning: None,
        })
    }

    /// Records where a transferred image came from, and tags it.
    pub(super) async fn register_copy(
        &self,
        view: &ImageView,
        reference: &str,
        source: &ImageHolder,
    ) -> Result<(), RuntimeError> {
        // If the image has a tag, a registry reference or a record, this node already had it under
        // another name.
        let is_new = view.tags.is_empty()
            && view.registry_references.is_empty()
            && !self.records.contains(view.id);
        let membership = self.peers.membership();
        let is_manager = membership.is_some_and(|(_, managers)| managers.contains(&source.node));
        let first_holder = source.copied_from().filter(|_| is_manager);
        let repository = image::repository(reference);
        let origin = source.origin(&repository);
        // The source may have pulled the same digest from another repository.
        let unverified_manifest = source.provenance().and_then(|known| {
            let requested = image::digest(reference).filter(|_| !known.repositories.is_empty());
            known.unverified_manifest.or(requested)
        });
        let recorded = self.records.update(view, |record| {
            // A worker could claim any digest for its image, so only the requested one is recorded.
            if let Some(known) = source.provenance().filter(|_| source.is_trusted) {
                record.aliases.extend(&known.aliases);
            }
            record.aliases.push(source.image);
            record.aliases.extend(image::digest(reference));
            if origin == ImageOrigin::Registry {
                record.repositories.push(repository);
            }
            if is_new {
                record.copied_from = Some(first_holder.unwrap_or(source.node));
                record.unverified_manifest = unverified_manifest;
                record.is_untracked = origin == ImageOrigin::Untracked;
            }
        });
        recorded.await;
        self.name_copy(view, reference, source).await
    }

    /// Tags a transferred image, which protects it from the engine's own prune.
    async fn name_copy(
        &self,
        view: &ImageView,
        reference: &str,
        source: &ImageHolder,
    ) -> Result<(), RuntimeError> {
        let repository = image::repository(reference);
        let permanent = source.build_names().iter().find(|name| {
            image::check_reference(name).is_ok() && image::repository(name) == repository
        });
        if let Some(permanent) = permanent {
            if self.engine.find(permanent).await?.is_none() {
                self.tag_copy(view.id, permanent).await;
            }
        } else if reference.contains('@')
            && (source.is_built_by_swarmr() || build::is_internal(reference))
        {
            // A service can pin any name to any ID. That must neither give a build the name of
            // another image, nor give another image the name of a build.
            return Ok(());
        }
        // The tag may be moved from an earlier copy, but never from an image that a user put on this
        // node.
        let name = image::familiar(reference);
        let is_free = self.engine.find(&name).await?.is_none_or(|named| {
            named.id != view.id && self.records.provenance(&named).copied_from.is_some()
        });
        if is_free {
            self.tag_copy(view.id, &name).await;
        }
        Ok(())
    }

    async fn tag_copy(&self, image: Digest, name: &str) {
        if let Err(error) = self.engine.tag(image, name).await {
            tracing::warn!(%image, name, %error, "cannot tag a transferred image");
        }
    }
}
