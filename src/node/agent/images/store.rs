//! Read-only access to the engine's image store on disk, with blocking I/O.
//!
//! The Engine API exports only whole images, which takes seconds for each 100 MB, while a new build
//! usually differs in one small layer. The layouts are not a public interface of the engine, so the
//! content is verified by its digests, and callers use the API whenever something fails here.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read as _, Write};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::GzDecoder;
use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use swarmr_protocol::image::{ImageContents, ImageLayer};
use swarmr_runtime::images::ImageStore;
use swarmr_spec::Digest;

use super::archive::layers_of;
use super::hashing_writer::digest_of;
use super::manifest::{MANIFESTS_MAX, Manifest, TEXT_BYTES_MAX};

/// The `type` of a [`TarSplitEntry`] that refers to a file's content.
const FILE_CONTENT: u8 = 1;
const BUFFER_BYTES: usize = 256 << 10;
/// Maximum number of layers whose size is remembered.
const SIZES_MAX: usize = 4_096;

/// The sizes of layers' archives, by digest. Finding one takes time for each file of the layer, and
/// successive builds share their large layers.
#[derive(Debug, Default)]
pub(super) struct LayerSizes(Mutex<BTreeMap<Digest, u64>>);

impl LayerSizes {
    /// Returns the size of `layer`, which the classic store describes in the directory `record`.
    fn size_of(&self, layer: Digest, record: &Path) -> io::Result<u64> {
        if let Some(bytes) = self.0.lock().get(&layer) {
            return Ok(*bytes);
        }
        let mut bytes = 0_u64;
        for segment in segments(open_tar_split(record)?) {
            bytes = bytes.saturating_add(match segment? {
                Segment::Raw(raw) => raw.len() as u64,
                Segment::File { bytes, .. } => bytes,
            });
        }
        let mut sizes = self.0.lock();
        if sizes.len() >= SIZES_MAX {
            sizes.clear();
        }
        sizes.insert(layer, bytes);
        Ok(bytes)
    }
}

/// A line of `tar-split.json.gz`, which the classic store keeps for each layer. The lines list the
/// bytes of the layer's archive in order, and refer to the unpacked files for their content.
#[derive(Debug, Deserialize)]
struct TarSplitEntry {
    #[serde(rename = "type")]
    kind: u8,
    #[serde(default)]
    name: String,
    /// A name that is not UTF-8, in base64.
    name_raw: Option<String>,
    #[serde(default)]
    size: u64,
    /// The archive's own bytes in base64, or the checksum of a file.
    payload: Option<String>,
}

/// A consecutive part of a layer's archive.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Segment {
    /// Headers and padding.
    Raw(Vec<u8>),
    File {
        path: Vec<u8>,
        bytes: u64,
    },
}

/// Returns how many of the image's lowest layers the engine has in a form that it can reuse.
pub(super) fn present_layer_count(store: &ImageStore, contents: &ImageContents) -> usize {
    let paths: Vec<PathBuf> = match store {
        ImageStore::Overlay2 { root } => {
            layer_records(root, &layers_of(&contents.config).unwrap_or_default())
        }
        ImageStore::Containerd { blobs } => {
            let layers = contents.layers.iter();
            layers.map(|layer| blobs.join(layer.digest.hex())).collect()
        }
    };
    paths.iter().take_while(|path| path.exists()).count()
}

/// Opens the blobs of containerd's store that the manifest or index `image` leads to. Those of
/// platforms that the engine does not have are left out.
pub(super) fn open_blobs(blobs: &Path, image: Digest) -> io::Result<BTreeMap<Digest, Arc<File>>> {
    let open = |digest: Digest| File::open(blobs.join(digest.hex())).map(Arc::new);
    let mut opened = BTreeMap::new();
    let mut pending = vec![image];
    for _ in 0..MANIFESTS_MAX {
        let Some(digest) = pending.pop() else { break };
        let Ok(file) = open(digest) else { continue };
        let mut text = Vec::new();
        file.as_ref().take(TEXT_BYTES_MAX).read_to_end(&mut text)?;
        opened.insert(digest, file);
        let manifest = Manifest::parse(&text).map_err(io::Error::other)?;
        pending.extend(manifest.manifests.iter().map(|child| child.digest));
        let layers = manifest.layers().into_iter().map(|layer| layer.digest);
        for digest in layers.chain(manifest.config.map(|config| config.digest)) {
            opened.extend(open(digest).ok().map(|file| (digest, file)));
        }
    }
    Ok(opened)
}

/// Describes an image of the classic store, without reading the files of its layers.
pub(super) fn describe(
    root: &Path,
    image: Digest,
    sizes: &LayerSizes,
) -> io::Result<ImageContents> {
    let configs = root.join("image/overlay2/imagedb/content/sha256");
    let config = fs::read(configs.join(image.hex()))?;
    if digest_of(&config) != image {
        return Err(io::Error::other("the config does not match the image ID"));
    }
    let digests = layers_of(&config).map_err(io::Error::other)?;
    let mut layers = Vec::new();
    for (record, digest) in layer_records(root, &digests).iter().zip(digests) {
        let bytes = sizes.size_of(digest, record)?;
        layers.push(ImageLayer { digest, bytes });
    }
    Ok(ImageContents {
        config: config.into(),
        layers,
        manifests: Vec::new(),
    })
}

/// Writes the archive of the last of `layers`, which are an image's lowest layers in the classic
/// store. Fails unless the result has the layer's size and digest.
pub(super) fn assemble(root: &Path, layers: &[ImageLayer], target: &File) -> io::Result<()> {
    let digests: Vec<Digest> = layers.iter().map(|layer| layer.digest).collect();
    let record = layer_records(root, &digests).pop();
    let record = record.ok_or(io::ErrorKind::NotFound)?;
    let cache_id = fs::read_to_string(record.join("cache-id"))?;
    let files = File::open(root.join("overlay2").join(cache_id.trim()).join("diff"))?;
    let hashing = Hashing {
        file: target,
        digest: Sha256::new(),
    };
    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, hashing);
    for segment in segments(open_tar_split(&record)?) {
        match segment? {
            Segment::Raw(raw) => writer.write_all(&raw)?,
            Segment::File { bytes: 0, .. } => {}
            Segment::File { path, bytes } => {
                let file = open_regular_file(&files, &path)?;
                io::copy(&mut file.take(bytes), &mut writer)?;
            }
        }
    }
    let hashing = writer
        .into_inner()
        .map_err(io::IntoInnerError::into_error)?;
    let written = ImageLayer {
        digest: Digest::from_bytes(hashing.digest.finalize().into()),
        bytes: target.metadata()?.len(),
    };
    if layers.last() == Some(&written) {
        Ok(())
    } else {
        Err(io::Error::other("a layer does not match its digest"))
    }
}

/// Parses the uncompressed text of a `tar-split.json.gz`.
pub(super) fn segments(text: impl BufRead) -> impl Iterator<Item = io::Result<Segment>> {
    text.lines().map(|line| {
        let entry: TarSplitEntry = serde_json::from_str(&line?)?;
        let decode = |text: String| STANDARD.decode(text).map_err(io::Error::other);
        if entry.kind != FILE_CONTENT {
            return decode(entry.payload.unwrap_or_default()).map(Segment::Raw);
        }
        let path = match entry.name_raw {
            Some(raw) => decode(raw)?,
            None => entry.name.into_bytes(),
        };
        let bytes = entry.size;
        Ok(Segment::File { path, bytes })
    })
}

/// Returns the directories in which the classic store describes these layers. Each is named after the
/// layer's chain ID, which also covers the layers below it.
pub(super) fn layer_records(root: &Path, layers: &[Digest]) -> Vec<PathBuf> {
    let records = root.join("image/overlay2/layerdb/sha256");
    let mut below: Option<Digest> = None;
    let each = layers.iter().map(|layer| {
        let chain_id = below.map_or(*layer, |it| digest_of(format!("{it} {layer}").as_bytes()));
        below = Some(chain_id);
        records.join(chain_id.hex())
    });
    each.collect()
}

fn open_tar_split(record: &Path) -> io::Result<impl BufRead + use<>> {
    let file = File::open(record.join("tar-split.json.gz"))?;
    Ok(BufReader::new(GzDecoder::new(file)))
}

/// Opens a file of an unpacked layer. The image's author chose the path and the links, so they must
/// lead neither out of the layer nor to a device or a pipe.
fn open_regular_file(layer: &File, path: &[u8]) -> io::Result<File> {
    let located = File::from(openat2(
        layer,
        OsStr::from_bytes(path),
        OFlags::PATH | OFlags::CLOEXEC,
        Mode::empty(),
        ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS,
    )?);
    if !located.metadata()?.is_file() {
        return Err(io::Error::other(
            "a file of the layer is not a regular file",
        ));
    }
    File::open(format!("/proc/self/fd/{}", located.as_raw_fd()))
}

/// A file and the digest of what has been written to it.
struct Hashing<'a> {
    file: &'a File,
    digest: Sha256,
}

impl Write for Hashing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes)?;
        self.digest.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
