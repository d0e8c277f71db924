//! Updates of routes and manual endpoints after changes that no write of their own documents
//! accompanies: a Secret or cert-manager comes or goes, or the cluster's level or ACME settings change.

use std::collections::BTreeSet;

use serde_json::json;
use swarmr_kube_model::Kind;
use swarmr_spec::kubernetes::load_balancer_name;
use swarmr_spec::namespace::qualify;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_state::{ClusterVersion, State};

use super::routes::Routes;
use super::service::{owned, put};
use super::{certificates, endpoints};
use crate::Lowered;
use crate::lowering::Lowering;

/// Services that were up to date stay so while these are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceInputs {
    last_write: u64,
    level: ClusterVersion,
    has_own_acme_server: bool,
    has_dns_provider: bool,
}

impl ServiceInputs {
    pub fn of(state: &State) -> Self {
        // An Ingress may have been lowered on a manager that had not seen the latest Secret.
        let kinds = [
            Kind::Secret,
            Kind::CustomResourceDefinition,
            Kind::Ingress,
            Kind::IngressClass,
            Kind::Service,
        ];
        let writes = kinds.map(|it| state.documents_written(it.key()));
        Self {
            last_write: writes.into_iter().max().unwrap_or(0),
            level: state.level(),
            has_own_acme_server: certificates::has_own_acme_server(state),
            has_dns_provider: certificates::has_dns_provider(state),
        }
    }
}

/// Returns one write for each namespace whose Services have outdated routes or endpoints.
pub fn outdated_services(state: &State, seed: u128) -> Vec<Lowered> {
    let kinds = [Kind::Ingress, Kind::Endpoints, Kind::EndpointSlice].into_iter();
    let documents = kinds.flat_map(|it| state.documents(it.key(), None));
    let namespaces = BTreeSet::from_iter(documents.map(|it| &it.key.namespace));
    let writes = namespaces.into_iter().map(|it| refresh(state, it, seed));
    writes.filter(|it| !it.effects.is_empty()).collect()
}

fn refresh(state: &State, namespace: &str, seed: u128) -> Lowered {
    let subject = json!({"metadata": {"name": namespace}});
    let mut lowering = Lowering::new(state, Kind::Namespace.resource(), &subject, seed);
    lowering.lowered.is_stored = false;
    let routes = Routes::of_namespace(&mut lowering, namespace);
    for document in lowering.stored_documents(Kind::Service.key(), namespace) {
        let name = &document.key.name;
        let Some(existing) = owned(state, &qualify(namespace, name)) else {
            continue;
        };
        let service = document.json();
        let main = SelectorServiceSpec {
            routes: routes.to_service(&mut lowering, &service),
            endpoints: endpoints::of_service(&mut lowering, &service),
            ..existing.spec.clone()
        };
        if let Some(balancer) = owned(state, &load_balancer_name(namespace, name)) {
            let endpoints = main.endpoints.clone();
            put(
                &mut lowering,
                SelectorServiceSpec {
                    endpoints,
                    ..balancer.spec.clone()
                },
            );
        }
        put(&mut lowering, main);
    }
    lowering.lowered
}
