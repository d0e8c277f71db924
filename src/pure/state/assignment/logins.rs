//! The registry credentials in an assignment: those for the images that the node's tasks are about
//! to pull.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec};

use super::spec_counts::SpecCounts;
use super::volume_cache::NodeVolumes;
use crate::State;
use crate::objects::registry::Credential;
use crate::objects::registry_auth::registries;
use crate::objects::service::Service;

/// Registry credentials for the images of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedLogin {
    pub service: ServiceId,
    pub registry: String,
    /// `None` in the copy that an agent saves, because credentials are never written to its disk.
    pub auth: Option<SecretPayload>,
    /// The credential helper that the node runs to obtain the credentials, instead of using `auth`.
    #[serde(default)]
    pub helper: Option<String>,
}

impl Service {
    /// Returns whether [`State::own_login`] can find credentials for `spec`, one of its specs.
    pub(super) fn has_registry_credentials(&self, spec: &ServiceSpec) -> bool {
        let mut workloads = spec.workload().into_iter().chain(self.spec.workload());
        !self.logins.is_empty() || workloads.any(|workload| !workload.pull_secrets.is_empty())
    }
}

impl State {
    /// Returns the credentials for tasks that have no container yet or may create more, or that
    /// may come to `node` with a volume: the service's own, and then the cluster's. Nodes of older
    /// releases use only the first.
    pub(super) fn assigned_logins(
        &self,
        node: NodeId,
        specs: &SpecCounts,
        volumes: &NodeVolumes,
    ) -> Vec<AssignedLogin> {
        let debugged = self.specs_with_ephemeral(node);
        let mut logins = BTreeMap::new();
        let waiting = specs.waiting();
        let waiting = waiting.filter_map(|key| Some((key.0, &**self.spec_by_key(key)?)));
        let pods: Vec<_> = if self.registries.is_empty() || self.file_followers.is_empty() {
            specs.authenticated().collect()
        } else {
            specs.live().collect()
        };
        let pods = pods
            .into_iter()
            .filter_map(|key| Some((key.0, &**self.spec_by_key(key)?)))
            .filter(|it| it.1.needs_sandbox());
        let incoming = self.volume_moves().flat_map(|volume_move| {
            let volumes = volume_move.volumes.keys();
            volumes.flat_map(move |volume| self.incoming_specs(volume_move, volume, node))
        });
        let standby = if self.registries.is_empty() {
            &volumes.authenticated
        } else {
            &volumes.standby
        };
        let standby = standby.values().flatten();
        let incoming =
            incoming.chain(standby.filter_map(|id| Some((*id, &*self.service(*id)?.spec))));
        let debugged = debugged.iter().map(|(service, spec)| (*service, &**spec));
        for (service, spec) in waiting.chain(pods).chain(incoming).chain(debugged) {
            let Some(service) = self.services.get(&service) else {
                continue;
            };
            for registry in registries(spec) {
                let own = self.own_login(service, spec, registry);
                let found = self.logins_of(service.id, registry, own);
                for (rank, login) in found.into_iter().enumerate() {
                    logins.extend(login.map(|login| ((service.id, registry, rank), login)));
                }
            }
        }
        logins.into_values().collect()
    }

    /// Returns the specs of a node's unfinished tasks that have ephemeral containers, including those.
    fn specs_with_ephemeral(&self, node: NodeId) -> Vec<(ServiceId, Cow<'_, ServiceSpec>)> {
        let changed = self.task_metadata.iter();
        let debugged = changed.filter(|(_, it)| !it.ephemeral_containers.is_empty());
        let specs = debugged.filter_map(|(id, metadata)| {
            let task = self.task(*id);
            let task = task.filter(|it| it.node == Some(node) && !it.has_ended())?;
            let spec = self.spec_of(task)?;
            Some((
                task.service,
                spec.with_ephemeral(&metadata.ephemeral_containers),
            ))
        });
        specs.collect()
    }

    /// Returns the credentials that a service has of its own for a registry.
    pub fn own_login(
        &self,
        service: &Service,
        spec: &ServiceSpec,
        registry: &str,
    ) -> Option<SecretPayload> {
        // A node has one login for all tasks of a service, so an old pod's must not displace the newest.
        let newest = self.pull_secret_auth(&service.spec, registry);
        let own = newest.or_else(|| self.pull_secret_auth(spec, registry));
        own.or_else(|| service.logins.get(registry).cloned())
    }

    /// Returns a service's `own` credentials for a registry, and then the cluster's.
    pub fn logins_of(
        &self,
        service: ServiceId,
        registry: &str,
        own: Option<SecretPayload>,
    ) -> [Option<AssignedLogin>; 2] {
        let assigned = |auth, helper| AssignedLogin {
            service,
            registry: registry.to_owned(),
            auth,
            helper,
        };
        let cluster = self
            .registries
            .get(registry)
            .map(|it| match &it.credential {
                Credential::Login { auth, .. } => assigned(Some(auth.clone()), None),
                Credential::Helper(helper) => assigned(None, Some(helper.clone())),
            });
        [own.map(|auth| assigned(Some(auth), None)), cluster]
    }
}
