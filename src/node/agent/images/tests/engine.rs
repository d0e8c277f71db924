//! An engine that only holds images, in the classic image store or in the containerd one.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use swarmr_runtime::images::{Archive, ImageStore, ImageView};

use super::*;
use crate::images::manifest::{Manifest, platform_of};
use crate::images::tar::{END, Part, file_header, padding, read_parts};

/// A layer counts as compressed if it starts with this.
const COMPRESSED: &[u8] = b"compressed:";

/// The files of an archive, by path.
type Files = BTreeMap<String, Bytes>;

/// An image and the content of its layers.
#[derive(Debug, Clone)]
pub(super) struct TestImage {
    pub(super) config: Bytes,
    pub(super) layers: Vec<Bytes>,
}

impl TestImage {
    pub(super) fn new(layers: &[Bytes]) -> Self {
        Self::for_architecture("amd64", layers)
    }

    pub(super) fn for_architecture(architecture: &str, layers: &[Bytes]) -> Self {
        let digests: Vec<Digest> = layers.iter().map(|layer| digest_of(layer)).collect();
        let config = json!({"os": "linux", "architecture": architecture,
            "rootfs": {"type": "layers", "diff_ids": digests}});
        Self {
            config: config.to_string().into(),
            layers: layers.to_vec(),
        }
    }

    /// Returns its ID in the classic store.
    pub(super) fn id(&self) -> Digest {
        digest_of(&self.config)
    }

    pub(super) fn digests(&self) -> Vec<Digest> {
        self.layers.iter().map(|layer| digest_of(layer)).collect()
    }

    /// Returns the files as engine 20.10 exports them, with identical layers stored once.
    fn classic_files(&self) -> Files {
        let mut files = Files::from([("c.json".to_owned(), self.config.clone())]);
        let paths: Vec<String> = self
            .digests()
            .iter()
            .map(|it| format!("{}/layer.tar", it.hex()))
            .collect();
        files.extend(paths.iter().cloned().zip(self.layers.clone()));
        let manifest = json!([{"Config": "c.json", "RepoTags": ["evil:1"], "Layers": paths}]);
        files.insert("manifest.json".to_owned(), manifest.to_string().into());
        files
    }

    /// Adds its blobs, and returns the descriptor of its manifest.
    fn add_manifest(&self, files: &mut Files) -> Value {
        let layers = self.layers.iter();
        let layers = layers.map(|layer| add_blob(files, [COMPRESSED, &layer[..]].concat().into()));
        let layers: Vec<Value> = layers.collect();
        let config = add_blob(files, self.config.clone());
        let manifest = json!({"config": config, "layers": layers});
        add_blob(files, manifest.to_string().into())
    }
}

fn add_blob(files: &mut Files, blob: Bytes) -> Value {
    let descriptor = json!({"digest": digest_of(&blob), "size": blob.len()});
    files.insert(archive::blob_path(digest_of(&blob)), blob);
    descriptor
}

#[derive(Debug)]
struct StoredImage {
    built: TestImage,
    /// What `save` returns.
    files: Files,
    tags: Vec<String>,
    registry_references: Vec<String>,
}

/// An engine for linux/amd64 that validates loaded archives as a real one does.
#[derive(Debug, Default)]
pub(super) struct Engine {
    images: Mutex<BTreeMap<Digest, StoredImage>>,
    pub(super) saved: AtomicUsize,
    pub(super) uses_containerd: AtomicBool,
    /// The references that its registries have.
    pub(super) published: Mutex<Vec<String>>,
    pub(super) store: Mutex<Option<ImageStore>>,
    /// The number of layers in each archive that it has loaded.
    loads: Mutex<Vec<usize>>,
}

impl Engine {
    /// Returns the image's id. In the containerd store, its index lists an arm64 build first.
    pub(super) fn add(&self, built: TestImage, name: &str) -> Digest {
        let mut id = built.id();
        let mut files = built.classic_files();
        if self.uses_containerd.load(Ordering::SeqCst) {
            files.clear();
            let absent = json!({"digest": digest_of(b"another platform"), "size": 1});
            let arm = TestImage::for_architecture("arm64", &[Bytes::from_static(b"arm")]);
            let manifests = [
                absent,
                arm.add_manifest(&mut files),
                built.add_manifest(&mut files),
            ];
            let index = Bytes::from(json!({"manifests": manifests}).to_string());
            id = digest_of(&index);
            add_blob(&mut files, index);
        }
        self.insert(id, built, files);
        self.move_tag(id, name);
        id
    }

    /// Marks an image as pulled by this digest.
    pub(super) fn mark_pulled(&self, id: Digest, reference: &str) {
        let mut images = self.images.lock();
        let stored = images.get_mut(&id).unwrap();
        stored.registry_references.push(reference.to_owned());
    }

    pub(super) fn clear(&self) {
        self.images.lock().clear();
    }

    pub(super) fn loaded_layers(&self) -> Vec<usize> {
        self.loads.lock().clone()
    }

    /// Writes the blobs of the current images to a directory, and reports that as the containerd store.
    pub(super) fn write_blobs(&self, directory: &Path) {
        std::fs::create_dir(directory).unwrap();
        for stored in self.images.lock().values() {
            for blob in stored.files.values() {
                std::fs::write(directory.join(digest_of(blob).hex()), blob).unwrap();
            }
        }
        let blobs = directory.to_owned();
        *self.store.lock() = Some(ImageStore::Containerd { blobs });
    }

    fn insert(&self, id: Digest, built: TestImage, files: Files) {
        let stored = StoredImage {
            built,
            files,
            tags: Vec::new(),
            registry_references: Vec::new(),
        };
        self.images.lock().insert(id, stored);
    }

    fn move_tag(&self, image: Digest, name: &str) {
        for (id, stored) in self.images.lock().iter_mut() {
            stored.tags.retain(|tag| tag != name);
            stored.tags.extend((*id == image).then(|| name.to_owned()));
        }
    }

    /// Returns a file of any stored image's archive.
    fn file(&self, path: &str) -> Option<Bytes> {
        let images = self.images.lock();
        images.values().find_map(|it| it.files.get(path).cloned())
    }

    /// Returns the content of a layer of any stored image.
    fn layer(&self, digest: Digest) -> Option<Bytes> {
        let images = self.images.lock();
        let mut layers = images.values().flat_map(|stored| &stored.built.layers);
        layers.find(|layer| digest_of(layer) == digest).cloned()
    }
}

#[async_trait]
impl ImageEngine for Engine {
    async fn find(&self, reference: &str) -> Result<Option<ImageView>, RuntimeError> {
        let images = self.images.lock();
        let found = images.iter().find(|(id, stored)| {
            let mut names = stored.tags.iter().chain(&stored.registry_references);
            id.to_string() == reference || names.any(|name| name == reference)
        });
        Ok(found.map(|(id, stored)| ImageView {
            id: *id,
            layers: stored.built.digests(),
            platform: platform_of(&stored.built.config).unwrap(),
            is_manifest: *id != stored.built.id(),
            tags: stored.tags.clone(),
            registry_references: stored.registry_references.clone(),
            bytes: 0,
            created_at: Timestamp(0),
            tagged_at: None,
        }))
    }

    async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        let images = self.images.lock();
        let held = images.iter().map(|(id, stored)| HeldImage {
            id: id.to_string(),
            names: stored.tags.clone(),
            ..HeldImage::default()
        });
        Ok(held.collect())
    }

    fn save(&self, image: Digest) -> Archive {
        self.saved.fetch_add(1, Ordering::SeqCst);
        let mut tar = Vec::new();
        for (path, content) in &self.images.lock()[&image].files {
            let bytes = content.len() as u64;
            tar.extend(file_header(path, bytes));
            tar.extend_from_slice(content);
            tar.extend(vec![0; usize::try_from(padding(bytes)).unwrap()]);
        }
        tar.extend(END);
        let pieces: Vec<_> = tar
            .chunks(40_000)
            .map(|it| Ok(Bytes::copy_from_slice(it)))
            .collect();
        stream::iter(pieces).boxed()
    }

    async fn load(&self, archive: Archive) -> Result<(), RuntimeError> {
        let pieces: Vec<Bytes> = archive.try_collect().await?;
        let mut files: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        let mut path = String::new();
        read_parts(&pieces.concat()[..], |part| {
            match part {
                Part::Entry(entry) => path = entry.path,
                Part::Data(data) => files.entry(path.clone()).or_default().extend(data),
            }
            ControlFlow::Continue(())
        })
        .unwrap();
        let mut files: Files = files
            .into_iter()
            .map(|(path, it)| (path, it.into()))
            .collect();
        let uses_containerd = self.uses_containerd.load(Ordering::SeqCst);
        let listed = archive::listed(&files[archive::MANIFEST]).unwrap();
        let config = files[&listed.config].clone();
        let included = listed.layers.iter().filter(|it| files.contains_key(*it));
        self.loads.lock().push(included.count());
        if uses_containerd {
            let id = Manifest::parse(&files["index.json"]).unwrap().manifests[0].digest;
            for path in &listed.layers {
                let Some(blob) = files.get(path).cloned().or_else(|| self.file(path)) else {
                    // The real store accepts this too, and then lists no layers.
                    let layers = Vec::new();
                    self.insert(id, TestImage { config, layers }, files);
                    return Ok(());
                };
                files.insert(path.clone(), blob);
            }
        }
        let mut layers = Vec::new();
        for (path, digest) in listed
            .layers
            .iter()
            .zip(archive::layers_of(&config).unwrap())
        {
            let layer = files.get(path).map(|layer| {
                Bytes::copy_from_slice(layer.strip_prefix(COMPRESSED).unwrap_or(layer))
            });
            let layer = layer.or_else(|| self.layer(digest));
            let layer =
                layer.ok_or_else(|| RuntimeError::Refused(format!("{path} does not exist")))?;
            assert_eq!(digest_of(&layer), digest);
            layers.push(layer);
        }
        let built = TestImage { config, layers };
        let (id, files) = if uses_containerd {
            (
                Manifest::parse(&files["index.json"]).unwrap().manifests[0].digest,
                files,
            )
        } else {
            (built.id(), built.classic_files())
        };
        self.insert(id, built, files);
        Ok(())
    }

    async fn tag(&self, image: Digest, name: &str) -> Result<(), RuntimeError> {
        self.move_tag(image, name);
        Ok(())
    }

    async fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        let id: Digest = reference
            .parse()
            .map_err(|_| RuntimeError::Refused("only IDs are removed here".to_owned()))?;
        self.images.lock().remove(&id);
        Ok(())
    }

    async fn store(&self) -> Option<ImageStore> {
        self.store.lock().clone()
    }

    async fn platform(&self) -> Result<ImagePlatform, RuntimeError> {
        Ok(platform_of(&TestImage::new(&[]).config).unwrap())
    }

    async fn find_in_registry(
        &self,
        reference: &str,
        _login: Option<&swarmr_spec::secret::SecretPayload>,
    ) -> Result<(), RuntimeError> {
        if self.published.lock().iter().any(|it| it == reference) {
            Ok(())
        } else {
            Err(RuntimeError::NoSuchImage("manifest unknown".to_owned()))
        }
    }
}
