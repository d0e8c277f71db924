//! One attempt to obtain an image, which tries its sources in order.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_io::registry::Failure;
use swarmr_protocol::image::{
    ImageHolder, ImageOrigin, ImagePlatform, select_holder, without_superseded,
};
use swarmr_runtime::{PullPolicy, Runtime, RuntimeError};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{NodeId, build, image};
use tokio::sync::watch;
use tokio::time::timeout;

use super::ObtainedImage;
use crate::images::Images;
use crate::images::fetch::FetchError;
use crate::images::lookup::LocalImage;
use crate::images::registry::{self, Login};

/// Each report becomes a task's status, which the managers replicate.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of distinct image IDs that a node tries to copy for a pinned reference before it
/// pulls from the registry.
const CANDIDATES_MAX: usize = 3;

pub(super) struct Attempt<'a> {
    pub(super) images: &'a Images,
    pub(super) runtime: &'a dyn Runtime,
    pub(super) reference: &'a str,
    pub(super) repository: String,
    pub(super) login: Option<&'a Login>,
    pub(super) progress: &'a watch::Sender<String>,
    pub(super) platform: &'a ImagePlatform,
    /// The image that this node had for the reference when the attempt began.
    pub(super) local: Option<LocalImage>,
    pub(super) uses_registry: bool,
    /// Whether no earlier pull may replace one that the registry denies.
    pub(super) requires_access: bool,
    /// Why each source has failed.
    pub(super) problems: Vec<String>,
}

impl Attempt<'_> {
    /// Obtains an image that is pinned by a digest. A digest always identifies the same image, so
    /// reliable nodes are tried before the registry.
    pub(super) async fn by_digest(mut self) -> Result<ObtainedImage, RuntimeError> {
        let holders = self.holders(self.images.peers.others()).await;
        let digest = image::digest(self.reference);
        // An image ID can be verified from the content. A node's claim that the digest is an alias
        // of its image cannot, so it is reliable only if the node is trusted.
        let (mut reliable, claimed): (Vec<&ImageHolder>, Vec<&ImageHolder>) = self
            .for_this_platform(holders.iter())
            .into_iter()
            .partition(|holder| holder.is_trusted || Some(holder.image) == digest);
        reliable.sort_by_key(|holder| Some(holder.image) != digest);
        let mut tried = BTreeSet::new();
        reliable.retain(|holder| tried.insert(holder.image));
        reliable.truncate(CANDIDATES_MAX);
        for holder in reliable {
            if let Some(obtained) = self.copy(holder, &holders).await? {
                return Ok(obtained);
            }
        }
        if self.uses_registry {
            self.release_digest().await;
        }
        if let Some(obtained) = self.pull().await? {
            return Ok(obtained);
        }
        match self.copy_selected(&claimed, &holders).await? {
            Some((obtained, _)) => Ok(obtained),
            None => self.fall_back(holders.is_empty()).await,
        }
    }

    /// Obtains an image by tag. A user's own build takes precedence over the registry's current
    /// image.
    pub(super) async fn by_tag(mut self) -> Result<ObtainedImage, RuntimeError> {
        let mut others = self.images.peers.others();
        let mut is_pulled = false;
        if let Some(local) = &self.local {
            let provenance = self.images.records.provenance(&local.view);
            is_pulled = !self.is_build(provenance.origin(&self.repository)).await;
            if !is_pulled && provenance.copied_from.is_none() {
                return Ok(ObtainedImage::default());
            }
            // Only an image on a manager, or on the node that the local image was copied from, can
            // supersede the local image.
            let (_, managers) = self.images.peers.membership().unzip();
            let managers = managers.unwrap_or_default();
            others.retain(|node| managers.contains(node) || provenance.copied_from == Some(*node));
        }
        let holders = self.holders(others).await;
        let mut current = without_superseded(&holders);
        let builds = self.trusted_builds(&current).await;
        if !builds.is_empty() {
            // Skip the registry, whose image of that name may belong to a third party.
            let builds = self.for_this_platform(builds.into_iter());
            return match self.copy_selected(&builds, &holders).await? {
                Some((obtained, _)) => Ok(obtained),
                None => self.fall_back(false).await,
            };
        }
        if let Some(obtained) = self.pull().await? {
            return Ok(obtained);
        }
        let is_denial = |problem: &String| Failure::of(problem) == Failure::Denied;
        if self.requires_access && self.problems.first().is_some_and(is_denial) {
            if is_pulled {
                self.local = None;
            }
            current.retain(|holder| holder.origin(&self.repository) != ImageOrigin::Registry);
        }
        if is_pulled && self.local.as_ref().is_some_and(|local| local.is_native) {
            return self.fall_back(false).await;
        }
        let usable = self.for_this_platform(current.into_iter());
        let Some((mut obtained, source)) = self.copy_selected(&usable, &holders).await? else {
            return self.fall_back(holders.is_empty()).await;
        };
        // Warn if the copy stands in for the registry's image. A trusted source's image is from the
        // registry here, because a manager's own build would have been chosen above.
        if source.is_trusted || source.origin(&self.repository) == ImageOrigin::Registry {
            let used = format!("image {} of node {}", source.image, source.hostname);
            obtained.warning = self.warning(&used);
        }
        Ok(obtained)
    }

    async fn holders(&self, others: Vec<NodeId>) -> Vec<ImageHolder> {
        self.report(format!(
            "looking for image {} on other nodes",
            self.reference
        ));
        self.images.holders_among(self.reference, others).await
    }

    /// Returns the trusted holders whose image did not come from the registry.
    async fn trusted_builds<'h>(&self, holders: &[&'h ImageHolder]) -> Vec<&'h ImageHolder> {
        let mut builds = Vec::new();
        // Managers usually have the same image, so query the registry only once per origin.
        let mut checked: Vec<(ImageOrigin, bool)> = Vec::new();
        for &holder in holders {
            if !holder.is_trusted {
                continue;
            }
            let origin = holder.origin(&self.repository);
            let known = checked.iter().find(|(known, _)| *known == origin).copied();
            let is_build = match known {
                Some((_, is_build)) => is_build,
                None => self.is_build(origin).await,
            };
            checked.push((origin, is_build));
            if is_build {
                builds.push(holder);
            }
        }
        builds
    }

    /// Whether an image of this origin must be treated as a user's own build.
    async fn is_build(&self, origin: ImageOrigin) -> bool {
        let manifest = match origin {
            ImageOrigin::Local | ImageOrigin::Untracked => return true,
            ImageOrigin::Registry => return false,
            ImageOrigin::Unverified(_) if !self.uses_registry => return true,
            ImageOrigin::Unverified(manifest) => manifest,
        };
        self.report(format!(
            "looking up image {} in its registry",
            self.reference
        ));
        let reference = format!("{}@{manifest}", self.repository);
        let engine = &self.images.engine;
        let reference = reference.as_str();
        let lookup = |auth: Option<SecretPayload>| async move {
            engine.find_in_registry(reference, auth.as_ref()).await
        };
        let found = registry::with_login(reference, self.login, lookup).await;
        found
            .inspect_err(|error| tracing::debug!(reference, %error, "treated as a local build"))
            .is_err()
    }

    fn for_this_platform<'h>(
        &mut self,
        holders: impl Iterator<Item = &'h ImageHolder>,
    ) -> Vec<&'h ImageHolder> {
        let (native, foreign): (Vec<_>, Vec<_>) =
            holders.partition(|holder| holder.runs_on(self.platform));
        if let Some(holder) = foreign.first().filter(|_| native.is_empty()) {
            let platforms = holder.platforms().iter().map(ToString::to_string);
            self.problems.push(format!(
                "node {} has it only for {}, and this node is {}: build it for this platform, or \
                 add a constraint on node.platform.arch",
                holder.hostname,
                platforms.collect::<Vec<_>>().join(", "),
                self.platform
            ));
        }
        native
    }

    /// Copies the image that the candidates agree on, and returns its source too.
    async fn copy_selected<'h>(
        &mut self,
        candidates: &[&'h ImageHolder],
        holders: &[ImageHolder],
    ) -> Result<Option<(ObtainedImage, &'h ImageHolder)>, RuntimeError> {
        match select_holder(candidates, None) {
            Ok(Some(source)) => Ok(self.copy(source, holders).await?.map(|it| (it, source))),
            Ok(None) => Ok(None),
            Err(ambiguous) => {
                self.problems.push(ambiguous.to_string());
                Ok(None)
            }
        }
    }

    /// Copies the image from `source`. Returns `None` if that fails.
    async fn copy(
        &mut self,
        source: &ImageHolder,
        holders: &[ImageHolder],
    ) -> Result<Option<ObtainedImage>, RuntimeError> {
        let images = self.images;
        let reference = self.reference;
        if let Some(local) = self.local.as_ref().filter(|local| local.is_native) {
            let aliases = images.records.provenance(&local.view).aliases;
            if local.view.id == source.image || aliases.contains(&source.image) {
                return images.obtained(local, reference).await.map(Some);
            }
        }
        let host = &source.hostname;
        let activity = format!("fetching image {reference} from node {host}");
        self.report(activity.clone());
        let local_node = images.peers.membership().map(|(local_node, _)| local_node);
        let mut others = holders.to_vec();
        others.retain(|holder| Some(holder.node) != local_node);
        let mut fetching = Box::pin(images.fetch(source.image, &others));
        let fetched = loop {
            if let Ok(fetched) = timeout(PROGRESS_INTERVAL, &mut fetching).await {
                break fetched;
            }
            if let Some(progress) = images.progress(source.image) {
                self.report(format!("{activity}: {progress}"));
            }
        };
        match fetched {
            Ok(view) => {
                images.register_copy(&view, reference, source).await?;
                images.obtained_by_id(view.id, reference).await.map(Some)
            }
            Err(FetchError::Engine(error @ RuntimeError::Unavailable(_))) => Err(error),
            Err(error) => {
                self.problems.push(error.to_string());
                Ok(None)
            }
        }
    }

    /// Removes the engine's `REPOSITORY@DIGEST` reference to the local image, provided that a tag
    /// keeps the image from being deleted. The classic image store refuses to pull a digest that it
    /// already has for another platform.
    async fn release_digest(&self) {
        let is_blocking = |local: &LocalImage| {
            local.is_direct && !local.view.is_manifest && !local.view.tags.is_empty()
        };
        let Some(local) = self.local.as_ref().filter(|local| is_blocking(local)) else {
            return;
        };
        let Some(digest) = image::digest(self.reference) else {
            return;
        };
        // Save the references in the record before the engine drops them.
        self.images.records.update(&local.view, |_| {}).await;
        let reference = format!("{}@{digest}", self.repository);
        if let Err(error) = self.images.engine.remove(&reference).await {
            tracing::debug!(reference, %error, "cannot remove the image's digest reference");
        }
    }

    /// Pulls the image from its registry. Returns `None` if the pull fails.
    async fn pull(&mut self) -> Result<Option<ObtainedImage>, RuntimeError> {
        if !self.uses_registry {
            return Ok(None);
        }
        let reference = self.reference;
        self.report(format!("pulling image {reference} from its registry"));
        match registry::pull(self.runtime, reference, PullPolicy::Always, self.login).await {
            Ok(()) => {}
            Err(error @ RuntimeError::Unavailable(_)) => return Err(error),
            Err(error) => {
                self.problems.insert(0, error.to_string());
                return Ok(None);
            }
        }
        let pulled = self.images.engine.find(reference).await?;
        if let Some(view) = pulled.filter(|view| view.is_manifest) {
            let repository = self.repository.clone();
            let records = &self.images.records;
            let recorded = records.update(&view, |record| record.repositories.push(repository));
            recorded.await;
        }
        Ok(Some(ObtainedImage::default()))
    }

    /// Falls back to any local image after every source has failed. An image for another platform
    /// may still run under emulation.
    async fn fall_back(&mut self, has_no_holders: bool) -> Result<ObtainedImage, RuntimeError> {
        if let Some(local) = &self.local {
            let mut obtained = self.images.obtained(local, self.reference).await?;
            let id = local.view.id;
            let platform = &local.view.platform;
            obtained.warning = self.warning(&format!("the local image {id} ({platform})"));
            return Ok(obtained);
        }
        if has_no_holders {
            let advice = if build::is_internal(self.reference) {
                "build it with \"swarmr build\" or \"swarmr stack deploy --build\""
            } else {
                "load it on any node with \"swarmr image load FILE\""
            };
            self.problems.push(match self.images.peers.unresponsive() {
                0 => format!("no other node has the image: {advice}"),
                unresponsive => {
                    format!(
                        "no reachable node has the image ({unresponsive} unreachable): {advice}"
                    )
                }
            });
        }
        Err(RuntimeError::NoSuchImage(self.problems.join("; ")))
    }

    fn warning(&self, used: &str) -> Option<String> {
        let reference = self.reference;
        let problems = self.problems.join("; ");
        let warning = format!("cannot pull {reference}, using {used}: {problems}");
        self.uses_registry.then_some(warning)
    }

    fn report(&self, activity: String) {
        self.progress.send_replace(activity);
    }
}
