//! Stores each service's registry credentials for as long as one of its specs needs them.

use std::collections::BTreeSet;

use swarmr_spec::ServiceId;

use crate::State;
use crate::command::Reply;
use crate::objects::registry_auth::{RegistryAuth, registries};
use crate::objects::rejected::Rejected;
use crate::objects::service::Service;

impl State {
    /// Stores the credentials that came with a service write, and drops those that none of the
    /// service's specs needs.
    pub(crate) fn store_registry_auth(
        &mut self,
        applied: Result<Reply, Rejected>,
        id: ServiceId,
        login: Option<RegistryAuth>,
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
