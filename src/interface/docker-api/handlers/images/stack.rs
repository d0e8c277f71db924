//! Resolves the name of an image that a stack can build itself, when it is deployed without building.
//! All stacks from one Compose file build under the same name, so the tag on a node may be anyone's.

use hyper::StatusCode;
use swarmr_http_server::error::ApiError;
use swarmr_protocol::image::ImageHolder;
use swarmr_spec::{Digest, ServiceSpec, image};
use swarmr_state::State;
use swarmr_state::objects::release::ReleaseStatus;

use super::lookup::{Strictness, UNRESOLVED, ask_registry};
use super::registry::Repository;
use super::resolve::{Resolution, resolve};
use crate::context::Api;

pub(super) async fn resolve_for_stack(
    api: &Api,
    repository: &Repository<'_>,
    name: &str,
    holders: Vec<ImageHolder>,
    stack: &str,
    strictness: Strictness,
) -> Result<Resolution, ApiError> {
    let state = api.read_unrestricted().await?;
    let familiar = image::familiar(name);
    let is_deployed = state.stack_services(stack).any(|service| {
        service
            .spec
            .images()
            .any(|it| image::familiar(it) == familiar && it.contains('@'))
    });
    // A first deployment may use the result of `swarmr build`, which belongs to no stack.
    let foreign = foreign_images(&state, stack);
    let is_excluded = |holder: &ImageHolder| {
        holder.is_built_by_swarmr()
            && (is_deployed || foreign.iter().any(|it| holder.is_known_as(*it)))
    };
    let Some(build) = holders.iter().find(|it| is_excluded(it)) else {
        return resolve(api, repository, name, &holders, strictness).await;
    };
    match ask_registry(api, repository, name, &holders, strictness).await {
        Ok(description) => Ok(Resolution {
            description,
            is_from_registry: true,
            warnings: Vec::new(),
        }),
        Err(error) if is_deployed || error.status == UNRESOLVED => Err(error),
        Err(_) => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!(
                "image {familiar} was built for another stack or for a release that failed, and no registry has provided it: \
                 deploy with --build, or name that build as {familiar}@{}",
                build.image
            ),
        )),
    }
}

/// Returns the images of all releases, except for those with which `stack` has succeeded.
fn foreign_images(state: &State, stack: &str) -> Vec<Digest> {
    let mut own = Vec::new();
    let mut others = Vec::new();
    for history in state.stack_histories() {
        for release in &history.releases {
            let has_succeeded = release
                .outcome
                .as_ref()
                .is_some_and(|it| it.status == ReleaseStatus::Succeeded);
            let list = if history.stack == stack && has_succeeded {
                &mut own
            } else {
                &mut others
            };
            let specs = release.services.iter().map(|it| &*it.spec);
            list.extend(
                specs
                    .flat_map(ServiceSpec::images)
                    .filter_map(image::digest),
            );
        }
    }
    others.retain(|it| !own.contains(it));
    others
}
