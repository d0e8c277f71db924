//! Writes an image to an archive for a backup, and loads it from there.
//!
//! The archive is that of a transfer between nodes, with all layers, so both image stores read it. It
//! is an unnamed file and not a pipe, because restic takes the end of a pipe for the end of the data.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use sha2::{Digest as _, Sha256};
use swarmr_protocol::image::{
    ImageContents, ImageDetails, ImageHolder, ImagePlatform, ImageRequest,
};
use swarmr_runtime::RuntimeError;
use swarmr_runtime::images::ImageView;
use swarmr_spec::{Digest, NodeId};
use swarmr_state::objects::protection::ImageBackup;
use tokio::io::AsyncWriteExt as _;
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use super::archive::{self, MANIFEST};
use super::export::{ExportError, ExportRequest};
use super::fetch::{DESCRIBE_DEADLINE, FetchError, archive_of};
use super::layer_cache::Layer;
use super::manifest::{Manifest, TEXT_BYTES_MAX};
use super::{ImageCollector, Images};

const READ_BYTES: usize = 1 << 20;

type Layers = BTreeMap<Digest, Arc<Layer>>;

/// A manager's access to images as archives.
#[derive(Debug)]
pub struct ImageArchives<'a> {
    pub(crate) images: &'a Images,
    pub(crate) collector: &'a ImageCollector,
}

impl ImageArchives<'_> {
    /// Returns the complete archive of the image of `source`, which is one of `holders`.
    pub async fn write(&self, source: &ImageHolder, holders: &[ImageHolder]) -> io::Result<File> {
        Box::pin(self.images.write_archive(source, holders)).await
    }

    /// Makes room for an image, and returns an unnamed file for its archive.
    pub async fn create_file(&self, bytes: u64) -> io::Result<File> {
        // The cache refuses too, and says how much is missing.
        self.collector.make_room_for_copy(bytes, true).await;
        self.images.cache.create_temp_file(bytes)
    }

    /// Loads an archive, and names the image like a copy for `reference`.
    pub async fn load(
        &self,
        archive: File,
        reference: &str,
        backup: &ImageBackup,
    ) -> Result<(), RuntimeError> {
        let loading = self.images.load_archive(archive, reference, backup);
        Box::pin(self.collector.track(reference, loading)).await
    }
}

impl Images {
    pub(super) async fn write_archive(
        &self,
        source: &ImageHolder,
        holders: &[ImageHolder],
    ) -> io::Result<File> {
        // This node need not be able to run the image, nor have a working engine.
        let own = self.platform.get().filter(|it| source.runs_on(it));
        let platform = own.or(source.platforms().first());
        let platform = platform.cloned().unwrap_or_default();
        let local_node = self.peers.membership().map(|(node, _)| node);
        let is_local = |it: &ImageHolder| Some(it.node) == local_node && it.image == source.image;
        let (contents, layers) = if holders.iter().any(is_local) {
            let exported = self.export_layers(source.image, platform).await;
            exported.map_err(io::Error::other)?
        } else {
            let downloaded = self.download_layers(source, platform, holders).await;
            downloaded.map_err(io::Error::other)?
        };
        let bytes = layers.values().map(|it| it.descriptor.bytes).sum();
        let mut file = tokio::fs::File::from_std(self.cache.create_temp_file(bytes)?);
        let mut archive = archive_of(&contents, layers.into_values().collect());
        while let Some(chunk) = archive.next().await {
            file.write_all(&chunk.map_err(io::Error::other)?).await?;
        }
        file.flush().await?;
        Ok(file.into_std().await)
    }

    /// Takes the layers one by one, because all together may not fit into the cache.
    async fn export_layers(
        &self,
        image: Digest,
        platform: ImagePlatform,
    ) -> Result<(ImageContents, Layers), ExportError> {
        let mut request = ExportRequest {
            image,
            platform,
            only_layers: Some(Vec::new()),
        };
        let contents = self.export(&request, None).await?;
        let mut layers = Layers::new();
        for descriptor in &contents.layers {
            let digest = descriptor.digest;
            if self.cache.get_complete(digest).is_none() {
                request.only_layers = Some(vec![digest]);
                self.export(&request, Some(&contents)).await?;
            }
            let evicted = || io::Error::other(format!("layer {digest} is too large"));
            let layer = self.cache.get_complete(digest).ok_or_else(evicted)?;
            // The containerd store's files are cached unread, and no receiver checks them here.
            if digest_of_layer(&layer).await? != digest {
                self.cache.discard(&layer);
                return Err(archive::ArchiveError::Damaged(digest).into());
            }
            layers.insert(digest, layer);
        }
        Ok((contents, layers))
    }

    async fn download_layers(
        &self,
        source: &ImageHolder,
        platform: ImagePlatform,
        holders: &[ImageHolder],
    ) -> Result<(ImageContents, Layers), FetchError> {
        let image = source.image;
        let contents = self.contents(image, &platform, holders).await?;
        let mut layers = Layers::new();
        for layer in &contents.layers {
            // A download requests only exports for this node's platform. It reports any failure.
            if self.cache.get_complete(layer.digest).is_none() {
                let export = ImageRequest::Describe {
                    image,
                    with_layers: true,
                    platform: Some(platform.clone()),
                    only_layers: Some(vec![layer.digest]),
                };
                let exporting = self.peers.query(source.node, &export, DESCRIBE_DEADLINE);
                drop(exporting.await);
            }
            layers.insert(layer.digest, self.layer(image, *layer, holders).await?);
        }
        Ok((contents, layers))
    }

    pub(super) async fn load_archive(
        &self,
        archive: File,
        reference: &str,
        backup: &ImageBackup,
    ) -> Result<(), RuntimeError> {
        self.peers.await_membership().await;
        let membership = self.peers.membership();
        let (local_node, _) = membership.ok_or_else(|| refused("this node is still starting"))?;
        let view = self.load_file(archive).await?;
        let source = ImageHolder {
            // A copy is trusted if it came from a manager.
            node: if backup.is_trusted {
                local_node
            } else {
                NodeId::from_bits(0)
            },
            hostname: String::new(),
            image: backup.image,
            details: Some(ImageDetails {
                build_names: vec![backup.build_name.clone()],
                ..ImageDetails::default()
            }),
            is_trusted: false,
        };
        self.register_copy(&view, reference, &source).await
    }

    async fn load_file(&self, archive: File) -> Result<ImageView, RuntimeError> {
        let reading = spawn_blocking(move || possible_ids(&archive).map(|ids| (ids, archive)));
        let (ids, archive) = reading.await.map_err(refused)?.map_err(refused)?;
        let chunks = ReaderStream::with_capacity(tokio::fs::File::from_std(archive), READ_BYTES);
        self.engine.load(chunks.map_err(refused).boxed()).await?;
        for id in ids {
            if let Some(view) = self.engine.find(&id).await? {
                return Ok(view);
            }
        }
        Err(refused(FetchError::MissingAfterLoad))
    }
}

async fn digest_of_layer(layer: &Arc<Layer>) -> io::Result<Digest> {
    let layer = layer.clone();
    let hashing = spawn_blocking(move || {
        let mut digest = Sha256::new();
        let mut buffer = vec![0; READ_BYTES];
        let mut offset = 0;
        while let length @ 1.. = layer.file.read_at(&mut buffer, offset)? {
            digest.update(&buffer[..length]);
            offset += length as u64;
        }
        Ok(Digest::from_bytes(digest.finalize().into()))
    });
    hashing.await?
}

/// Returns the IDs that the archive's image gets in the two image stores, and rewinds the file.
fn possible_ids(mut file: &File) -> io::Result<Vec<String>> {
    let mut ids = Vec::new();
    file.rewind()?;
    for entry in tar::Archive::new(file).entries_with_seek()? {
        let entry = entry?;
        let is_classic = *entry.path_bytes() == *MANIFEST.as_bytes();
        if !is_classic && *entry.path_bytes() != *b"index.json" {
            continue;
        }
        let text = io::read_to_string(entry.take(TEXT_BYTES_MAX))?;
        if is_classic {
            let listed = archive::listed(text.as_bytes()).map_err(io::Error::other)?;
            ids.push(listed.config.replace("blobs/sha256/", "sha256:"));
        } else {
            let index = Manifest::parse(text.as_bytes()).map_err(io::Error::other)?;
            ids.extend(index.manifests.iter().map(|it| it.digest.to_string()));
        }
    }
    file.rewind()?;
    Ok(ids)
}

fn refused(error: impl ToString) -> RuntimeError {
    RuntimeError::Refused(error.to_string())
}
