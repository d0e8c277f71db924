//! On `service update --force`, resolves the tag again if the service is pinned to the ID of an
//! image on a node, so that a rebuilt image is used.
//!
//! Docker's client resolves a tag only for `--image`, so the daemon does it for every client.

use std::collections::BTreeSet;

use hyper::header::HeaderMap;
use swarmr_api_types::image::ResolvedImage;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::image::{ImageHolder, ImageOrigin};
use swarmr_spec::{Digest, ServiceSpec, image};
use swarmr_state::command::ServiceChange;

use super::lookup::Strictness;
use super::registry::Repository;
use super::resolve::resolve;
use crate::context::Api;

/// The kind of digest that a service's image is pinned to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PinKind {
    RegistryDigest,
    /// The id of an image that a user built or loaded.
    Build,
    /// The id of a registry's image, taken from a node while the registry was unreachable.
    Fallback,
    /// The nodes cannot classify the digest. It counts as a registry digest if the registry has
    /// that manifest.
    Unknown,
}

/// Resolves the tags again if the change is a forced update of a service whose containers are pinned
/// by image ids. Returns warnings.
pub(crate) async fn resolve_forced_update(
    api: &Api,
    req: &BufferedRequest,
    old: &ServiceSpec,
    change: &mut ServiceChange,
) -> Result<Vec<String>, ApiError> {
    let keeps_image = req.query.strict_flag("keepImage")?;
    let ServiceChange::Spec(spec) = change else {
        return Ok(Vec::new());
    };
    if keeps_image || spec.task_template.force_update <= old.task_template.force_update {
        return Ok(Vec::new());
    }
    let unchanged = spec.containers().filter(|new| {
        let mut old = old.containers();
        old.any(|old| old.name == new.name && old.spec.image == new.spec.image)
    });
    let unchanged: BTreeSet<String> = unchanged.map(|it| it.spec.image.clone()).collect();
    let main = spec.task_template.container_spec.image.clone();
    let is_released = old
        .stack()
        .is_some_and(|stack| api.local_state().stack_history(stack).is_some());
    let mut warnings = Vec::new();
    let anonymous = HeaderMap::new();
    for pinned in unchanged {
        // The client's credentials are for the registry of the main container's image.
        let headers = if image::registry(&pinned) == image::registry(&main) {
            &req.headers
        } else {
            &anonymous
        };
        let Some(resolved) = resolve_again(api, headers, &pinned, is_released, &mut warnings).await
        else {
            continue;
        };
        if pinned == main {
            resolved.pin(spec);
        }
        for container in spec.container_specs_mut().filter(|it| it.image == pinned) {
            container.image = image::pinned(&pinned, &resolved.descriptor.digest);
        }
    }
    Ok(warnings)
}

/// Returns the image that should replace `pinned`, if there is one.
async fn resolve_again(
    api: &Api,
    headers: &HeaderMap,
    pinned: &str,
    is_released: bool,
    warnings: &mut Vec<String>,
) -> Option<ResolvedImage> {
    let digest = image::digest(pinned).filter(|_| image::has_tag(pinned))?;
    let (name, _) = pinned.split_once('@')?;
    let repository = Repository::new(api, headers, name);
    let tag = image::familiar(name);
    let (digest_holders, tag_holders) = tokio::join!(
        api.control.image_holders(pinned),
        api.control.image_holders(&tag)
    );
    let kind = pin_kind(digest, &repository.name, &digest_holders);
    let is_pulled = |holder: &ImageHolder| holder.origin(&repository.name) == ImageOrigin::Registry;
    let is_rebuilt = |holder: &ImageHolder| !holder.is_known_as(digest) && !is_pulled(holder);
    let is_settled = match kind {
        PinKind::RegistryDigest => true,
        PinKind::Fallback => false,
        PinKind::Build => {
            !tag_holders.is_empty() && tag_holders.iter().all(|holder| holder.is_known_as(digest))
        }
        PinKind::Unknown => {
            !tag_holders.iter().any(is_rebuilt) || repository.has_manifest(digest).await
        }
    };
    if is_settled {
        return None;
    }
    let mut keep_with_warning = |why: &str| {
        warnings.push(format!("keeping image {pinned}: {why}"));
        None
    };
    // Another environment of the project builds under the same tag.
    if is_released && digest_holders.iter().any(ImageHolder::is_built_by_swarmr) {
        return keep_with_warning("only a deployment or --image replaces a stack's build");
    }
    let resolution = match resolve(api, &repository, name, &tag_holders, Strictness::Lenient).await
    {
        Ok(resolution) => resolution,
        Err(error) => {
            return keep_with_warning(&format!("cannot resolve {name}: {}", error.body.message));
        }
    };
    let resolved: ResolvedImage = match serde_json::from_value(resolution.description) {
        Ok(resolved) => resolved,
        Err(error) => {
            return keep_with_warning(&format!("invalid response from the registry: {error}"));
        }
    };
    // The registry's image replaces a local build only after a user has pushed or pulled that image
    // on some node.
    let resolved_digest: Option<Digest> = resolved.descriptor.digest.parse().ok();
    let is_adopted = tag_holders.iter().any(|holder| {
        is_pulled(holder) || resolved_digest.is_some_and(|digest| holder.is_known_as(digest))
    });
    if resolution.is_from_registry && kind != PinKind::Fallback && !is_adopted {
        return keep_with_warning(&format!(
            "the image {name} in registry {} may be unrelated to this build: choose one with --image",
            repository.host
        ));
    }
    warnings.extend(resolution.warnings);
    Some(resolved)
}

fn pin_kind(digest: Digest, repository: &str, holders: &[ImageHolder]) -> PinKind {
    let has_trusted = holders.iter().any(|holder| holder.is_trusted);
    let kinds: Vec<PinKind> = holders
        .iter()
        .filter(|holder| holder.is_trusted || !has_trusted)
        .map(|holder| {
            // The classic image store identifies an image by the digest of its config, which no
            // registry serves as a manifest.
            let is_classic = holder.details.as_ref().is_some_and(|it| !it.is_manifest);
            let is_config = is_classic && holder.image == digest;
            match holder.origin(repository) {
                ImageOrigin::Local => PinKind::Build,
                ImageOrigin::Registry if is_config => PinKind::Fallback,
                ImageOrigin::Registry => PinKind::RegistryDigest,
                _ if is_config => PinKind::Build,
                ImageOrigin::Unverified(_) | ImageOrigin::Untracked => PinKind::Unknown,
            }
        })
        .collect();
    [PinKind::Fallback, PinKind::RegistryDigest, PinKind::Build]
        .into_iter()
        .find(|kind| kinds.contains(kind))
        .unwrap_or(PinKind::Unknown)
}
