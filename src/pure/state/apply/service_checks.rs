//! The checks of a service's spec against the other objects.

use swarmr_spec::extension::Autoscale;
use swarmr_spec::network::is_nodes_own;
use swarmr_spec::{NetworkId, ServiceId, ServiceSpec};

use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};

impl State {
    /// Returns whether a service has this name, ignoring case.
    ///
    /// Builds the upper- and lower-case spellings of `name` one letter at a time, and keeps only
    /// those that are a prefix of an existing name. This avoids a scan of all services.
    pub fn has_name_ignoring_case(&self, name: &str) -> bool {
        let begins_a_name = |prefix: &String| {
            let next = self.service_names.get_next(prefix);
            next.is_some_and(|(name, _)| name.starts_with(prefix))
        };
        let mut spellings = vec![String::new()];
        for letter in name.chars() {
            let mut cases = vec![letter.to_ascii_lowercase(), letter.to_ascii_uppercase()];
            cases.dedup();
            let longer = spellings
                .iter()
                .flat_map(|it| cases.iter().map(move |case| format!("{it}{case}")));
            spellings = longer.filter(begins_a_name).collect();
        }
        spellings
            .iter()
            .any(|it| self.service_names.contains_key(it))
    }

    pub(super) fn check_networks(&self, spec: &ServiceSpec) -> Result<(), Rejected> {
        let named = spec.networks().iter();
        for network in named.filter(|network| !is_nodes_own(&network.target)) {
            let known = network.target.parse().is_ok_and(|id: NetworkId| {
                self.networks.contains_key(&id) || self.local_networks.contains_key(&id)
            });
            if !known {
                return Err(Rejected::NotFound {
                    kind: Kind::Network,
                    name: network.target.clone(),
                });
            }
        }
        if spec.publishes_in_mesh() && self.networks_of(spec).is_empty() {
            return Err(Rejected::Invalid {
                field: "EndpointSpec.Ports".to_owned(),
                problem: "the routing mesh has no network: make one with docker network create \
                          --driver overlay --ingress NAME, or publish with mode=host"
                    .to_owned(),
            });
        }
        Ok(())
    }

    /// Checks a spec against the limits that namespaces and network policies set. Unlike conflicts
    /// between routes, they also prevent an automatic rollback.
    pub(super) fn check_isolation(
        &self,
        id: ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Rejected> {
        self.check_service_quotas(id, spec)?;
        self.check_route_hosts(id, spec)?;
        self.check_policies(id, spec)
    }

    /// Refuses to turn on `idle=pause` while a node would ignore it.
    pub(super) fn check_idle_action(
        &self,
        id: ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Rejected> {
        let pauses = |spec: &ServiceSpec| spec.autoscale().is_some_and(Autoscale::pauses);
        if !pauses(spec) || self.service(id).is_some_and(|it| pauses(&it.spec)) {
            return Ok(());
        }
        self.check_nodes_support(Feature::IdlePause, "idle=pause")
    }

    pub(super) fn check_dependencies(&self, spec: &ServiceSpec) -> Result<(), Rejected> {
        let previous = self.service_named(&spec.name).map(|it| &*it.spec);
        match self.dependency_cycle(spec, previous) {
            None => Ok(()),
            Some(circle) => Err(Rejected::DependencyCircle {
                name: spec.name.clone(),
                circle: circle.join(" -> "),
            }),
        }
    }
}
