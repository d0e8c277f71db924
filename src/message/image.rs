//! Images from node to node: calls of one question and one answer, for nodes that lack an image.
//!
//! Layers come in pieces, so that a node can pass on what it has while the rest is still on its way.

mod holder;
mod platform;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::holder::{
    AmbiguousImage, ImageDetails, ImageHolder, ImageOrigin, Provenance, select_holder,
    without_superseded,
};
pub use self::platform::ImagePlatform;
use crate::spec::{Digest, Timestamp};

/// Bytes in one piece of a layer; the last one is shorter.
pub const PIECE_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Ask {
    /// Which image does your engine have under this reference?
    Find { reference: String },
    /// What is it made of? Where the engine has to be asked, the answer takes as long as that hands the
    /// image out; `with_layers` demands that they can be had from there afterwards.
    Describe {
        image: Digest,
        with_layers: bool,
        /// The platform of the caller, which selects one build of a multi-platform image.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        platform: Option<ImagePlatform>,
    },
    /// How much of this layer could you send me?
    Offer { layer: Digest },
    /// The piece of the layer that begins there.
    Piece { layer: Digest, offset: u64 },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Answer {
    Found(Box<Found>),
    Described(Box<ImageContents>),
    Offered(LayerOffer),
    Piece(Bytes),
    /// Ask again: the piece is not here yet, or the layer goes to another node just now.
    Later,
    /// There is no such thing here.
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

/// An image, taken apart. All of it follows from the image's id, which is the digest of the first
/// manifest, or of `config` if there is no manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageContents {
    /// JSON, as it was written when the image was built.
    pub config: Bytes,
    /// From the lowest to the uppermost.
    pub layers: Vec<ImageLayer>,
    /// From the containerd image store: the indexes that lead to the manifest of one platform, and
    /// then that manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Bytes>,
}

/// A tar file, which may be compressed if a manifest lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageLayer {
    pub digest: Digest,
    pub bytes: u64,
}

/// What a node could send of a layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerOffer {
    /// From the beginning.
    pub bytes: u64,
    /// That is all of it.
    pub is_whole: bool,
    /// It goes to another node just now.
    pub is_busy: bool,
    /// How many nodes have had it from there.
    pub served: u32,
}

/// An image in an engine's list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HeldImage {
    #[serde(rename = "ID")]
    pub id: String,
    /// With their tags.
    pub names: Vec<String>,
    pub bytes: u64,
    pub created_at: Timestamp,
}
