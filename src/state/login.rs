//! Registry credentials that are stored with a service.
//!
//! Docker stores credentials in each spec. Here a service keeps the newest for each registry, so a
//! rollback finds the ones that it needs, and new credentials take effect without replacing any
//! task.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::command::Reply;
use super::rejected::Rejected;
use super::{Service, State};
use crate::spec::secret::SecretPayload;
use crate::spec::{ServiceId, ServiceSpec, image};

/// The credentials that a client sends with a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The registry's host, with its port if one is given.
    pub registry: String,
    /// Docker's `AuthConfig`, as JSON.
    pub auth: SecretPayload,
}

/// Credentials by registry.
pub type Logins = BTreeMap<String, SecretPayload>;

/// Returns the registries of a spec's images, including those of its init containers.
pub fn registries(spec: &ServiceSpec) -> BTreeSet<&str> {
    let inits = spec.swarmr.iter().flat_map(|it| &it.init_containers);
    let images = inits.map(|init| init.image.as_str());
    images
        .chain([spec.task_template.container_spec.image.as_str()])
        .map(image::registry)
        .collect()
}

impl State {
    /// Stores the credentials that came with a service write, and drops those that none of the
    /// service's specs needs.
    pub(super) fn keeping_login(
        &mut self,
        applied: Result<Reply, Rejected>,
        id: ServiceId,
        login: Option<Login>,
    ) -> Result<Reply, Rejected> {
        let has_none = |service: &Service| service.logins.is_empty() && login.is_none();
        if applied.is_err() || self.services.get(&id).is_none_or(|it| has_none(it)) {
            return applied;
        }
        if let Some(service) = self.services.get_mut(&id) {
            let service = std::sync::Arc::make_mut(service);
            let mut logins = std::mem::take(&mut service.logins);
            logins.extend(login.map(|login| (login.registry, login.auth)));
            let specs = service.all_specs();
            let needed: BTreeSet<&str> = specs.flat_map(|spec| registries(spec)).collect();
            logins.retain(|registry, _| needed.contains(registry.as_str()));
            service.logins = logins;
        }
        applied
    }
}
