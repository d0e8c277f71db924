//! The resolution of a request against one state: its sender, its resource, and its permission.

use std::sync::Arc;

use swarmr_http_server::identity::identity_state;
use swarmr_kube_model::{Kind, Registry, Resource, Status};
use swarmr_state::State;

use crate::api::Api;
use crate::auth::{Identity, Requester};
use crate::error;
use crate::handlers::streams::is_stream;
use crate::object::{list_version, parse_version};
use crate::request::{ListOptions, Params, ResourcePath, Target};

/// An authorized request.
pub(super) struct Routed {
    pub(super) state: Arc<State>,
    pub(super) registry: Arc<Registry>,
    pub(super) identity: Identity,
    /// With the name that a field selector requires, which is what RBAC allowed.
    pub(super) target: Target,
    pub(super) list: Option<ListOptions>,
}

/// Authorizes a request in a state that is as recent as the request needs.
pub(super) async fn route(
    api: &Api,
    sender: &Requester,
    target: &Target,
    params: &mut Params,
) -> Result<Routed, Status> {
    let (state, is_fresh) = state_for(api, target, params).await?;
    match route_in(api, sender, target, params, state) {
        // The account, binding or definition may have been created through another manager.
        Err(status) if !is_fresh && matches!(status.code, 401 | 403 | 404) => {
            let state = identity_state(&api.context).await;
            route_in(api, sender, target, params, state)
        }
        routed => routed,
    }
}

/// Also returns whether the leader was contacted. A write needs no such read, because the leader
/// checks the versions on which it is based.
async fn state_for(
    api: &Api,
    target: &Target,
    params: &mut Params,
) -> Result<(Arc<State>, bool), Status> {
    let Some(path) = &target.resource else {
        return Ok((identity_state(&api.context).await, true));
    };
    let is_review = path.group.starts_with("auth") && path.plural.ends_with("reviews");
    if is_stream(&path.subresource) || path.subresource == "token" || is_review {
        return Ok((identity_state(&api.context).await, true));
    }
    let local = api.local_state();
    if !matches!(target.verb, "get" | "list" | "watch" | "deletecollection") {
        return Ok((local, false));
    }
    let version = parse_version(&params.text("resourceVersion"))?;
    if version.is_some_and(|it| it / 2 <= local.index()) {
        return Ok((local, false));
    }
    // This waits until this manager has caught up.
    let state = api.read().await?;
    match version.filter(|it| it / 2 > state.index()) {
        Some(version) => Err(error::future_version(version, list_version(state.index()))),
        None => Ok((state, true)),
    }
}

fn route_in(
    api: &Api,
    sender: &Requester,
    target: &Target,
    params: &mut Params,
    state: Arc<State>,
) -> Result<Routed, Status> {
    let identity = sender.identify(api, &state)?;
    let registry = api.registry(&state);
    let mut target = target.clone();
    let mut list = None;
    if let Some(path) = &mut target.resource {
        let resource = find(&registry, path)?;
        if target.verb == "delete" && is_only_writable_in_kubernetes(resource.kind) {
            // Helm deletes the objects that it failed to create, and accepts only 404 for them.
            identity.require(&api.rbac(&state), &path.attributes(target.verb))?;
            if swarmr_kube_view::get(&state, resource, &path.namespace, &path.name).is_none() {
                return Err(Status::not_found(resource, &path.name));
            }
        }
        check_verb(resource, target.verb, path)?;
        if matches!(target.verb, "list" | "watch" | "deletecollection") {
            let options = ListOptions::parse(resource, (target.verb, &path.name), params)?;
            if let Some(name) = options.filter.name() {
                name.clone_into(&mut path.name);
            }
            list = Some(options);
        }
        identity.require(&api.rbac(&state), &path.attributes(target.verb))?;
    }
    Ok(Routed {
        state,
        registry,
        identity,
        target,
        list,
    })
}

/// Returns the resource of a path, if the path has that resource's scope and subresources.
pub(super) fn find<'a>(
    registry: &'a Registry,
    path: &ResourcePath,
) -> Result<&'a Resource, Status> {
    let resource = registry.find(&path.group, &path.version, &path.plural);
    let resource = resource.filter(|it| {
        (it.namespaced || path.namespace.is_empty())
            && (path.subresource.is_empty() || it.has_subresource(&path.subresource))
            && (path.subresource == "proxy" || path.rest.trim_matches('/').is_empty())
    });
    resource.ok_or_else(error::unknown_path)
}

const fn is_only_writable_in_kubernetes(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::APIService | Kind::ControllerRevision | Kind::ReplicaSet
    )
}

fn check_verb(resource: &Resource, verb: &str, path: &ResourcePath) -> Result<(), Status> {
    let is_listing = matches!(verb, "list" | "watch") && path.name.is_empty();
    if resource.namespaced && path.namespace.is_empty() && !is_listing {
        return Err(if path.name.is_empty() {
            error::method_not_allowed()
        } else {
            error::unknown_path()
        });
    }
    let is_allowed = match (path.subresource.as_str(), verb) {
        (subresource, "watch") if !subresource.is_empty() => false,
        ("", "create") if !path.name.is_empty() => false,
        ("", "update" | "patch") if path.name.is_empty() => false,
        ("" | "status" | "scale", _) => resource.verbs.contains(&verb),
        _ => true,
    };
    if is_allowed {
        return Ok(());
    }
    let mut status = error::method_not_allowed();
    if matches!(resource.kind, Kind::ReplicaSet | Kind::ControllerRevision) {
        status.message += &format!(": swarmr computes {} from other objects", resource.plural);
    }
    if resource.kind == Kind::APIService {
        status.message += ": aggregated APIs are not supported, and metrics.k8s.io is built in";
    }
    Err(status)
}
