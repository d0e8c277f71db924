//! The tables of [`AssignedRouting`] as persistent maps, which all nodes share, and the differences
//! between two versions of them.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use swarmr_spec::ServiceId;
use swarmr_spec::routing::Routing;
use swarmr_spec::secret::SecretPayload;

use super::map_delta::MapDelta;
use super::routing::{AssignedCertificate, AssignedRouting, RouteBackend, RoutedService};
use super::splice::{Splice, diff, patch};
use crate::Table;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct RoutingTables {
    pub(super) services: Table<ServiceId, RoutedService>,
    /// Keyed by host.
    pub(super) certificates: Table<String, AssignedCertificate>,
    /// The token and the answer for each host.
    pub(super) challenges: OrdMap<String, (String, String)>,
    /// Keyed by the secret's name.
    pub(super) passwords: OrdMap<String, SecretPayload>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RoutingDelta {
    services: MapDelta<ServiceId, ServiceDelta>,
    certificates: MapDelta<String, AssignedCertificate>,
    challenges: MapDelta<String, (String, (String, String))>,
    passwords: MapDelta<String, (String, SecretPayload)>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct ServiceDelta {
    /// The service without its backends.
    service: RoutedService,
    backends: Vec<Splice<RouteBackend>>,
}

impl RoutingTables {
    pub(super) fn assemble(&self, settings: Option<Routing>) -> AssignedRouting {
        let certificates = self.certificates.values();
        let passwords = self.passwords.clone();
        AssignedRouting {
            settings,
            routes: Vec::from_iter(self.services.values().flat_map(|it| it.assigned())),
            certificates: certificates.map(|it| (**it).clone()).collect(),
            challenges: self.challenges.values().cloned().collect(),
            passwords: passwords.into_iter().collect(),
            ..AssignedRouting::default()
        }
    }

    fn backends_of(&self, service: ServiceId) -> &[RouteBackend] {
        self.services.get(&service).map_or(&[], |it| &it.backends)
    }
}

impl RoutingDelta {
    /// Returns the changes from `old` to `new`, or `None` if there are none.
    pub(super) fn between(old: &RoutingTables, new: &RoutingTables) -> Option<Self> {
        let service = |id: ServiceId, new: &Arc<RoutedService>| ServiceDelta {
            backends: diff(
                old.backends_of(id),
                &new.backends,
                |it| it.task,
                Clone::clone,
            ),
            service: RoutedService {
                name: new.name.clone(),
                routes: new.routes.clone(),
                alerts: new.alerts.clone(),
                backends: Vec::new(),
                ..**new
            },
        };
        let certificate = |_, it: &Arc<AssignedCertificate>| (**it).clone();
        (old != new).then(|| Self {
            services: MapDelta::between(&old.services, &new.services, service),
            certificates: MapDelta::between(&old.certificates, &new.certificates, certificate),
            challenges: MapDelta::between(&old.challenges, &new.challenges, entry),
            passwords: MapDelta::between(&old.passwords, &new.passwords, entry),
        })
    }

    pub(super) fn patch(self, old: &RoutingTables) -> Option<RoutingTables> {
        let service = |ServiceDelta { service, backends }| {
            let backends = patch(old.backends_of(service.service), backends, Some)?;
            let service = RoutedService {
                backends,
                ..service
            };
            Some((service.service, Arc::new(service)))
        };
        let certificate = |it: AssignedCertificate| Some((it.host.clone(), Arc::new(it)));
        Some(RoutingTables {
            services: self.services.patch(&old.services, service)?,
            certificates: self.certificates.patch(&old.certificates, certificate)?,
            challenges: self.challenges.patch(&old.challenges, Some)?,
            passwords: self.passwords.patch(&old.passwords, Some)?,
        })
    }
}

fn entry<V: Clone>(key: String, value: &V) -> (String, V) {
    (key, value.clone())
}
