//! Lookup of an image by reference, on this node and on the others.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_protocol::image::{Found, ImageDetails, ImageHolder, ImageRequest, ImageResponse};
use swarmr_runtime::RuntimeError;
use swarmr_runtime::images::ImageView;
use swarmr_spec::{NodeId, image};

use super::Images;

/// An image in this node's engine.
#[derive(Debug)]
pub(super) struct LocalImage {
    pub(super) view: ImageView,
    /// Whether the engine found the image by the requested reference, rather than only by its ID.
    pub(super) is_direct: bool,
    /// Whether the image is built for this node's platform.
    pub(super) is_native: bool,
}

impl Images {
    /// Returns the local image that `reference` resolves to, preferring one for this node's
    /// platform.
    pub(super) async fn find_local(
        &self,
        reference: &str,
    ) -> Result<Option<LocalImage>, RuntimeError> {
        let mut candidates = vec![reference.to_owned()];
        if let Some(digest) = image::digest(reference) {
            candidates.push(digest.to_string());
            candidates.extend(
                self.records
                    .known_as(digest)
                    .iter()
                    .map(ToString::to_string),
            );
        }
        let mut foreign = None;
        for candidate in candidates {
            let Some(view) = self.engine.find(&candidate).await? else {
                continue;
            };
            let local = LocalImage {
                is_direct: candidate == reference,
                is_native: self.is_native(&view).await?,
                view,
            };
            if local.is_native {
                return Ok(Some(local));
            }
            foreign.get_or_insert(local);
        }
        Ok(foreign)
    }

    /// Whether the engine has this image for its own platform.
    pub(super) async fn is_native(&self, view: &ImageView) -> Result<bool, RuntimeError> {
        let platform = self.platform().await?;
        if !view.platform.architecture.is_empty() && view.platform.runs_on(platform) {
            return Ok(true);
        }
        let platforms = self.engine.platforms_of(view).await?;
        Ok(platforms.iter().any(|built| built.runs_on(platform)))
    }

    /// Builds this node's response to [`ImageRequest::Find`].
    pub(super) async fn handle_find(&self, reference: &str) -> Result<Option<Found>, RuntimeError> {
        let Some(LocalImage { view, .. }) = self.find_local(reference).await? else {
            return Ok(None);
        };
        // Managers of older releases do not announce their builds, but look them up.
        self.records.record_if_built_here(&view).await;
        Ok(Some(Found {
            image: view.id,
            hostname: self.hostname.clone(),
            details: Some(ImageDetails {
                platforms: self.engine.platforms_of(&view).await?,
                is_manifest: view.is_manifest,
                bytes: view.bytes,
                created_at: view.created_at,
                provenance: self.records.provenance(&view),
                build_names: view.build_names().cloned().collect(),
            }),
        }))
    }

    /// All nodes that have an image under this reference, including this one.
    pub(crate) async fn holders(&self, reference: &str) -> Vec<ImageHolder> {
        self.peers.await_membership().await;
        self.holders_among(reference, self.peers.others()).await
    }

    /// Returns the holders of the image among this node and `others`. Every node sorts them the
    /// same way, so all download from the same holder first and only one engine has to export the
    /// image.
    pub(crate) async fn holders_among(
        &self,
        reference: &str,
        others: Vec<NodeId>,
    ) -> Vec<ImageHolder> {
        let Some((local_node, managers)) = self.peers.membership() else {
            return Vec::new();
        };
        let request = ImageRequest::Find {
            reference: reference.to_owned(),
        };
        let (own, responses) = tokio::join!(
            self.handle_find(reference),
            self.peers.query_all(others, &request)
        );
        let mut found = BTreeMap::new();
        found.extend(own.ok().flatten().map(|own| (local_node, own)));
        for (node, response) in responses {
            if let ImageResponse::Found(response) = response {
                found.entry(node).or_insert(*response);
            }
        }
        let mut holders: Vec<ImageHolder> = found
            .into_iter()
            .map(|(node, found)| holder(node, found, local_node, &managers))
            .collect();
        holders.sort_by_key(|it| (!it.is_trusted, it.copied_from().is_some(), it.node));
        holders
    }
}

fn holder(
    node: NodeId,
    found: Found,
    local_node: NodeId,
    managers: &BTreeSet<NodeId>,
) -> ImageHolder {
    let mut holder = ImageHolder {
        node,
        hostname: found.hostname,
        image: found.image,
        details: found.details,
        is_trusted: false,
    };
    let is_reliable = node == local_node || managers.contains(&node);
    // An image that a manager copied from a worker is trusted no more than that worker.
    holder.is_trusted = is_reliable && managers.contains(&holder.copied_from().unwrap_or(node));
    holder
}
