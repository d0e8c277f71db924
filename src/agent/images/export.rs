//! Exports an image from the engine and splits the archive into the layer cache.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use swarmr_protocol::image::{ImageContents, ImagePlatform};
use swarmr_runtime::RuntimeError;
use swarmr_spec::Digest;
use tokio::time::timeout;

use super::Images;
use super::archive::{self, ArchiveError, Filed, Files, MANIFEST};
use super::draft::{Draft, read_at};
use super::manifest::{self, Manifest};
use super::tar::{EntryKind, Part, TarError, TarReader};

/// Idle timeout of an export. An engine may write the whole archive to disk before it sends the
/// first byte.
const SILENCE_MAX: Duration = Duration::from_secs(10 * 60);
/// Maximum size of a config or a manifest.
const TEXT_BYTES_MAX: u64 = 4 << 20;

/// Maximum number of manifests and indexes examined for one image.
const MANIFESTS_MAX: usize = 256;

/// Why an image cannot be exported.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error("the engine's archive: {0}")]
    Tar(#[from] TarError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("its layers cannot be kept for other nodes: {0}")]
    Disk(#[from] io::Error),
    #[error("the engine said nothing for {SILENCE_MAX:?}")]
    Silent,
}

/// The files of an archive, stored on this node's disk.
#[derive(Default)]
struct Unpacked {
    files: Files,
    kept: BTreeMap<Digest, Arc<File>>,
}

impl Images {
    /// Exports an image and caches its layers. For a multi-platform image, only the build for
    /// `platform` is kept.
    pub(super) async fn export(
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
            if let Some(file) = unpacked.kept.get(&layer.digest) {
                self.shelf.add(*layer, file.clone());
            }
        }
        Ok(contents)
    }

    async fn unpack(&self, image: Digest) -> Result<Unpacked, ExportError> {
        let mut archive = self.engine.save(image);
        let mut reader = TarReader::default();
        let mut unpacked = Unpacked::default();
        let mut writing: Option<(String, u64, Draft)> = None;
        loop {
            let more = timeout(SILENCE_MAX, archive.next()).await;
            let Some(more) = more.map_err(|_| ExportError::Silent)? else {
                break;
            };
            reader.push(&more?);
            while let Some(part) = reader.next()? {
                match (part, &mut writing) {
                    (Part::Data(data), Some((_, _, draft))) => draft.push(&data).await?,
                    (Part::Data(_), None) => {}
                    (Part::Entry(entry), _) => {
                        let Some(path) = archive::normal(&entry.path) else {
                            continue;
                        };
                        match entry.kind {
                            EntryKind::File => {
                                let file = Arc::new(self.shelf.blank(entry.bytes)?);
                                writing = Some((path, entry.bytes, Draft::new(file)));
                            }
                            EntryKind::Link(to) => {
                                unpacked.files.insert(path, Filed::Link(to));
                            }
                            EntryKind::Other => {}
                        }
                    }
                }
                if let Some((path, _, draft)) =
                    writing.take_if(|(_, all, draft)| draft.taken() == *all)
                {
                    let (is, file) = draft.finish().await?;
                    unpacked.files.insert(path, Filed::File(is));
                    unpacked.kept.insert(is.digest, file);
                }
            }
        }
        reader.finish()?;
        Ok(unpacked)
    }
}

impl Unpacked {
    /// Finds the first complete build for `platform` below a manifest or an index. An engine has
    /// only the platforms that it pulled or built.
    async fn build_for(
        &self,
        root: Bytes,
        platform: &ImagePlatform,
    ) -> Result<ImageContents, ExportError> {
        let has = |digest: Digest| self.kept.contains_key(&digest);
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
                // Attestations are listed like builds, and their configs may be anything.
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
        let file = self.kept.get(&digest).ok_or_else(missing)?;
        let bytes = file.metadata()?.len();
        if bytes > TEXT_BYTES_MAX {
            let why = format!("{bytes} bytes, at most {TEXT_BYTES_MAX} are read");
            let what = "a text of the archive";
            return Err(ArchiveError::Unreadable { what, why }.into());
        }
        Ok(read_at(file, 0, bytes).await?)
    }
}
