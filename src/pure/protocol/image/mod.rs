//! Request-response calls for copying images between nodes.
//!
//! Layers are sent in chunks, so that a node can forward what it has while it is still receiving
//! the rest.

pub mod copies;
mod holder;
mod platform;

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::holder::{
    AmbiguousImage, ImageDetails, ImageHolder, ImageOrigin, Provenance, select_holder,
    without_superseded,
};
pub use self::platform::ImagePlatform;
use swarmr_spec::image::COLLECTION_LABEL;
use swarmr_spec::{Digest, NodeId, ServiceSpec, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::release::ReleaseStatus;

/// Size of a layer's chunks. The last one may be shorter.
pub const PIECE_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ImageRequest {
    /// Looks up the image that the node's engine has under this reference.
    Find { reference: String },
    /// Returns an image's contents. If the node has to export the image from its engine, it
    /// responds only after the export. If `with_layers` is set, the node must also be able to serve
    /// the layers afterwards.
    Describe {
        image: Digest,
        with_layers: bool,
        /// The platform of the caller, which selects one build of a multi-platform image.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        platform: Option<ImagePlatform>,
        /// The only layers that the caller needs, which can spare the node a full export. `None`
        /// means all layers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only_layers: Option<Vec<Digest>>,
    },
    /// Returns how much of this layer the node could send.
    Offer { layer: Digest },
    /// Returns the layer's chunk that starts at `offset`.
    Piece { layer: Digest, offset: u64 },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ImageResponse {
    Found(Box<Found>),
    Described(Box<ImageContents>),
    Offered(LayerOffer),
    Piece(Bytes),
    /// Retry later: the chunk has not arrived yet, or the layer is being sent to another node.
    Later,
    /// The node does not have the requested image or layer.
    Nothing,
    Refused(String),
}

/// An image that a node has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    pub image: Digest,
    pub hostname: String,
    /// `None` from nodes of older releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<ImageDetails>,
}

/// The parts of an image. All are determined by the image's ID, which is the digest of the first
/// manifest, or of `config` if there is no manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageContents {
    /// The image's configuration in JSON, exactly as it was built.
    pub config: Bytes,
    /// The layers, from bottom to top.
    pub layers: Vec<ImageLayer>,
    /// The indexes that lead to the manifest of one platform, followed by that manifest. Empty
    /// unless the image comes from the containerd image store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Bytes>,
}

/// One layer of an image: a tar file, which may be compressed if a manifest lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageLayer {
    pub digest: Digest,
    pub bytes: u64,
}

/// How much a node has received of the layers that it lacks of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageProgress {
    pub received_bytes: u64,
    pub total_bytes: u64,
}

impl fmt::Display for ImageProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MB: u64 = 1_000_000;
        let total = self.total_bytes.div_ceil(MB);
        if self.received_bytes < self.total_bytes {
            write!(f, "{} of {total} MB", self.received_bytes / MB)
        } else {
            write!(f, "loading {total} MB into the engine")
        }
    }
}

/// The part of a layer that a node can send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerOffer {
    /// Number of bytes available from the start of the layer.
    pub bytes: u64,
    /// Whether that is the complete layer.
    pub is_whole: bool,
    /// Whether the layer is being sent to another node.
    pub is_busy: bool,
    /// Number of nodes that have fetched the layer from this one.
    pub served: u32,
}

/// The image references in the specs of all services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeededImages {
    /// Those of current specs, of the specs that a rollback returns to, and of unfinished tasks.
    pub required: BTreeSet<String>,
    /// Those of older revisions and releases.
    pub history: BTreeSet<String>,
    /// Whether the requesting node may remove images only for `image prune`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_collection_off: bool,
}

impl NeededImages {
    pub fn for_node(state: &State, node: NodeId) -> Self {
        let label = state
            .node(node)
            .and_then(|node| node.spec.labels.get(COLLECTION_LABEL));
        Self {
            is_collection_off: label.is_some_and(|value| value == "false"),
            ..Self::of(state)
        }
    }

    pub fn of(state: &State) -> Self {
        let mut needed = Self::default();
        for service in state.services() {
            let unfinished = state.tasks_of(service.id).filter(|it| !it.has_ended());
            let versions: BTreeSet<u64> = unfinished.map(|it| it.spec_version).collect();
            let running = versions.iter().filter_map(|it| service.spec_at(*it));
            let previous = service.previous.iter().map(|it| &it.spec);
            let target = service.rollback_target().map(|it| it.spec);
            for spec in running
                .chain(previous)
                .chain(&target)
                .chain([&service.spec])
            {
                needed.required.extend(images_of(spec));
            }
            for revision in &service.revisions {
                needed.history.extend(images_of(&revision.spec));
            }
        }
        for history in state.stack_histories() {
            // `stack rollback` returns to the newest release, or to the last earlier one that succeeded.
            let mut releases = history.releases.iter().rev();
            let newest = releases.next();
            let target = releases.find(|release| {
                let outcome = release.outcome.as_ref();
                outcome.is_some_and(|it| it.status == ReleaseStatus::Succeeded)
            });
            for service in newest.into_iter().chain(target).flat_map(|it| &it.services) {
                needed.required.extend(images_of(&service.spec));
            }
            for service in history.releases.iter().flat_map(|it| &it.services) {
                needed.history.extend(images_of(&service.spec));
            }
        }
        needed.history = &needed.history - &needed.required;
        needed
    }
}

fn images_of(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    spec.images()
        .filter(|image| !image.is_empty())
        .map(str::to_owned)
}

/// An image in an engine's list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HeldImage {
    #[serde(rename = "ID")]
    pub id: String,
    /// The image's names, including tags.
    pub names: Vec<String>,
    pub bytes: u64,
    pub created_at: Timestamp,
}
