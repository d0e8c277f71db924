//! OCI manifests and indexes, which identify images in the containerd image store.
//!
//! An index lists a manifest for each platform, and a manifest lists a config and layers, all by
//! digest. The digest of the first document therefore verifies the whole image.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use swarmr_protocol::image::{ImageContents, ImageLayer, ImagePlatform};
use swarmr_spec::Digest;

use super::archive::{ArchiveError, layers_of, unreadable};
use super::hashing_writer::digest_of;

/// Maximum size of a config or a manifest.
pub(super) const TEXT_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of manifests and indexes examined for one image.
pub(super) const MANIFESTS_MAX: usize = 256;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

/// A manifest, or an index if it has no config.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Manifest {
    media_type: Option<String>,
    #[serde(default)]
    pub(super) manifests: Vec<Descriptor>,
    pub(super) config: Option<Descriptor>,
    #[serde(default)]
    layers: Vec<Descriptor>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
pub(super) struct Descriptor {
    pub(super) digest: Digest,
    size: u64,
}

impl Manifest {
    pub(super) fn parse(text: &[u8]) -> Result<Self, ArchiveError> {
        serde_json::from_slice(text).map_err(|error| unreadable("the image's manifest", &error))
    }

    pub(super) fn layers(&self) -> Vec<ImageLayer> {
        let layers = self.layers.iter().map(|layer| ImageLayer {
            digest: layer.digest,
            bytes: layer.size,
        });
        layers.collect()
    }
}

/// Returns the platform specified in an image's config.
pub(super) fn platform_of(config: &[u8]) -> Result<ImagePlatform, ArchiveError> {
    serde_json::from_slice(config).map_err(|error| unreadable("the image's config", &error))
}

/// Returns whether the digests in `contents` prove that they belong to the image with the ID
/// `image`.
pub(super) fn verify(image: Digest, contents: &ImageContents) -> bool {
    let Ok(unpacked) = layers_of(&contents.config) else {
        return false;
    };
    let config = digest_of(&contents.config);
    let mut listed = vec![image];
    let mut last = None;
    for text in &contents.manifests {
        let manifest = Manifest::parse(text).ok();
        let Some(manifest) = manifest.filter(|_| listed.contains(&digest_of(text))) else {
            return false;
        };
        listed = manifest.manifests.iter().map(|it| it.digest).collect();
        last = Some(manifest);
    }
    match last {
        None => config == image && contents.layers.iter().map(|it| it.digest).eq(unpacked),
        Some(manifest) => {
            manifest.config.is_some_and(|it| it.digest == config)
                && manifest.layers() == contents.layers
                && unpacked.len() == contents.layers.len()
        }
    }
}

/// Returns the manifests that the containerd image store needs to load an image. An image from the
/// classic store has none, so one is generated, identically on every node.
pub(super) fn manifests_for(contents: &ImageContents) -> Vec<Bytes> {
    if !contents.manifests.is_empty() {
        return contents.manifests.clone();
    }
    let layers = contents.layers.iter();
    let layers = layers.map(|layer| descriptor(LAYER, layer.digest, layer.bytes));
    let config = &contents.config;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": descriptor(CONFIG, digest_of(config), config.len() as u64),
        "layers": layers.collect::<Vec<_>>(),
    });
    vec![manifest.to_string().into()]
}

/// Builds the `index.json` of an archive whose top-level manifest or index is `root`. The image is
/// not tagged.
pub(super) fn archive_index(root: &[u8]) -> Bytes {
    let media_type = Manifest::parse(root).ok().map(|root| {
        let implied = root.config.map_or(INDEX, |_| MANIFEST);
        root.media_type.unwrap_or_else(|| implied.to_owned())
    });
    let media_type = media_type.as_deref().unwrap_or(MANIFEST);
    let root = descriptor(media_type, digest_of(root), root.len() as u64);
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [root]});
    index.to_string().into()
}

fn descriptor(media_type: &str, digest: Digest, size: u64) -> Value {
    json!({"mediaType": media_type, "digest": digest, "size": size})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classic(layer: u8) -> ImageContents {
        let digest = Digest::from_bytes([layer; 32]);
        let config = json!({"rootfs": {"diff_ids": [digest]}});
        ImageContents {
            config: config.to_string().into(),
            layers: vec![ImageLayer { digest, bytes: 7 }],
            manifests: Vec::new(),
        }
    }

    #[test]
    fn every_link_from_the_id_to_the_layers_is_verified() {
        let plain = classic(1);
        let other = classic(2);
        assert!(verify(digest_of(&plain.config), &plain));
        assert!(!verify(digest_of(&other.config), &plain));
        let manifest = manifests_for(&plain).remove(0);
        let index = archive_index(&manifest);
        let id = digest_of(&index);
        let good = ImageContents {
            manifests: vec![index.clone(), manifest.clone()],
            ..plain
        };
        assert!(verify(id, &good));
        let forged = [
            ImageContents {
                config: other.config.clone(),
                ..good.clone()
            },
            ImageContents {
                layers: other.layers.clone(),
                ..good.clone()
            },
            ImageContents {
                manifests: vec![index.clone()],
                ..good.clone()
            },
            ImageContents {
                manifests: vec![manifest],
                ..good
            },
            ImageContents {
                manifests: vec![index, manifests_for(&other).remove(0)],
                ..other
            },
        ];
        for contents in forged {
            assert!(!verify(id, &contents), "{contents:?}");
        }
    }
}
