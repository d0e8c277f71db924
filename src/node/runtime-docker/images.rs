//! The `ImageEngine` implementation for the Docker engine.

use std::collections::HashMap;
use std::future::ready;
use std::time::Duration;

use async_trait::async_trait;
use bollard::errors::Error;
use bollard::models::{EventMessage, ImageInspect, ImageSummary};
use bollard::query_parameters::{
    EventsOptionsBuilder, ExportImageOptions, ImportImageOptionsBuilder, InspectImageOptions,
    ListContainersOptionsBuilder, ListImagesOptionsBuilder, PruneBuildOptionsBuilder,
    RemoveImageOptions, TagImageOptionsBuilder,
};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Map, Value};
use swarmr_io::fetch::fetch;
use swarmr_protocol::image::{HeldImage, ImagePlatform};
use swarmr_runtime::images::{Archive, ImageConfig, ImageEngine, ImageStore, ImageView, PullEvent};
use swarmr_runtime::{ListedContainer, RuntimeError};
use swarmr_spec::image::{self, check_reference};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Digest, Timestamp};

use crate::calls::credentials;
use crate::error::{Call, runtime_error};
use crate::{Client, Docker, observe};

/// The placeholder that the engine lists for an untagged image.
const UNTAGGED: &str = "<none>:<none>";

#[async_trait]
impl ImageEngine for Docker {
    async fn find(&self, reference: &str) -> Result<Option<ImageView>, RuntimeError> {
        self.find_image(reference).await?.map(view).transpose()
    }

    async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        let client = self.client().await?;
        let options = ListImagesOptionsBuilder::default().build();
        let images = client.bollard.list_images(Some(options)).await;
        let images = images.map_err(|error| runtime_error(Call::Image, error))?;
        Ok(images.into_iter().map(image_from_summary).collect())
    }

    fn save(&self, image: Digest) -> Archive {
        let docker = self.clone();
        let archive = async move {
            let client = docker.client().await?;
            let archive = client
                .bollard
                .export_image(&image.to_string(), None::<ExportImageOptions>);
            Ok(archive
                .map_err(|error| runtime_error(Call::Image, error))
                .boxed())
        };
        stream::once(archive).try_flatten().boxed()
    }

    async fn load(&self, archive: Archive) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let options = ImportImageOptionsBuilder::default().quiet(true).build();
        let loading = client.bollard.import_image_stream(options, archive, None);
        loading
            .try_for_each(|_progress| async { Ok(()) })
            .await
            .map_err(|error| runtime_error(Call::Image, error))
    }

    async fn tag(&self, image: Digest, name: &str) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
        let options = TagImageOptionsBuilder::default()
            .repo(repository)
            .tag(tag)
            .build();
        let tagged = client
            .bollard
            .tag_image(&image.to_string(), Some(options))
            .await;
        tagged.map_err(|error| runtime_error(Call::Image, error))
    }

    async fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let none = None::<RemoveImageOptions>;
        let removed = client.bollard.remove_image(reference, none, None).await;
        removed
            .map(drop)
            .map_err(|error| runtime_error(Call::Image, error))
    }

    async fn containers_of(&self, image: Digest) -> Result<Vec<ListedContainer>, RuntimeError> {
        let client = self.client().await?;
        let filters = HashMap::from([("ancestor", vec![image.to_string()])]);
        let options = ListContainersOptionsBuilder::default()
            .all(true)
            .filters(&filters);
        let listed = client.bollard.list_containers(Some(options.build())).await;
        let listed = listed.map_err(|error| runtime_error(Call::Other, error))?;
        Ok(listed.into_iter().map(observe::listed).collect())
    }

    async fn platform(&self) -> Result<ImagePlatform, RuntimeError> {
        let client = self.client().await?;
        let (version, info) = tokio::try_join!(client.bollard.version(), client.bollard.info())
            .map_err(|error| runtime_error(Call::Other, error))?;
        // Use the engine's architecture rather than the kernel's, because a 64-bit kernel may run a
        // 32-bit system. The kernel's gives only the ARM variant.
        let kernel = info.architecture.unwrap_or_default();
        let variant = kernel.strip_prefix("arm").and_then(|rest| rest.get(..2));
        Ok(ImagePlatform {
            architecture: version.arch.unwrap_or_default(),
            os: version.os.unwrap_or_default(),
            variant: variant.unwrap_or_default().to_owned(),
        })
    }

    async fn platforms_of(&self, image: &ImageView) -> Result<Vec<ImagePlatform>, RuntimeError> {
        let mut platforms = Vec::new();
        // Only the image list endpoint shows all manifests, and it can be filtered only by name.
        if let Some(tag) = image.tags.first().filter(|_| image.is_manifest) {
            let filters = HashMap::from([("reference", vec![tag.as_str()])]);
            let options = ListImagesOptionsBuilder::default()
                .filters(&filters)
                .manifests(true);
            let client = self.client().await?;
            let listed = client.bollard.list_images(Some(options.build())).await;
            let listed = listed.map_err(|error| runtime_error(Call::Image, error))?;
            let id = image.id.to_string();
            platforms.extend(
                listed
                    .into_iter()
                    .find(|summary| summary.id == id)
                    .and_then(|summary| summary.manifests)
                    .into_iter()
                    .flatten()
                    // Check the size instead of `available`, which is false for an image that runs
                    // but lacks some layers' content.
                    .filter(|manifest| manifest.size.content > 0)
                    .filter_map(|manifest| manifest.image_data)
                    .map(|data| ImagePlatform {
                        architecture: data.platform.architecture.unwrap_or_default(),
                        os: data.platform.os.unwrap_or_default(),
                        variant: data.platform.variant.unwrap_or_default(),
                    }),
            );
        }
        if platforms.is_empty() {
            platforms.push(image.platform.clone());
        }
        Ok(platforms)
    }

    async fn find_in_registry(
        &self,
        reference: &str,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        let client = self.client().await?;
        let login = login.map(credentials).transpose()?;
        let found = client.bollard.inspect_registry_image(reference, login);
        let found = found.await.map(drop);
        found.map_err(|error| runtime_error(Call::Pull, error))
    }

    async fn store(&self) -> Option<ImageStore> {
        let store = self.client().await.ok()?.directories.image_store()?;
        let directory = match &store {
            ImageStore::Overlay2 { root } => root.join("image/overlay2/layerdb"),
            ImageStore::Containerd { blobs } => blobs.clone(),
        };
        tokio::fs::try_exists(directory)
            .await
            .ok()?
            .then_some(store)
    }

    async fn prune_build_cache(&self, unused_for: Duration) -> Result<u64, RuntimeError> {
        let client = self.client().await?;
        let mut options = PruneBuildOptionsBuilder::default().all(true);
        if !unused_for.is_zero() {
            let age = format!("{}s", unused_for.as_secs());
            options = options.filters(&HashMap::from([("until", vec![age])]));
        }
        let pruned = client.bollard.prune_build(Some(options.build())).await;
        let pruned = pruned.map_err(|error| runtime_error(Call::Other, error))?;
        Ok(u64::try_from(pruned.space_reclaimed.unwrap_or_default()).unwrap_or_default())
    }
}

pub(crate) fn pulls(client: &Client) -> BoxStream<'static, PullEvent> {
    let filters = HashMap::from([("type", vec!["image"]), ("event", vec!["pull"])]);
    let options = EventsOptionsBuilder::default().filters(&filters).build();
    let messages = client.bollard.events(Some(options));
    messages
        .take_while(|message| ready(message.is_ok()))
        .filter_map(|message| ready(message.ok().and_then(pull_event)))
        .boxed()
}

fn pull_event(message: EventMessage) -> Option<PullEvent> {
    Some(PullEvent {
        reference: message.actor?.id?,
        at: Timestamp(message.time_nano?),
    })
}

impl Docker {
    pub(crate) async fn find_image(
        &self,
        reference: &str,
    ) -> Result<Option<ImageInspect>, RuntimeError> {
        // Validate the reference, because it becomes part of a URL path and may come from another
        // node.
        if check_reference(reference).is_err() {
            return Ok(None);
        }
        let client = self.client().await?;
        let found = match client
            .bollard
            .inspect_image(reference, None::<InspectImageOptions>)
            .await
        {
            Err(Error::JsonDataError { .. }) => {
                return self.find_incomplete(reference).await.map(Some);
            }
            found => found,
        };
        match found.map_err(|error| runtime_error(Call::Image, error)) {
            Err(RuntimeError::NoSuchImage(_)) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Inspects an incomplete image without bollard. A pull into the containerd store skips layers
    /// that are already unpacked. The resulting image runs, but the engine describes it without a
    /// platform and with an empty `RootFS`, which bollard cannot parse.
    async fn find_incomplete(&self, reference: &str) -> Result<ImageInspect, RuntimeError> {
        const BYTES_MAX: usize = 16 << 20;
        let inspect = async {
            let stream = tokio::net::UnixStream::connect(&self.socket).await;
            let stream = stream.map_err(|error| error.to_string())?;
            let target = format!("/images/{reference}/json");
            let body = fetch(Box::new(stream), &target, BYTES_MAX).await?;
            serde_json::from_slice(&body).map_err(|error| error.to_string())
        };
        parse_incomplete(inspect.await.map_err(RuntimeError::Refused)?)
    }
}

fn parse_incomplete(mut inspected: Map<String, Value>) -> Result<ImageInspect, RuntimeError> {
    inspected.remove("RootFS");
    serde_json::from_value(inspected.into()).map_err(|error| {
        RuntimeError::Refused(format!(
            "cannot read the engine's description of an image: {error}"
        ))
    })
}

pub(crate) fn config(image: ImageInspect) -> ImageConfig {
    let reference = image.repo_digests.into_iter().flatten().next();
    let volumes = image.config.as_ref().and_then(|it| it.volumes.clone());
    ImageConfig {
        id: reference.or(image.id).unwrap_or_default(),
        user: image.config.map(|config| config.user.unwrap_or_default()),
        volumes: volumes.unwrap_or_default(),
    }
}

fn view(image: ImageInspect) -> Result<ImageView, RuntimeError> {
    let not_reported =
        |what: &str| RuntimeError::Refused(format!("the engine did not report the {what}"));
    let id = image.id.and_then(|id| id.parse().ok());
    let layers = image.root_fs.and_then(|files| files.layers);
    let layers = layers.unwrap_or_default();
    let layers: Option<Vec<Digest>> = layers.iter().map(|layer| layer.parse().ok()).collect();
    let id: Digest = id.ok_or_else(|| not_reported("image's ID"))?;
    let mut tags = image.repo_tags.unwrap_or_default();
    tags.retain(|tag| !tag.contains('@'));
    let mut references = image.repo_digests.unwrap_or_default();
    // Engines before 28 return no descriptor.
    let is_manifest =
        image.descriptor.is_some() || references.iter().any(|it| image::digest(it) == Some(id));
    if is_manifest {
        // The containerd store synthesizes `REPOSITORY@DIGEST` for every tag, even of a local
        // build, so those references do not prove a pull.
        let synthetic: Vec<String> = tags
            .iter()
            .map(|tag| format!("{}@{id}", image::repository(tag)))
            .collect();
        references.retain(|reference| !synthetic.contains(reference));
    }
    // The engine represents "never" as the year 1.
    let time = |text: Option<String>| {
        let time: Timestamp = text?.parse().ok()?;
        Some(time).filter(|time| time.0 > 0)
    };
    Ok(ImageView {
        id,
        layers: layers.ok_or_else(|| not_reported("image's layers"))?,
        platform: ImagePlatform {
            architecture: image.architecture.unwrap_or_default(),
            os: image.os.unwrap_or_default(),
            variant: image.variant.unwrap_or_default(),
        },
        is_manifest,
        tags,
        registry_references: references,
        bytes: u64::try_from(image.size.unwrap_or_default()).unwrap_or_default(),
        created_at: time(image.created).unwrap_or_default(),
        tagged_at: time(image.metadata.and_then(|metadata| metadata.last_tag_time)),
    })
}

fn image_from_summary(image: ImageSummary) -> HeldImage {
    let mut names = image.repo_tags;
    names.retain(|name| name != UNTAGGED);
    HeldImage {
        id: image.id,
        names,
        bytes: u64::try_from(image.size).unwrap_or_default(),
        created_at: Timestamp(image.created.saturating_mul(1_000_000_000)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_incomplete_image_of_the_containerd_store_is_found() {
        let id = Digest::from_bytes([1; 32]);
        let inspected = json!({"Id": id, "RepoTags": ["app:1"], "Architecture": "", "Os": "",
            "RootFS": {}, "Descriptor": {"digest": id}});
        let view =
            view(parse_incomplete(serde_json::from_value(inspected).unwrap()).unwrap()).unwrap();
        assert_eq!((view.id, view.is_manifest), (id, true));
        assert_eq!(view.platform, ImagePlatform::default());
    }

    #[test]
    fn only_real_pulls_count_as_registry_references() {
        let [id, other] = [1, 2].map(|byte| Digest::from_bytes([byte; 32]));
        let references = |tags: &[&str], digests: &[&str]| {
            let inspected = json!({"Id": id, "RepoTags": tags, "RepoDigests": digests,
                "Metadata": {"LastTagTime": "0001-01-01T00:00:00Z"}});
            let view = view(serde_json::from_value(inspected).unwrap()).unwrap();
            assert_eq!(view.tagged_at, None);
            (view.is_manifest, view.registry_references)
        };
        let pulled = format!("app@{other}");
        assert_eq!(references(&["app:1"], &[]), (false, vec![]));
        assert_eq!(
            references(&["app:1"], &[&pulled]),
            (false, vec![pulled.clone()])
        );
        // The containerd image store.
        let synthetic = format!("app@{id}");
        let by_digest = format!("app:1@{id}");
        assert_eq!(references(&["app:1"], &[&synthetic]), (true, vec![]));
        assert_eq!(
            references(&["app:1", &by_digest], &[&synthetic, &by_digest]),
            (true, vec![by_digest.clone()])
        );
    }
}
