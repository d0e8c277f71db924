//! Downloads an image from other nodes. Each layer is fetched once, from the node that has served
//! that layer to the fewest others.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use swarmr_protocol::image::{
    ImageContents, ImageHolder, ImageLayer, ImagePlatform, ImageRequest, ImageResponse, LayerOffer,
    PIECE_BYTES,
};
use swarmr_runtime::RuntimeError;
use swarmr_runtime::images::{Archive, ImageView};
use swarmr_spec::{Digest, NodeId};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::archive::{self, MANIFEST};
use super::choose::choose_source;
use super::hashing_writer::{HashingWriter, digest_of, read_at};
use super::layer_cache::Layer;
use super::tar::{END, file_header, padding};
use super::{Images, manifest, store};

/// Deadline for a node to export an image from its engine and split the archive.
pub(super) const DESCRIBE_DEADLINE: Duration = Duration::from_secs(30 * 60);
const CHUNK_DEADLINE: Duration = Duration::from_secs(20);
/// Number of chunk requests in flight per layer.
const CHUNKS_IN_FLIGHT: usize = 4;
/// Number of layers downloaded concurrently.
const CONCURRENT_LAYERS: usize = 3;
/// Maximum number of nodes with the image that are queried for a layer. The same number of other
/// nodes, chosen at random, is queried too.
const QUERIED_MAX: usize = 32;
/// Average delay before retrying while all sources of a layer are busy. It starts short, because the
/// node that keeps a source busy can pass on its first chunk almost at once.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);
/// The download fails if a layer makes no progress for this long.
const STALL_MAX: Duration = Duration::from_secs(60);
/// Number of concurrent image inspections on the engine.
const CONCURRENT_INSPECTIONS: usize = 8;
const OCI_LAYOUT: &str = r#"{"imageLayoutVersion":"1.0.0"}"#;

/// Why an image could not be fetched.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("{}", .0.join("; "))]
    NotDescribed(Vec<String>),
    #[error("cannot download layer {0}: no other node is sending it")]
    Stalled(Digest),
    #[error("layer {layer} from nodes {from:?} does not match its digest")]
    Damaged { layer: Digest, from: Vec<NodeId> },
    #[error("cannot store the image on this node: {0}")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error("the engine loaded the image but does not list it")]
    MissingAfterLoad,
    #[error("the engine loaded the image without some of its layers")]
    Incomplete,
}

impl Images {
    /// Ensures that this node's engine has the image that other nodes know by the ID `image`. The
    /// local ID differs if one engine uses the classic image store and the other uses containerd's.
    pub(super) async fn fetch(
        &self,
        image: Digest,
        holders: &[ImageHolder],
    ) -> Result<ImageView, FetchError> {
        let _guard = self.digest_locks.acquire(image).await;
        if let Some(view) = self.find_native(&[image]).await? {
            return Ok(view);
        }
        let platform = self.platform().await?;
        let contents = self.contents(image, platform, holders).await?;
        if let Some(view) = self.find_native(&other_ids(image, &contents)).await? {
            return Ok(view);
        }
        let local_layers = self.local_layer_count(&contents).await;
        let view = match self
            .fetch_above(image, &contents, local_layers, holders)
            .await
        {
            // The engine may have removed its layers in the meantime, or have them in another
            // compression, so retry with all layers.
            Err(FetchError::Engine(_) | FetchError::Incomplete) if local_layers > 0 => {
                self.fetch_above(image, &contents, 0, holders).await?
            }
            result => result?,
        };
        self.cache_contents(image, platform.clone(), Arc::new(contents));
        Ok(view)
    }

    /// Returns the first of these images that is present for this node's platform.
    async fn find_native(&self, ids: &[Digest]) -> Result<Option<ImageView>, RuntimeError> {
        for id in ids {
            if let Some(view) = self.engine.find(&id.to_string()).await?
                && self.is_native(&view).await?
            {
                return Ok(Some(view));
            }
        }
        Ok(None)
    }

    /// Fetches all layers except the lowest `local_layers`, which the engine already has, and loads the
    /// image into the engine.
    async fn fetch_above(
        &self,
        image: Digest,
        contents: &ImageContents,
        local_layers: usize,
        holders: &[ImageHolder],
    ) -> Result<ImageView, FetchError> {
        let missing: BTreeMap<Digest, ImageLayer> = contents.layers[local_layers..]
            .iter()
            .map(|layer| (layer.digest, *layer))
            .collect();
        // Shuffle, so that nodes do not all request the same layer at once.
        let mut missing: Vec<ImageLayer> = missing.into_values().collect();
        missing.shuffle(&mut rand::rng());
        let _receiving = self.start_receiving(image, missing.clone());
        let layers: Vec<Arc<Layer>> = stream::iter(missing)
            .map(|layer| self.layer(image, layer, holders))
            .buffer_unordered(CONCURRENT_LAYERS)
            .try_collect()
            .await?;
        self.engine.load(archive_of(contents, layers)).await?;
        let ids = [vec![image], other_ids(image, contents)].concat();
        let view = self.find_native(&ids).await?;
        let view = view.ok_or(FetchError::MissingAfterLoad)?;
        // The containerd store reports success even if it lacks an omitted layer, and then lists no
        // layers. Such an image cannot be passed on, and may not run.
        if local_layers > 0 && view.layers.len() != contents.layers.len() {
            if let Err(error) = self.engine.remove(&view.id.to_string()).await {
                tracing::debug!(image = %view.id, %error, "cannot remove an incomplete image");
            }
            return Err(FetchError::Incomplete);
        }
        Ok(view)
    }

    /// Requests the image's config and layer list. All nodes try the same holder first, so that
    /// only one engine has to export it.
    pub(super) async fn contents(
        &self,
        image: Digest,
        platform: &ImagePlatform,
        holders: &[ImageHolder],
    ) -> Result<ImageContents, FetchError> {
        let mut errors = Vec::new();
        let query = ImageRequest::Describe {
            image,
            with_layers: false,
            platform: Some(platform.clone()),
            only_layers: Some(Vec::new()),
        };
        let is_source = |holder: &&ImageHolder| holder.image == image && holder.runs_on(platform);
        for holder in holders.iter().filter(is_source) {
            let why = match self
                .peers
                .query(holder.node, &query, DESCRIBE_DEADLINE)
                .await
            {
                Ok(ImageResponse::Described(contents)) if manifest::verify(image, &contents) => {
                    // Nodes of older releases do not report the platform beforehand.
                    match manifest::platform_of(&contents.config) {
                        Ok(built) if built.runs_on(platform) => return Ok(*contents),
                        Ok(built) => format!("its image is for {built}, this node is {platform}"),
                        Err(error) => error.to_string(),
                    }
                }
                Ok(ImageResponse::Refused(why)) => why,
                Err(error) => format!("{error:#}"),
                Ok(_) => "its image metadata does not match the image ID".to_owned(),
            };
            errors.push(format!("node {}: {why}", holder.hostname));
        }
        Err(FetchError::NotDescribed(errors))
    }

    /// Returns how many of the image's lowest layers the engine already has from images with the
    /// same base. These need not be downloaded.
    ///
    /// The containerd image store needs a layer in the compression that the manifest lists, and its API
    /// does not report that. The count is therefore only a guess if the store cannot be read.
    async fn local_layer_count(&self, contents: &ImageContents) -> usize {
        if let Some(store) = self.engine.store().await {
            let contents = contents.clone();
            let counting = spawn_blocking(move || store::present_layer_count(&store, &contents));
            return counting.await.unwrap_or_default();
        }
        let unpacked = archive::layers_of(&contents.config).unwrap_or_default();
        let images = self.engine.images().await.unwrap_or_default();
        let common = stream::iter(images)
            .map(|image| async move { self.engine.find(&image.id).await })
            .buffer_unordered(CONCURRENT_INSPECTIONS)
            .filter_map(|found| std::future::ready(found.ok().flatten()))
            .map(|found| {
                let pairs = found.layers.iter().zip(&unpacked);
                pairs.take_while(|(one, other)| one == other).count()
            });
        common
            .fold(0, |most, common| std::future::ready(most.max(common)))
            .await
    }

    /// Returns a layer from the cache, or downloads it from other nodes.
    pub(super) async fn layer(
        &self,
        image: Digest,
        descriptor: ImageLayer,
        holders: &[ImageHolder],
    ) -> Result<Arc<Layer>, FetchError> {
        let _guard = self.digest_locks.acquire(descriptor.digest).await;
        if let Some(layer) = self.cache.get_complete(descriptor.digest) {
            return Ok(layer);
        }
        let mut distrusted = BTreeSet::new();
        loop {
            let layer = self.cache.begin(descriptor)?;
            let download = Download {
                images: self,
                image,
                layer: &layer,
                holders,
                distrusted: &distrusted,
                sources: BTreeMap::new(),
            };
            let from = match download.run().await {
                Ok(from) => from,
                Err(error) => {
                    self.cache.discard(&layer);
                    return Err(error);
                }
            };
            let Err(from) = from else { return Ok(layer) };
            self.cache.discard(&layer);
            tracing::warn!(layer = %descriptor.digest, ?from, "a downloaded layer does not match its digest");
            if !distrusted.is_empty() {
                let layer = descriptor.digest;
                return Err(FetchError::Damaged { layer, from });
            }
            distrusted.extend(from);
        }
    }
}

/// The download of one layer.
struct Download<'a> {
    images: &'a Images,
    image: Digest,
    layer: &'a Arc<Layer>,
    holders: &'a [ImageHolder],
    /// Nodes that sent corrupt data in an earlier attempt.
    distrusted: &'a BTreeSet<NodeId>,
    /// Bytes received from each node.
    sources: BTreeMap<NodeId, u64>,
}

impl Download<'_> {
    /// Downloads the whole layer. If its digest does not match, `Ok(Err)` lists the nodes that sent
    /// it.
    async fn run(mut self) -> Result<Result<(), Vec<NodeId>>, FetchError> {
        let descriptor = self.layer.descriptor;
        let mut writer = HashingWriter::new(self.layer.file.clone());
        // The export of a large layer takes long, and does not count as a stall.
        let mut first_offers = Some(self.offers_after_export(0).await);
        let mut retry_delay = RETRY_DELAY_MIN;
        let mut progress_at = Instant::now();
        let mut tried = BTreeSet::new();
        while writer.bytes_received() < descriptor.bytes {
            let before = writer.bytes_received();
            let offers = match first_offers.take() {
                Some(offers) => offers,
                None => self.offers_after_export(before).await,
            };
            let Some(source) = choose_source(&offers, before, &tried) else {
                if progress_at.elapsed() > STALL_MAX {
                    return Err(FetchError::Stalled(descriptor.digest));
                }
                tried.clear();
                sleep(retry_delay.mul_f64(0.5 + rand::random::<f64>())).await;
                retry_delay = RETRY_DELAY_MAX.min(retry_delay * 2);
                continue;
            };
            self.read(source, &mut writer).await?;
            tried.insert(source);
            if writer.bytes_received() > before {
                progress_at = Instant::now();
                *self.sources.entry(source).or_default() += writer.bytes_received() - before;
            }
        }
        let (received, _) = writer.finish().await?;
        if received.digest != descriptor.digest {
            return Ok(Err(self.sources.into_keys().collect()));
        }
        for (node, bytes) in &self.sources {
            tracing::info!(layer = %descriptor.digest, %node, bytes, "received a layer of an image");
        }
        Ok(Ok(()))
    }

    /// Returns the offers for the layer, after having it exported if no node has more than
    /// `local_bytes` of it. Nodes that are waiting for the same layer make offers too.
    async fn offers_after_export(&self, local_bytes: u64) -> Vec<(NodeId, LayerOffer)> {
        let offers = self.offers().await;
        let has_more = |offer: &LayerOffer| offer.is_whole || offer.bytes > local_bytes;
        if offers.iter().any(|(_, offer)| has_more(offer)) {
            return offers;
        }
        self.request_export().await;
        self.offers().await
    }

    async fn offers(&self) -> Vec<(NodeId, LayerOffer)> {
        let query = ImageRequest::Offer {
            layer: self.layer.descriptor.digest,
        };
        let others = self.images.peers.others();
        let holders: BTreeSet<NodeId> = self.holders.iter().map(|holder| holder.node).collect();
        let is_holder = |node: &&NodeId| holders.contains(node);
        let mut queried: Vec<NodeId> = others.iter().filter(is_holder).copied().collect();
        let rest: Vec<NodeId> = others.iter().filter(|it| !is_holder(it)).copied().collect();
        queried.truncate(QUERIED_MAX);
        queried.extend(rest.sample(&mut rand::rng(), QUERIED_MAX));
        queried.retain(|node| !self.distrusted.contains(node));
        let responses = self.images.peers.query_all(queried, &query).await;
        responses
            .into_iter()
            .filter_map(|(node, response)| match response {
                ImageResponse::Offered(offer) => Some((node, offer)),
                _ => None,
            })
            .collect()
    }

    /// Requests that a holder export the layer, because no node has it cached.
    async fn request_export(&self) {
        let query = ImageRequest::Describe {
            image: self.image,
            with_layers: true,
            platform: self.images.platform.get().cloned(),
            only_layers: Some(vec![self.layer.descriptor.digest]),
        };
        let trusted = |holder: &&ImageHolder| {
            holder.image == self.image && !self.distrusted.contains(&holder.node)
        };
        for holder in self.holders.iter().filter(trusted) {
            let response = self
                .images
                .peers
                .query(holder.node, &query, DESCRIBE_DEADLINE);
            if let Ok(ImageResponse::Described(_)) = response.await {
                return;
            }
        }
    }

    /// Reads chunks from one node until it stops sending.
    async fn read(&self, source: NodeId, writer: &mut HashingWriter) -> io::Result<()> {
        let descriptor = self.layer.descriptor;
        let peers = &self.images.peers;
        let step = usize::try_from(PIECE_BYTES).map_err(io::Error::other)?;
        let offsets = (writer.bytes_received()..descriptor.bytes).step_by(step);
        let mut pieces = stream::iter(offsets)
            .map(|offset| async move {
                let layer = descriptor.digest;
                let query = ImageRequest::Piece { layer, offset };
                (offset, peers.query(source, &query, CHUNK_DEADLINE).await)
            })
            .buffered(CHUNKS_IN_FLIGHT);
        while let Some((offset, response)) = pieces.next().await {
            let want = PIECE_BYTES.min(descriptor.bytes - offset);
            match response {
                Ok(ImageResponse::Piece(piece)) if piece.len() as u64 == want => {
                    writer.push(&piece).await?;
                    writer.flush().await?;
                    self.layer.set_available(writer.bytes_received());
                }
                _ => break,
            }
        }
        Ok(())
    }
}

/// Returns the IDs that an image has in the containerd image store and in the classic one, except `image`.
fn other_ids(image: Digest, contents: &ImageContents) -> Vec<Digest> {
    let manifests = manifest::manifests_for(contents);
    let documents = manifests.first().into_iter().chain([&contents.config]);
    let ids = documents.map(|text| digest_of(text));
    ids.filter(|id| *id != image).collect()
}

/// Builds the archive to load, containing only the layers that the engine lacks. The classic image
/// store reads its `manifest.json`, and the containerd one its `index.json`.
pub(super) fn archive_of(contents: &ImageContents, layers: Vec<Arc<Layer>>) -> Archive {
    let all: Vec<Digest> = contents.layers.iter().map(|layer| layer.digest).collect();
    let text = |path: &str, text: Bytes| {
        let header = Bytes::copy_from_slice(&file_header(path, text.len() as u64));
        let padding = tar_padding(text.len() as u64);
        stream::iter([Ok(header), Ok(text), Ok(padding)]).boxed()
    };
    let blob = |content: &Bytes| text(&archive::blob_path(digest_of(content)), content.clone());
    let manifests = manifest::manifests_for(contents);
    let mut parts: Vec<Archive> = manifests
        .iter()
        .chain([&contents.config])
        .map(blob)
        .collect();
    parts.extend(layers.into_iter().map(layer_of_archive));
    let config = digest_of(&contents.config);
    parts.push(text(MANIFEST, archive::manifest(config, &all).into()));
    if let Some(root) = manifests.first() {
        parts.push(text("index.json", manifest::archive_index(root)));
        parts.push(text("oci-layout", OCI_LAYOUT.into()));
    }
    parts.push(stream::iter([Ok(Bytes::from_static(END))]).boxed());
    stream::iter(parts).flatten().boxed()
}

fn layer_of_archive(layer: Arc<Layer>) -> BoxStream<'static, Result<Bytes, RuntimeError>> {
    let descriptor = layer.descriptor;
    let header = file_header(&archive::blob_path(descriptor.digest), descriptor.bytes);
    let content = stream::try_unfold((layer, 0), move |(layer, at)| async move {
        let bytes = PIECE_BYTES.min(descriptor.bytes - at);
        if bytes == 0 {
            return Ok(None);
        }
        let piece = read_at(&layer.file, at, bytes).await;
        let piece = piece.map_err(|error| RuntimeError::Refused(error.to_string()))?;
        Ok(Some((piece, (layer, at + bytes))))
    });
    stream::iter([Ok(Bytes::copy_from_slice(&header))])
        .chain(content)
        .chain(stream::iter([Ok(tar_padding(descriptor.bytes))]))
        .boxed()
}

/// Returns the zeros that pad a file of `bytes` bytes to a whole tar block.
fn tar_padding(bytes: u64) -> Bytes {
    Bytes::from_static(&END[..usize::try_from(padding(bytes)).unwrap_or_default()])
}
