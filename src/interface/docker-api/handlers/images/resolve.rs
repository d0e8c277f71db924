//! Resolution of a tag to the digest that all tasks of a service then run.

use std::cmp::Reverse;

use hyper::StatusCode;
use serde_json::{Value, json};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_io::registry::{DOCKER_HUB, Failure};
use swarmr_protocol::image::{ImageHolder, ImageOrigin, select_holder, without_superseded};
use swarmr_spec::{Digest, NodeId, image};

use super::lookup::{Strictness, UNRESOLVED, ask_registry};
use super::registry::{self, Repository, failure};
use super::stack::resolve_for_stack;
use crate::HandlerResult;
use crate::context::Api;

const CONFIG_TYPE: &str = "application/vnd.docker.container.image.v1+json";

/// The image that a tag resolves to.
pub(crate) struct Resolution {
    /// Docker's `DistributionInspect`.
    pub(crate) description: Value,
    /// Whether the image came from the registry, regardless of whether the registry or a node
    /// supplied the digest.
    pub(crate) is_from_registry: bool,
    pub(crate) warnings: Vec<String>,
}

/// `GET /distribution/{name}/json`, which clients call before they write a service.
pub(crate) async fn distribution(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let wants_warnings = req.query.strict_flag("warnings")?;
    // The fake engine has no registry that could answer later.
    let strictness = if req.query.strict_flag("strict")? && !api.engine.is_fake() {
        Strictness::Strict
    } else {
        Strictness::Lenient
    };
    // Validate the name, because it becomes part of the path of an engine request.
    image::check_reference(name)
        .map_err(|error| ApiError::bad_request(format!("invalid reference format: {error}")))?;
    let repository = Repository::new(api, &req.headers, name);
    if let Some(digest) = image::digest(name)
        && let Some(holder) = api.control.image_holders(name).await.first()
        && holder.is_built_by_swarmr()
    {
        return reply::ok(&describe(digest, holder, json!(holder.platforms())));
    }
    if name.contains('@') || !api.control.standing().is_manager() {
        return reply::ok(&repository.inspect(name, registry::DEADLINE).await?);
    }
    let holders = api.control.image_holders(&image::familiar(name)).await;
    let resolution = match (req.query.get("cached-for"), req.query.get("stack")) {
        (Some(stack), _) => resolve_cached(api, &repository, name, &holders, stack).await,
        (None, Some(stack)) => {
            resolve_for_stack(api, &repository, name, holders, stack, strictness).await
        }
        (None, None) => resolve(api, &repository, name, &holders, strictness).await,
    };
    // Docker's client shows only the warnings of the service write that follows, so store the
    // warnings for that request unless the client requested them here.
    let Resolution {
        mut description,
        warnings,
        ..
    } = resolution.inspect_err(|error| {
        if !wants_warnings {
            let warning = format!("cannot resolve image {name}: {}", error.body.message);
            api.image_warnings.keep(name, vec![warning]);
        }
    })?;
    if !wants_warnings {
        let digest = digest_in(&description).unwrap_or_default();
        api.image_warnings
            .keep(&image::pinned(name, digest), warnings);
    } else if let Some(fields) = description.as_object_mut() {
        fields.insert("Warnings".to_owned(), warnings.into());
    }
    reply::ok(&description)
}

/// Resolves a tag to the registry's image, or else to one that the cluster has.
pub(super) async fn resolve(
    api: &Api,
    repository: &Repository<'_>,
    name: &str,
    holders: &[ImageHolder],
    strictness: Strictness,
) -> Result<Resolution, ApiError> {
    let resolver = Resolver::new(api, repository, name, holders);
    match ask_registry(api, repository, name, holders, strictness).await {
        Ok(description) => Ok(resolver.with_registry(description)),
        Err(error) if error.status == UNRESOLVED => Err(error),
        Err(error) => resolver.without_registry(error, &resolver.builds()).await,
    }
}

/// Resolves a tag without asking the registry: to a build, to what `stack` runs, or to a node's image.
async fn resolve_cached(
    api: &Api,
    repository: &Repository<'_>,
    name: &str,
    holders: &[ImageHolder],
    stack: &str,
) -> Result<Resolution, ApiError> {
    let resolver = Resolver {
        cached_for: Some(stack),
        ..Resolver::new(api, repository, name, holders)
    };
    let error = ApiError::new(StatusCode::NOT_FOUND, "no node can provide it".to_owned());
    let builds = resolver.builds();
    resolver.without_registry(error, &builds).await
}

pub(crate) fn digest_in(description: &Value) -> Option<&str> {
    description.get("Descriptor")?.get("digest")?.as_str()
}

struct Resolver<'a> {
    api: &'a Api,
    repository: &'a Repository<'a>,
    name: String,
    here: Option<NodeId>,
    holders: &'a [ImageHolder],
    /// The stack that has chosen not to ask the registry. Only its own services count as deployed.
    cached_for: Option<&'a str>,
}

impl<'a> Resolver<'a> {
    fn new(
        api: &'a Api,
        repository: &'a Repository<'a>,
        name: &str,
        holders: &'a [ImageHolder],
    ) -> Self {
        Self {
            api,
            repository,
            name: image::familiar(name),
            here: api.here(),
            holders,
            cached_for: None,
        }
    }

    fn origin(&self, holder: &ImageHolder) -> ImageOrigin {
        holder.origin(&self.repository.name)
    }

    /// Returns the trusted nodes whose image may be a local build, that is, is not known to come
    /// from the registry.
    fn builds(&self) -> Vec<&'a ImageHolder> {
        let is_pulled = |build: &ImageHolder| {
            self.holders.iter().any(|other| {
                other.is_trusted
                    && self.origin(other) == ImageOrigin::Registry
                    && other.has_same_image(build)
            })
        };
        let mut builds = without_superseded(self.holders);
        builds.retain(|holder| {
            holder.is_trusted && self.origin(holder) != ImageOrigin::Untracked && !is_pulled(holder)
        });
        builds
    }

    fn with_registry(&self, description: Value) -> Resolution {
        let name = &self.name;
        let host = &self.repository.host;
        let current: Option<Digest> = digest_in(&description).and_then(|it| it.parse().ok());
        let ignored = without_superseded(self.holders).into_iter().find(|holder| {
            self.origin(holder) == ImageOrigin::Local
                && !current.is_some_and(|it| holder.is_known_as(it))
        });
        let warning = ignored.map(|holder| {
            format!(
                "using {name} of registry {host}, and not the build of that name on node {}: to use \
                 the build, specify {name}@{}",
                holder.hostname, holder.image
            )
        });
        Resolution {
            description,
            is_from_registry: true,
            warnings: Vec::from_iter(warning),
        }
    }

    async fn without_registry(
        &self,
        mut error: ApiError,
        builds: &[&'a ImageHolder],
    ) -> Result<Resolution, ApiError> {
        let name = &self.name;
        let host = &self.repository.host;
        let candidates = match builds {
            [] => without_superseded(self.holders),
            builds => builds.to_vec(),
        };
        let selected = select_holder(&candidates, self.here);
        let tagged = selected.clone().ok().flatten();
        // Pulling by digest does not update the tag, so the image that a node has under the tag may
        // be older than the one that services run.
        let is_build = tagged.is_some_and(|holder| self.origin(holder) == ImageOrigin::Local);
        // A build replaces the registry's image only if the registry is known to lack the name.
        let deployed = if is_build && failure(&error) == Failure::UnknownName {
            None
        } else {
            self.deployed().await.filter(|(_, deployed)| {
                // A creation time of zero means that the engine did not report one.
                let created = deployed.created_at();
                is_build
                    || created.0 == 0
                    || tagged.is_none_or(|tagged| created >= tagged.created_at())
            })
        };
        let (mut resolution, used) = match (deployed, tagged) {
            (Some((resolution, _)), _) => (resolution, "which is already deployed".to_owned()),
            (None, Some(holder)) => (
                self.resolve_to_holder(holder),
                format!("from node {}", holder.hostname),
            ),
            (None, None) => {
                if let Err(ambiguous) = selected {
                    error.body.message = format!("{}; {ambiguous}", error.body.message);
                }
                return Err(error);
            }
        };
        // Docker Hub responds with "access denied" for repositories that do not exist.
        let is_unpublished = !resolution.is_from_registry
            && (error.status == StatusCode::NOT_FOUND
                || (is_build && host == DOCKER_HUB && failure(&error) == Failure::Denied));
        if !is_unpublished && self.cached_for.is_none() {
            let digest = digest_in(&resolution.description).unwrap_or_default();
            let warning = format!(
                "cannot resolve {name} in registry {host}, using {name}@{digest} {used}: {}",
                error.body.message.trim()
            );
            resolution.warnings.insert(0, warning);
        }
        Ok(resolution)
    }

    /// Finds the most recently changed service that pins this tag to a digest. Returns that image
    /// if a node has it from the registry.
    async fn deployed(&self) -> Option<(Resolution, ImageHolder)> {
        let state = self.api.local_state();
        let (service, container, digest) = state
            .services()
            .filter(|service| self.cached_for.is_none() || service.spec.stack() == self.cached_for)
            .flat_map(|service| service.spec.containers().map(move |it| (service, it)))
            .filter_map(|(service, container)| {
                let pinned = &container.spec.image;
                let is_same = image::has_tag(pinned) && image::familiar(pinned) == self.name;
                Some((
                    service,
                    container,
                    image::digest(pinned).filter(|_| is_same)?,
                ))
            })
            .min_by_key(|(service, ..)| Reverse(service.meta.version))?;
        let template = &service.spec.task_template;
        let holders = self.api.control.image_holders(&container.spec.image);
        let mut holders = holders.await.into_iter();
        let holder = holders.find(|holder| self.origin(holder) == ImageOrigin::Registry)?;
        let platforms = template.placement().platforms.into_iter();
        let platforms = platforms.map(|it| json!({"architecture": it.architecture, "os": it.os}));
        let resolution = Resolution {
            description: describe(digest, &holder, platforms.collect()),
            is_from_registry: true,
            warnings: Vec::new(),
        };
        Some((resolution, holder))
    }

    /// Resolves the tag to the ID of the image on the node `selected`.
    fn resolve_to_holder(&self, selected: &ImageHolder) -> Resolution {
        // Warn about a different image that the user may have meant: a newer one, or the one on
        // this node.
        let conflicting = self.holders.iter().find(|other| {
            let is_newer =
                other.copied_from().is_none() && other.created_at() > selected.created_at();
            (is_newer || Some(other.node) == self.here) && !other.has_same_image(selected)
        });
        let warning = conflicting.map(|conflicting| {
            format!(
                "node {} has a different {name} ({}); using {name}@{} from node {}",
                conflicting.hostname,
                conflicting.image,
                selected.image,
                selected.hostname,
                name = self.name
            )
        });
        Resolution {
            description: describe(selected.image, selected, json!(selected.platforms())),
            is_from_registry: self.origin(selected) == ImageOrigin::Registry,
            warnings: Vec::from_iter(warning),
        }
    }
}

fn describe(digest: Digest, holder: &ImageHolder, platforms: Value) -> Value {
    let size = holder.details.as_ref().map_or(0, |details| details.bytes);
    let mut description = json!({
        "Descriptor": {"mediaType": CONFIG_TYPE, "digest": digest, "size": size},
    });
    description["Platforms"] = platforms;
    description
}
