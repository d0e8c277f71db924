//! Describes the nodes that have an image (its holders), and selects one when they have different
//! images under the same name.
//!
//! The API and the agents share these rules, so a name means the same image to both.

use serde::{Deserialize, Serialize};
use swarmr_spec::{Digest, NodeId, Timestamp};

use super::ImagePlatform;

/// A node's metadata for one of its images.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageDetails {
    /// The platforms that the node has the image for.
    pub platforms: Vec<ImagePlatform>,
    /// Whether the image's ID is the digest of a manifest or an index, as in the containerd image
    /// store, rather than of the image's configuration.
    pub is_manifest: bool,
    pub bytes: u64,
    pub created_at: Timestamp,
    pub provenance: Provenance,
    /// The permanent names of an image that swarmr has built, on the builder and on its copies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub build_names: Vec<String>,
}

/// The origin of a node's copy of an image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Provenance {
    /// Other digests of the image: its digests in registries, and its IDs in engines that use the
    /// other kind of image store (classic or containerd).
    pub aliases: Vec<Digest>,
    /// Repositories that it was pulled from or pushed to.
    pub repositories: Vec<String>,
    /// The node that had the image first, if this node received it from another node.
    pub copied_from: Option<NodeId>,
    /// The manifest to look up in the registry to find out whether the image was pulled, because
    /// the containerd image store does not report that. The image was pulled if its registry has
    /// this manifest.
    pub unverified_manifest: Option<Digest>,
    /// Whether the image was tagged before the node began to record provenance. It may then be a
    /// copy of a registry's image.
    pub is_untracked: bool,
}

/// The source of an image, with respect to one repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImageOrigin {
    Registry,
    /// Built, loaded or tagged by a user.
    Local,
    /// `Registry` if the repository has this manifest, otherwise `Local`.
    Unverified(Digest),
    /// The origin cannot be determined.
    Untracked,
}

impl Provenance {
    pub fn origin(&self, repository: &str) -> ImageOrigin {
        if self.repositories.iter().any(|known| known == repository) {
            ImageOrigin::Registry
        } else if let Some(manifest) = self.unverified_manifest {
            ImageOrigin::Unverified(manifest)
        } else if self.is_untracked {
            ImageOrigin::Untracked
        } else {
            ImageOrigin::Local
        }
    }
}

/// A node that has an image under the reference that was looked up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageHolder {
    pub node: NodeId,
    pub hostname: String,
    /// The image's id on that node.
    pub image: Digest,
    /// `None` for nodes of older releases.
    pub details: Option<ImageDetails>,
    /// Whether the image and its name come from a manager, so that no worker has to be believed. A
    /// worker could claim any name for its own image in order to have its code run.
    pub is_trusted: bool,
}

impl ImageHolder {
    pub fn provenance(&self) -> Option<&Provenance> {
        self.details.as_ref().map(|details| &details.provenance)
    }

    pub fn origin(&self, repository: &str) -> ImageOrigin {
        let provenance = self.provenance();
        provenance.map_or(ImageOrigin::Untracked, |known| known.origin(repository))
    }

    pub fn copied_from(&self) -> Option<NodeId> {
        self.provenance()?.copied_from
    }

    pub fn build_names(&self) -> &[String] {
        self.details.as_ref().map_or(&[], |it| &it.build_names)
    }

    /// Returns whether swarmr has built the image, on this node or another.
    pub fn is_built_by_swarmr(&self) -> bool {
        !self.build_names().is_empty()
    }

    pub fn platforms(&self) -> &[ImagePlatform] {
        self.details.as_ref().map_or(&[], |it| &it.platforms)
    }

    pub fn created_at(&self) -> Timestamp {
        let details = self.details.as_ref();
        details.map_or_else(Timestamp::default, |details| details.created_at)
    }

    /// Returns whether the holder has the image for the platform `engine`. Also true if the image's
    /// platform is unknown; the receiver of a transfer checks the platform again.
    pub fn runs_on(&self, engine: &ImagePlatform) -> bool {
        let platforms = self.platforms();
        platforms.is_empty() || platforms.iter().any(|platform| platform.runs_on(engine))
    }

    /// Whether both have the same image, even if their image stores give it different ids.
    pub fn has_same_image(&self, other: &Self) -> bool {
        self.digests().any(|digest| other.is_known_as(digest))
    }

    pub fn is_known_as(&self, digest: Digest) -> bool {
        self.digests().any(|known| known == digest)
    }

    fn digests(&self) -> impl Iterator<Item = Digest> + '_ {
        let aliases = self.provenance().into_iter().flat_map(|it| &it.aliases);
        aliases.copied().chain([self.image])
    }
}

/// The error for a name under which nodes have different images, none of which takes precedence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("nodes have different images with that name ({0}): choose one with NAME@sha256:…")]
pub struct AmbiguousImage(String);

/// Returns the holders of a name, except those with a copy whose source node still has an image of
/// that name. The source may have rebuilt the image, which makes its copies out of date.
pub fn without_superseded(holders: &[ImageHolder]) -> Vec<&ImageHolder> {
    let is_original = |node: NodeId| {
        let mut holders = holders.iter();
        holders.any(|holder| holder.node == node && holder.copied_from().is_none())
    };
    let is_current = |holder: &&ImageHolder| !holder.copied_from().is_some_and(is_original);
    holders.iter().filter(is_current).collect()
}

/// Selects the holder whose image a name refers to. Trusted holders take precedence: first the
/// `preferred` node, unless it has only a copy, and then the one with the newest image. Fails if
/// the remaining holders have different images.
pub fn select_holder<'a>(
    holders: &[&'a ImageHolder],
    preferred: Option<NodeId>,
) -> Result<Option<&'a ImageHolder>, AmbiguousImage> {
    let is_original = |holder: &ImageHolder| holder.copied_from().is_none();
    let mut best = holders.to_vec();
    if narrow(&mut best, |holder| holder.is_trusted) {
        narrow(&mut best, |holder| {
            Some(holder.node) == preferred && is_original(holder)
        });
        let newest = best.iter().map(|holder| holder.created_at()).max();
        narrow(&mut best, |holder| Some(holder.created_at()) == newest);
    }
    narrow(&mut best, is_original);
    let mut distinct: Vec<&ImageHolder> = Vec::new();
    for holder in best {
        if !distinct.iter().any(|known| known.has_same_image(holder)) {
            distinct.push(holder);
        }
    }
    if distinct.len() < 2 {
        return Ok(distinct.pop());
    }
    let each = distinct.iter();
    let each = each.map(|holder| format!("{} has {}", holder.hostname, holder.image));
    Err(AmbiguousImage(each.collect::<Vec<_>>().join(", ")))
}

/// Keeps only the holders that match, unless none does. Returns whether any did.
fn narrow(holders: &mut Vec<&ImageHolder>, matches: impl Fn(&ImageHolder) -> bool) -> bool {
    let any = holders.iter().any(|holder| matches(holder));
    holders.retain(|holder| !any || matches(holder));
    any
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn image(number: u8) -> Digest {
        Digest::from_bytes([number; 32])
    }

    /// Images with higher numbers are newer.
    fn holder(node: u8, number: u8, is_trusted: bool, copied_from: Option<u8>) -> ImageHolder {
        ImageHolder {
            node: NodeId::from_bits(node.into()),
            hostname: format!("h{node}"),
            image: image(number),
            details: Some(ImageDetails {
                created_at: Timestamp(number.into()),
                provenance: Provenance {
                    copied_from: copied_from.map(|node| NodeId::from_bits(node.into())),
                    ..Provenance::default()
                },
                ..ImageDetails::default()
            }),
            is_trusted,
        }
    }

    /// Returns the image that the name resolves to on node 1.
    fn selected(holders: &[ImageHolder]) -> Result<Option<Digest>, AmbiguousImage> {
        let holder = select_holder(&without_superseded(holders), Some(NodeId::from_bits(1)))?;
        Ok(holder.map(|holder| holder.image))
    }

    #[test]
    fn this_manager_comes_first_then_the_newest_manager_then_workers() {
        let [here, second, third] = [1, 2, 3].map(|number| holder(number, number, true, None));
        let worker = holder(4, 4, false, None);
        let all = [here, second, third, worker];
        assert_eq!(selected(&all), Ok(Some(image(1))));
        assert_eq!(selected(&all[1..]), Ok(Some(image(3))));
        assert_eq!(selected(&all[3..]), Ok(Some(image(4))));
        assert_eq!(selected(&[]), Ok(None));
    }

    #[test]
    fn a_copy_follows_its_source_even_to_an_older_image() {
        for is_trusted in [true, false] {
            let copy = holder(1, 5, is_trusted, Some(2));
            let source = holder(2, 3, is_trusted, None);
            assert_eq!(selected(&[copy.clone(), source]), Ok(Some(image(3))));
            assert_eq!(selected(&[copy]), Ok(Some(image(5))));
        }
    }

    #[test]
    fn workers_must_agree_but_may_use_different_image_stores() {
        let mut workers = [holder(2, 2, false, None), holder(3, 3, false, None)];
        let error = selected(&workers).unwrap_err().to_string();
        let both = format!("h2 has {}, h3 has {}", image(2), image(3));
        assert!(error.contains(&both), "{error}");
        workers[1].details.as_mut().unwrap().provenance.aliases = vec![image(2)];
        assert_eq!(selected(&workers), Ok(Some(image(2))));
    }

    #[test]
    fn an_image_comes_from_a_registry_only_under_the_name_that_it_was_pulled_by() {
        let pulled = Provenance {
            repositories: vec!["alpine".to_owned()],
            ..Provenance::default()
        };
        assert_eq!(pulled.origin("alpine"), ImageOrigin::Registry);
        assert_eq!(pulled.origin("app"), ImageOrigin::Local);
    }
}
