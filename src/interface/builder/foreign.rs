//! Keeps a namespace's build from reading the other builds on its node.
//!
//! The images that the Dockerfile names are checked first, which works with every BuildKit and explains the
//! refusal. A source policy, which BuildKit has since Docker 23, covers what only the engine sees: a Git
//! context, `ONBUILD` and other frontends.

use serde::Deserialize;
use swarmr_api_types::build::dockerfile::Inputs;
use swarmr_api_types::build::{BuildRequest, NamedContext};
use swarmr_engine_client::Engine;
use swarmr_http_server::error::ApiError;
use swarmr_io::protobuf::{bytes_field, integer_field};
use swarmr_spec::{Digest, build, image};

use super::{BuildJob, failed, images};

/// The numbers of the fields in BuildKit's `Policy`, `Rule` and `Selector`.
mod field {
    pub(super) const VERSION: u64 = 1;
    pub(super) const RULES: u64 = 2;
    pub(super) const ACTION: u64 = 1;
    pub(super) const SELECTOR: u64 = 2;
    pub(super) const IDENTIFIER: u64 = 1;
}
const DENY: u64 = 1;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedImage {
    id: Digest,
    repo_tags: Option<Vec<String>>,
}

impl ListedImage {
    fn tags(&self) -> &[String] {
        self.repo_tags.as_deref().unwrap_or_default()
    }

    fn is_named(&self, reference: &str) -> bool {
        if let Some(digest) = image::digest(reference) {
            return digest == self.id;
        }
        let id = self.id.hex();
        let is_id = match reference.strip_prefix("sha256:") {
            Some(start) => id.starts_with(start),
            None => id == reference,
        };
        let name = reference.strip_prefix("index.docker.io/");
        is_id
            || self
                .tags()
                .contains(&image::familiar(name.unwrap_or(reference)))
    }
}

/// The builds on this node that a build must not read.
#[derive(Default)]
pub(super) struct ForeignBuilds(Vec<ListedImage>);

impl ForeignBuilds {
    pub(super) async fn list(engine: &Engine, job: &BuildJob) -> Result<Self, ApiError> {
        let Some(own) = &job.own_builds else {
            return Ok(Self::default());
        };
        let listed = images::get(engine, "/images/json").await?;
        let listed = serde_json::from_value(listed).map_err(|error| engine.broken(error))?;
        Ok(Self::among(listed, &job.request.namespace, own))
    }

    fn among(mut images: Vec<ListedImage>, namespace: &str, own: &[Digest]) -> Self {
        images.retain(|listed| {
            let mut names = Vec::from_iter(listed.tags());
            names.retain(|name| build::is_permanent_name(name));
            let is_own = own.contains(&listed.id)
                || names
                    .iter()
                    .any(|it| build::namespace_of(it) == Some(namespace));
            !names.is_empty() && !is_own
        });
        Self(images)
    }

    pub(super) fn check(&self, request: &BuildRequest, inputs: &Inputs) -> Result<(), ApiError> {
        let mut read = Vec::from_iter(inputs.references.iter().map(|it| &it.name));
        read.retain(|name| {
            !request.contexts.contains_key(*name) && !request.bases.contains_key(*name)
        });
        read.extend(request.bases.values());
        read.extend(request.contexts.values().filter_map(|source| match source {
            NamedContext::Built(reference) | NamedContext::Image(reference) => Some(reference),
            NamedContext::Directory(_) | NamedContext::Url(_) => None,
        }));
        read.retain(|reference| self.0.iter().any(|it| it.is_named(reference)));
        match read.first() {
            None => Ok(()),
            Some(reference) => Err(failed(format!(
                "image {reference} is not a build of namespace {}: build it there too, or take it from a registry",
                request.namespace
            ))),
        }
    }

    /// Returns BuildKit's `Policy` that denies these images, unless there are none.
    pub(super) fn source_policy(&self) -> Option<Vec<u8>> {
        if self.0.is_empty() {
            return None;
        }
        let mut policy = integer_field(field::VERSION, 1);
        for pattern in self.patterns() {
            let identifier = format!("docker-image://{pattern}");
            let selector = bytes_field(field::IDENTIFIER, identifier.as_bytes());
            let mut rule = integer_field(field::ACTION, DENY);
            rule.extend(bytes_field(field::SELECTOR, &selector));
            policy.extend(bytes_field(field::RULES, &rule));
        }
        Some(policy)
    }

    fn patterns(&self) -> Vec<String> {
        // This is how BuildKit reads an ID, of which the engine accepts any start.
        let mut patterns = vec!["docker.io/library/sha256:*".to_owned()];
        for listed in &self.0 {
            patterns.push(format!("*@{}", listed.id));
            for tag in listed.tags() {
                patterns.push(match (image::registry(tag), tag.contains('/')) {
                    ("docker.io", true) => format!("docker.io/{tag}"),
                    ("docker.io", false) => format!("docker.io/library/{tag}"),
                    _ => tag.clone(),
                });
            }
        }
        patterns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn id(number: u8) -> Digest {
        Digest::from_bytes([number; 32])
    }

    fn foreign() -> ForeignBuilds {
        let listed = |number: u8, name: &str, is_built: bool| {
            let mut tags = vec![name.to_owned()];
            tags.extend(is_built.then(|| build::permanent_name(name, id(number))));
            ListedImage {
                id: id(number),
                repo_tags: Some(tags),
            }
        };
        let images = vec![
            listed(1, "shop-web:latest", true),
            listed(2, "swarmr.internal/team/base:1", true),
            listed(3, "adopted:1", true),
            listed(4, "busybox:latest", false),
        ];
        ForeignBuilds::among(images, "team", &[id(3)])
    }

    #[test]
    fn a_dockerfile_reads_only_the_builds_of_its_namespace() {
        let is_allowed = |dockerfile: &str| {
            let request = BuildRequest::default();
            let inputs = Inputs::of(dockerfile.as_bytes(), &request, "amd64");
            foreign().check(&request, &inputs).is_ok()
        };
        for image in ["busybox", "swarmr.internal/team/base:1", "adopted:1"] {
            assert!(is_allowed(&format!("FROM {image}\n")), "{image}");
        }
        let by_id = format!("busybox@{}", id(1));
        for image in [
            "shop-web",
            "shop-web:swarmr-build-010101010101",
            "sha256:0101",
            by_id.as_str(),
        ] {
            assert!(!is_allowed(&format!("FROM {image}\n")), "{image}");
            let copies = format!("FROM busybox\nCOPY --from={image} /app /\n");
            assert!(!is_allowed(&copies), "{image}");
        }
    }

    #[test]
    fn the_policy_names_images_as_buildkit_does() {
        let patterns = foreign().patterns();
        assert!(patterns.contains(&"docker.io/library/shop-web:latest".to_owned()));
        assert!(!patterns.iter().any(|it| it.contains("busybox")));
        assert_eq!(ForeignBuilds::default().source_policy(), None);
    }
}
