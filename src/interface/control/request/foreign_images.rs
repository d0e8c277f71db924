//! Keeps a caller who is limited to namespaces from running an image that nodes have only because of others.
//!
//! - An image is private if swarmr has built it, or if it is from a repository for which a service of another
//!   namespace has credentials of its own. Images that were loaded on nodes are for everybody.
//! - A namespace owns the builds in its `swarmr.internal/`, and the images that it already refers to.
//! - It may use another private image only if the registry serves that to it.
//!
//! The nodes say which image a reference means, so that another tag or an ID is no way round.

use std::collections::BTreeSet;

use swarmr_access::{foreign_image, images_of_namespace, readable_images};
use swarmr_protocol::image::{ImageHolder, ImageOrigin};
use swarmr_spec::{Digest, ServiceSpec, build, image};
use swarmr_state::command::{ReleaseCommit, ServiceChange};
use swarmr_state::objects::registry::Credential;
use swarmr_state::objects::registry_auth::RegistryAuth;
use swarmr_state::{Op, State};

use super::{RequestContext, WriteError};
use crate::compute;

/// A spec that an operation would run, with the credentials that came with it.
struct Written {
    spec: ServiceSpec,
    login: Option<RegistryAuth>,
}

impl RequestContext {
    /// Checks an operation that is otherwise authorized. `state` must be that of the whole cluster.
    pub(super) async fn check_images(&self, op: &Op, state: &State) -> Result<(), WriteError> {
        if !self.has_limited_images() {
            return Ok(());
        }
        let mut specs = Vec::from_iter(written(op, state));
        specs.extend(op.effects().iter().filter_map(|op| written(op, state)));
        self.check_written(&specs, state).await
    }

    /// Like [`Self::check_images`], for all operations of a release.
    pub(super) async fn check_released_images(
        &self,
        commit: &ReleaseCommit,
        state: &State,
    ) -> Result<(), WriteError> {
        if !self.has_limited_images() {
            return Ok(());
        }
        let specs = compute::run(|| released(commit, state)).await?;
        self.check_written(&specs, state).await
    }

    fn has_limited_images(&self) -> bool {
        self.caller.namespaces().is_some() && !self.caller.is_trusted()
    }

    async fn check_written(&self, specs: &[Written], state: &State) -> Result<(), WriteError> {
        let mut checked = BTreeSet::new();
        for written in specs {
            let namespace = state.namespace_of(&written.spec.name);
            let known = images_of_namespace(state, namespace);
            let own: Vec<Digest> = known.iter().copied().filter_map(image::digest).collect();
            let references: Vec<&str> = readable_images(&written.spec).collect();
            for reference in references {
                if known.contains(reference) || !checked.insert((namespace, reference)) {
                    continue;
                }
                let holders = self.control.image_holders(reference).await;
                let foreign = foreign_holders(&holders, state, namespace, &own);
                if foreign.is_empty() {
                    continue;
                }
                let logins = credentials(written, state, image::registry(reference));
                if !are_from_registry(&foreign, reference)
                    || !self.control.may_pull(reference, logins).await
                {
                    let denied = foreign_image(reference, namespace);
                    return Err(self.caller.refuse(&denied).into());
                }
            }
        }
        Ok(())
    }
}

fn released(commit: &ReleaseCommit, state: &State) -> Result<Vec<Written>, WriteError> {
    let mut specs = Vec::new();
    state.simulate_release::<WriteError>(commit, &mut |op, state| {
        specs.extend(written(op, state));
        Ok(())
    })?;
    Ok(specs)
}

fn written(op: &Op, state: &State) -> Option<Written> {
    let (spec, login) = match op {
        Op::CreateService { spec, login, .. } => (ServiceSpec::clone(spec), login.clone()),
        Op::UpdateService { change, login, .. } => match &**change {
            ServiceChange::Spec(spec) => (spec.clone(), login.clone()),
            ServiceChange::RollBack => return None,
        },
        Op::SetTaskMetadata { task, metadata } if !metadata.ephemeral_containers.is_empty() => {
            let spec = state.spec_of(state.task(*task)?)?;
            let spec = spec.with_ephemeral(&metadata.ephemeral_containers);
            (spec.into_owned(), None)
        }
        _ => return None,
    };
    Some(Written { spec, login })
}

/// Returns the holders of private images that `namespace` does not own. `own` are the digests it refers to.
fn foreign_holders<'a>(
    holders: &'a [ImageHolder],
    state: &State,
    namespace: &str,
    own: &[Digest],
) -> Vec<&'a ImageHolder> {
    let is_own = |holder: &ImageHolder| {
        let mut names = holder.build_names().iter();
        names.any(|name| build::namespace_of(name) == Some(namespace))
            || own.iter().any(|digest| holder.is_known_as(*digest))
    };
    let is_foreign = |holder: &&ImageHolder| {
        let provenance = holder.provenance().into_iter();
        let mut repositories = provenance.flat_map(|it| &it.repositories);
        let is_private = holder.is_built_by_swarmr()
            || repositories.any(|it| has_foreign_login(state, namespace, it));
        // A copy has only some of the names of its image.
        let mut copies = holders.iter().filter(|it| it.has_same_image(holder));
        is_private && !copies.any(is_own)
    };
    holders.iter().filter(is_foreign).collect()
}

fn has_foreign_login(state: &State, namespace: &str, repository: &str) -> bool {
    let registry = image::registry(repository);
    state.services().any(|service| {
        let mut images = service.all_specs().flat_map(|spec| spec.images());
        state.namespace_of(service.name()) != namespace
            && state.own_login(service, &service.spec, registry).is_some()
            && images.any(|used| image::repository(used) == repository)
    })
}

fn are_from_registry(holders: &[&ImageHolder], reference: &str) -> bool {
    let repository = image::repository(reference);
    let mut origins = holders.iter().map(|holder| holder.origin(&repository));
    origins.all(|origin| origin == ImageOrigin::Registry)
}

/// Returns the credentials that a spec's namespace has for a registry.
fn credentials(written: &Written, state: &State, registry: &str) -> Vec<Credential> {
    let namespace = state.namespace_of(&written.spec.name);
    let sent = written.login.as_ref().filter(|it| it.registry == registry);
    let mut own = Vec::from_iter(sent.map(|it| it.auth.clone()));
    own.extend(state.pull_secret_auth(&written.spec, registry));
    let services = state.services();
    let stored = services
        .filter(|service| state.namespace_of(service.name()) == namespace)
        .filter_map(|service| Some((service.meta.version, service.logins.get(registry)?)))
        .max_by_key(|(version, _)| *version);
    own.extend(stored.map(|(_, auth)| auth.clone()));
    let own = own.into_iter().map(|auth| Credential::Login {
        username: String::new(),
        auth,
    });
    let cluster = state.registries().find(|it| it.name == registry);
    own.chain(cluster.map(|it| it.credential.clone())).collect()
}
