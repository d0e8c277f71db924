//! Prepares the options and directories for BuildKit's Dockerfile frontend, and pins the images of
//! earlier builds.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use swarmr_api_types::build::dockerfile::Inputs;
use swarmr_api_types::build::{BuildRequest, CACHE_NAMESPACE_ARG, NamedContext};
use swarmr_engine_client::Engine;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::ApiVersion;
use swarmr_spec::constraint::canonical_architecture;

use super::files::Files;
use super::foreign::ForeignBuilds;
use super::{BuildJob, failed, images, unsupported};

/// The version of Docker 23, whose frontend is the first with additional contexts.
const NAMED_CONTEXTS: ApiVersion = ApiVersion::new(1, 42);
const MAX_DOCKERFILE_BYTES: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Frontend {
    pub(super) options: BTreeMap<String, String>,
    /// What the session serves, by the names that the engine asks for.
    pub(super) directories: BTreeMap<String, Arc<Files>>,
    /// The encoded rules about the images that the build may read.
    pub(super) source_policy: Option<Vec<u8>>,
}

impl Frontend {
    pub(super) async fn prepare(
        engine: &Engine,
        job: &BuildJob,
        context: Files,
        directories: BTreeMap<String, Files>,
    ) -> Result<Self, ApiError> {
        let request = &job.request;
        let dockerfile = read_dockerfile(request, &context).await?;
        let architecture = canonical_architecture(std::env::consts::ARCH);
        let text = dockerfile.as_deref().unwrap_or_default();
        let inputs = Inputs::of(text, request, architecture);
        let has_named_contexts = engine.newest_version().await? >= NAMED_CONTEXTS;
        if !has_named_contexts {
            check_replaceable(request, dockerfile.as_ref().map(|_| &inputs))?;
        }
        if dockerfile.is_none() && (!request.bases.is_empty() || pulls_selectively(request)) {
            return Err(failed(
                "the builder cannot pin base images unless the Dockerfile is uploaded as a regular \
                 file of up to 1 MiB: build from a checkout, or with additional_contexts and without pull",
            ));
        }

        let foreign = ForeignBuilds::list(engine, job).await?;
        foreign.check(request, &inputs)?;
        let mut frontend = Self {
            source_policy: foreign.source_policy(),
            ..Self::default()
        };
        frontend.set_parameters(request);
        let mut pinned = pinned_images(engine, job, &inputs).await?;
        if has_named_contexts {
            frontend.set_contexts(request, directories, &mut pinned);
        }
        if request.git_url.is_empty() {
            let dockerfile = dockerfile.map(|it| inputs.substitute(&it, &pinned));
            frontend.set_files(request, context, dockerfile);
        }
        Ok(frontend)
    }

    fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.options.insert(name.into(), value.into());
    }

    fn set_parameters(&mut self, request: &BuildRequest) {
        self.set("filename", request.dockerfile_path());
        self.set("context", &request.git_url);
        self.set("target", &request.target);
        self.set("platform", &request.platform);
        self.options.retain(|_, value| !value.is_empty());
        for (name, value) in &request.args {
            self.set(format!("build-arg:{name}"), value);
        }
        self.set(
            format!("build-arg:{CACHE_NAMESPACE_ARG}"),
            &request.namespace,
        );
        for (name, value) in &request.labels {
            self.set(format!("label:{name}"), value);
        }
        if request.no_cache {
            self.set("no-cache", "");
        }
        let pulls = request.pull && !pulls_selectively(request);
        self.set("image-resolve-mode", if pulls { "pull" } else { "default" });
    }

    /// Takes the images of the additional contexts out of `pinned`.
    fn set_contexts(
        &mut self,
        request: &BuildRequest,
        mut directories: BTreeMap<String, Files>,
        pinned: &mut BTreeMap<String, String>,
    ) {
        for (index, (name, source)) in request.contexts.iter().enumerate() {
            let option = format!("context:{name}");
            if let Some(image) = pinned.remove(name) {
                self.set(option, format!("docker-image://{image}"));
            } else if let Some(files) = directories.remove(name) {
                let directory = format!("context-{index}");
                self.set(option, format!("local:{directory}"));
                self.directories.insert(directory, Arc::new(files));
            } else if let NamedContext::Url(url) = source {
                self.set(option, url);
            }
            // An older frontend, chosen by `# syntax=`, then fails instead of ignoring the context.
            self.set("frontend.caps", "moby.buildkit.frontend.contexts+forward");
        }
    }

    /// The Dockerfile has a directory of its own, so that `COPY` sees the original.
    fn set_files(&mut self, request: &BuildRequest, context: Files, dockerfile: Option<Vec<u8>>) {
        let context = Arc::new(context);
        // The engine follows a link, or reports that the file is missing.
        let mut directory = context.clone();
        if let Some(dockerfile) = dockerfile {
            let name = request.dockerfile_path().rsplit('/').next();
            let name = name.unwrap_or_default();
            let mut files = Files::default();
            files.add(name, dockerfile);
            // This overrides the context's ignore file, which the client may not have used.
            files.add(&format!("{name}.dockerignore"), b"\n".to_vec());
            self.set("filename", name);
            directory = Arc::new(files);
        }
        self.directories.insert("dockerfile".to_owned(), directory);
        self.directories.insert("context".to_owned(), context);
    }
}

async fn read_dockerfile(
    request: &BuildRequest,
    context: &Files,
) -> Result<Option<Vec<u8>>, ApiError> {
    let content = context.content(Path::new(request.dockerfile_path()));
    let is_uploaded = request.git_url.is_empty();
    let Some(content) = content.filter(|it| is_uploaded && it.size() <= MAX_DOCKERFILE_BYTES)
    else {
        return Ok(None);
    };
    let read = content.read(0, MAX_DOCKERFILE_BYTES).await.map(Some);
    read.map_err(|error| failed(format!("cannot read the Dockerfile: {error}")))
}

/// Checks that each additional context has the same effect if it is written into the Dockerfile.
fn check_replaceable(request: &BuildRequest, inputs: Option<&Inputs>) -> Result<(), ApiError> {
    for (name, source) in &request.contexts {
        let is_image = matches!(source, NamedContext::Built(_) | NamedContext::Image(_));
        if !is_image || inputs.is_none_or(|it| it.replaced_stages.contains(name)) {
            return Err(unsupported(format!(
                "the additional context {name} needs Docker 23 or later, and the node's engine is \
                 older: upgrade it, or label a newer node with io.swarmr.builder=true"
            )));
        }
    }
    Ok(())
}

/// BuildKit pulls either all images or only missing ones, and no registry has those of earlier builds.
fn pulls_selectively(request: &BuildRequest) -> bool {
    request.pull && request.built_images().next().is_some()
}

/// Returns the images that stand for names in the Dockerfile.
async fn pinned_images(
    engine: &Engine,
    job: &BuildJob,
    inputs: &Inputs,
) -> Result<BTreeMap<String, String>, ApiError> {
    let request = &job.request;
    let mut pinned = BTreeMap::new();
    for (name, source) in &request.contexts {
        if let NamedContext::Image(image) = source {
            pinned.insert(name.clone(), image.clone());
        }
    }
    if pulls_selectively(request) {
        for reference in &inputs.references {
            let name = &reference.name;
            if !request.contexts.contains_key(name) && !request.bases.contains_key(name) {
                pinned.insert(name.clone(), name.clone());
            }
        }
        for image in pinned.values_mut() {
            *image = images::resolve_in_registry(engine, job, image).await?;
        }
    }
    for (name, reference) in request.built_images() {
        pinned.insert(name.clone(), images::find_built(engine, reference).await?);
    }
    Ok(pinned)
}
