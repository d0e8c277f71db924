//! The check before a new namespace takes over the objects of `default` that have its prefix.

use std::collections::BTreeSet;

use swarmr_spec::namespace::{DEFAULT, NamespaceSpec};
use swarmr_spec::routing::ANY_HOST;

use super::namespaces::{format_list, has_prefix};
use crate::State;
use crate::objects::rejected::Rejected;
use crate::objects::service::Service;

impl State {
    /// Rejects a namespace whose boundary would separate a service from something that it relies on.
    pub(super) fn check_adoption(&self, spec: &NamespaceSpec) -> Result<(), Rejected> {
        let namespace = spec.name.as_str();
        let mut crossings = BTreeSet::new();
        let mut advice = String::new();
        for service in self.services() {
            let name = service.name();
            let is_inside = has_prefix(name, namespace);
            let crosses = |other: &str| has_prefix(other, namespace) != is_inside;
            for (relation, other) in self.relations(service) {
                if crosses(&other) {
                    crossings.insert(format!("service {name} {relation} {other}"));
                }
            }
            let attachments = service.spec.networks().iter();
            let networks =
                attachments.filter_map(|attachment| self.network(attachment.target.parse().ok()?));
            for network in networks.filter(|network| !network.spec.ingress) {
                let network = network.name();
                let is_shared = spec.shared_networks.iter().any(|shared| shared == network);
                if !crosses(network) || (is_inside && is_shared) {
                    continue;
                }
                crossings.insert(format!("service {name} is on network {network}"));
                if is_inside {
                    advice = format!(
                        ". To keep that network, have its other services use full names such as \
                         {name}, and run \"swarmr namespace create {namespace} --adopt \
                         --shared-network {network}\""
                    );
                }
            }
        }
        if crossings.is_empty() {
            return Ok(());
        }
        Err(Rejected::Conflict {
            problem: format!(
                "the names that begin with {namespace}_ cannot become a namespace, because {}; \
                 give each side its own, with that prefix only on the inside{advice}",
                format_list(&Vec::from_iter(crossings))
            ),
        })
    }

    /// Returns the names that must be in a service's namespace, each after its relation to the service.
    fn relations(&self, service: &Service) -> Vec<(&'static str, String)> {
        let mut used = self.referenced_names(service);
        // The expansions of a template are listed too.
        used.retain(|name| !name.starts_with("{{"));
        for file in service.spec.files() {
            used.push(file.name.clone());
        }
        let mut relations = Vec::new();
        for route in self.effective_routes(&service.spec) {
            used.extend(route.forward_auth.iter().map(|auth| auth.service.clone()));
            if route.host != ANY_HOST {
                let sharing = self.route_index.sharing_host(&route.host).into_iter();
                for owner in sharing.filter_map(|id| self.route_owner(id)) {
                    relations.push(("shares a host name with", owner.name.to_owned()));
                }
            }
        }
        relations.extend(used.into_iter().map(|name| ("uses", name)));
        for policy in self.policies_of(service.id) {
            relations.push(("is protected by network policy", policy.name().to_owned()));
        }
        for selector in self.selector_services() {
            let mut tasks = self.tasks_of(service.id);
            if self.namespace_of(selector.name()) == DEFAULT
                && self.namespace_of(service.name()) == DEFAULT
                && tasks.any(|task| self.selects(&selector.spec.selector, task))
            {
                relations.push(("is behind selector service", selector.name().to_owned()));
            }
        }
        relations
    }
}
