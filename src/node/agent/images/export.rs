//! Puts the layers of a local image into the layer cache, from the engine's store or its exported archive.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use swarmr_protocol::image::{ImageContents, ImagePlatform};
use swarmr_runtime::RuntimeError;
use swarmr_runtime::images::ImageStore;
use swarmr_spec::Digest;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Images;
use super::archive::{self, ArchiveEntry, ArchiveError, Files, MANIFEST};
use super::hashing_writer::{HashingWriter, read_at};
use super::manifest::{self, MANIFESTS_MAX, Manifest, TEXT_BYTES_MAX};
use super::store;
use super::tar::{ChannelReader, EntryKind, Part, TarError, read_parts};

/// Idle timeout of an export. An engine may write the whole archive to disk before it sends the
/// first byte.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Capacity, in chunks, of the channels to and from the thread that parses an archive.
const QUEUE_LENGTH: usize = 8;

/// Why an image cannot be exported.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error("cannot read the engine's image archive: {0}")]
    Tar(#[from] TarError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("cannot cache the image's layers for other nodes: {0}")]
    Disk(#[from] io::Error),
    #[error("cannot read the engine's image store: {0}")]
    Store(io::Error),
    #[error("the image export timed out: the engine sent no data for {IDLE_TIMEOUT:?}")]
    TimedOut,
}

/// What another node needs of a local image.
#[derive(Debug)]
pub(super) struct ExportRequest {
    pub(super) image: Digest,
    /// Selects one build of a multi-platform image.
    pub(super) platform: ImagePlatform,
    /// `None` means all layers.
    pub(super) only_layers: Option<Vec<Digest>>,
}

impl ExportRequest {
    pub(super) fn includes(&self, layer: Digest) -> bool {
        let only = self.only_layers.as_ref();
        only.is_none_or(|only| only.contains(&layer))
    }
}

/// The files of an archive, stored on this node's disk.
#[derive(Default)]
struct Unpacked {
    files: Files,
    blobs: BTreeMap<Digest, Arc<File>>,
}

impl Images {
    /// Describes an image and caches at least the requested layers. `known` is an earlier description.
    pub(super) async fn export(
        &self,
        request: &ExportRequest,
        known: Option<&ImageContents>,
    ) -> Result<ImageContents, ExportError> {
        let image = request.image;
        // containerd's directory may also hold the images of other programs.
        if self.engine.find(&image.to_string()).await?.is_none() {
            return Err(RuntimeError::NoSuchImage(format!("No such image: {image}")).into());
        }
        let read = match self.engine.store().await {
            Some(ImageStore::Overlay2 { root }) => self.read_overlay2(&root, request, known).await,
            Some(ImageStore::Containerd { blobs }) => self.read_containerd(&blobs, request).await,
            None => return self.export_archive(image, &request.platform).await,
        };
        match read {
            Ok(contents) => Ok(contents),
            Err(error) => {
                tracing::info!(%image, %error, "exporting a whole image through the engine's API");
                self.export_archive(image, &request.platform).await
            }
        }
    }

    async fn read_overlay2(
        &self,
        root: &Path,
        request: &ExportRequest,
        known: Option<&ImageContents>,
    ) -> Result<ImageContents, ExportError> {
        let image = request.image;
        let contents = match known {
            Some(known) => known.clone(),
            None => {
                let sizes = self.layer_sizes.clone();
                read_store(root, move |root| store::describe(root, image, &sizes)).await?
            }
        };
        for (index, layer) in contents.layers.iter().enumerate() {
            if !request.includes(layer.digest) || self.cache.get_complete(layer.digest).is_some() {
                continue;
            }
            let file = Arc::new(self.cache.create_temp_file(layer.bytes)?);
            let target = file.clone();
            let layers = contents.layers[..=index].to_vec();
            read_store(root, move |root| store::assemble(root, &layers, &target)).await?;
            self.cache.add(*layer, file);
        }
        Ok(contents)
    }

    /// Serves the store's own files, so nothing is copied. The receiver verifies them.
    async fn read_containerd(
        &self,
        blobs: &Path,
        request: &ExportRequest,
    ) -> Result<ImageContents, ExportError> {
        let image = request.image;
        let stored = Unpacked {
            files: Files::new(),
            blobs: read_store(blobs, move |blobs| store::open_blobs(blobs, image)).await?,
        };
        let root = stored.blob(image).await?;
        let contents = stored.build_for(root, &request.platform).await?;
        for layer in &contents.layers {
            if request.includes(layer.digest)
                && self.cache.get_complete(layer.digest).is_none()
                && let Some(file) = stored.blobs.get(&layer.digest)
            {
                self.cache.add(*layer, file.clone());
            }
        }
        Ok(contents)
    }

    /// Exports an image through the engine's API, and caches all its layers for `platform`.
    async fn export_archive(
        &self,
        image: Digest,
        platform: &ImagePlatform,
    ) -> Result<ImageContents, ExportError> {
        let unpacked = self.unpack(image).await?;
        let root = unpacked.blob(image).await?;
        let contents = match archive::layers_of(&root) {
            Ok(_) => {
                let listed = archive::listed(&unpacked.text(MANIFEST).await?)?;
                archive::contents(&unpacked.files, &listed, root)?
            }
            Err(_) => unpacked.build_for(root, platform).await?,
        };
        for layer in &contents.layers {
            if let Some(file) = unpacked.blobs.get(&layer.digest) {
                self.cache.add(*layer, file.clone());
            }
        }
        Ok(contents)
    }

    /// Parses the engine's archive on a blocking thread. Dropping the future closes both channels,
    /// which stops that thread.
    async fn unpack(&self, image: Digest) -> Result<Unpacked, ExportError> {
        let (chunk_sender, chunks) = mpsc::channel(QUEUE_LENGTH);
        let (part_sender, parts) = mpsc::channel(QUEUE_LENGTH);
        let parser = spawn_blocking(move || {
            read_parts(ChannelReader::new(chunks), |part| {
                match part_sender.blocking_send(part) {
                    Ok(()) => ControlFlow::Continue(()),
                    Err(_) => ControlFlow::Break(()),
                }
            })
        });
        let parse = async { Ok(parser.await.map_err(io::Error::other)??) };
        let download = self.read_from_engine(image, chunk_sender);
        let ((), (), unpacked) = tokio::try_join!(download, parse, self.store_parts(parts))?;
        Ok(unpacked)
    }

    async fn read_from_engine(
        &self,
        image: Digest,
        chunks: mpsc::Sender<Bytes>,
    ) -> Result<(), ExportError> {
        let mut archive = self.engine.save(image);
        loop {
            let next = timeout(IDLE_TIMEOUT, archive.next()).await;
            let Some(chunk) = next.map_err(|_| ExportError::TimedOut)? else {
                return Ok(());
            };
            // The parser stops at the end marker, but the engine can still report an error.
            let _ = chunks.send(chunk?).await;
        }
    }

    async fn store_parts(&self, mut parts: mpsc::Receiver<Part>) -> Result<Unpacked, ExportError> {
        let mut unpacked = Unpacked::default();
        let mut writing: Option<(String, u64, HashingWriter)> = None;
        while let Some(part) = parts.recv().await {
            match (part, &mut writing) {
                (Part::Data(data), Some((_, _, writer))) => writer.push(&data).await?,
                (Part::Data(_), None) => {}
                (Part::Entry(entry), _) => {
                    let Some(path) = archive::normalize_path(&entry.path) else {
                        continue;
                    };
                    match entry.kind {
                        EntryKind::File => {
                            let file = Arc::new(self.cache.create_temp_file(entry.bytes)?);
                            writing = Some((path, entry.bytes, HashingWriter::new(file)));
                        }
                        EntryKind::Link(to) => {
                            unpacked.files.insert(path, ArchiveEntry::Link(to));
                        }
                        EntryKind::Other => {}
                    }
                }
            }
            if let Some((path, _, writer)) =
                writing.take_if(|(_, size, writer)| writer.bytes_received() == *size)
            {
                let (blob, file) = writer.finish().await?;
                unpacked.files.insert(path, ArchiveEntry::File(blob));
                unpacked.blobs.insert(blob.digest, file);
            }
        }
        Ok(unpacked)
    }
}

impl Unpacked {
    /// Finds the first build for `platform` whose config and layers are all in the archive,
    /// searching from the manifest or index `root`. An engine has the data only of the platforms
    /// that it pulled or built.
    async fn build_for(
        &self,
        root: Bytes,
        platform: &ImagePlatform,
    ) -> Result<ImageContents, ExportError> {
        let has = |digest: Digest| self.blobs.contains_key(&digest);
        let mut pending = VecDeque::from([(Vec::new(), root)]);
        let mut examined = 0;
        while let Some((mut manifests, text)) = pending.pop_front() {
            let manifest = Manifest::parse(&text)?;
            manifests.push(text);
            let layers = manifest.layers();
            if let Some(config) = manifest.config
                && has(config.digest)
                && layers.iter().all(|layer| has(layer.digest))
            {
                let config = self.blob(config.digest).await?;
                // An index lists attestations in the same way as builds, but their configs need not
                // be image configs.
                let is_image = archive::layers_of(&config).is_ok();
                if is_image && manifest::platform_of(&config)?.runs_on(platform) {
                    return Ok(ImageContents {
                        config,
                        layers,
                        manifests,
                    });
                }
            }
            for child in manifest.manifests {
                if has(child.digest) && examined < MANIFESTS_MAX {
                    examined += 1;
                    pending.push_back((manifests.clone(), self.blob(child.digest).await?));
                }
            }
        }
        Err(ArchiveError::Platform(platform.clone()).into())
    }

    /// Reads a small file by its path.
    async fn text(&self, path: &str) -> Result<Bytes, ExportError> {
        self.blob(archive::file(&self.files, path)?.digest).await
    }

    /// Reads a small file by its digest.
    async fn blob(&self, digest: Digest) -> Result<Bytes, ExportError> {
        let missing = || ArchiveError::Missing(digest.to_string());
        let file = self.blobs.get(&digest).ok_or_else(missing)?;
        let bytes = file.metadata()?.len();
        if bytes > TEXT_BYTES_MAX {
            let why = format!("its {bytes} bytes exceed the limit of {TEXT_BYTES_MAX}");
            let what = "a manifest or config in the archive";
            return Err(ArchiveError::Unreadable { what, why }.into());
        }
        Ok(read_at(file, 0, bytes).await?)
    }
}

/// Runs `read` on a thread that may block.
async fn read_store<T: Send + 'static>(
    directory: &Path,
    read: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, ExportError> {
    let directory = directory.to_owned();
    let result = spawn_blocking(move || read(&directory)).await;
    let result = result.unwrap_or_else(|error| Err(io::Error::other(error)));
    result.map_err(ExportError::Store)
}
