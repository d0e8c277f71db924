//! Updates of routes and manual endpoints after changes that no write of their own documents
//! accompanies: a Secret or cert-manager comes or goes, or the cluster's level or ACME settings change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_spec::kubernetes::{load_balancer_name, service_of_placeholder};
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_state::{ClusterVersion, Document, State};

use super::routes::Routes;
use super::scope::{Scope, ingresses_naming};
use super::service::{owned, put};
use super::{certificates, endpoints, placeholder};
use crate::Lowered;
use crate::lowering::Lowering;

/// What the Services of all namespaces depend on.
#[derive(PartialEq)]
struct SharedInputs {
    last_write: u64,
    level: ClusterVersion,
    has_own_acme_server: bool,
    has_dns_provider: bool,
}

impl SharedInputs {
    fn of(state: &State) -> Self {
        let kinds = [Kind::CustomResourceDefinition, Kind::IngressClass];
        let writes = kinds.map(|it| state.documents_written(it.key()));
        Self {
            last_write: writes.into_iter().max().unwrap_or(0),
            level: state.level(),
            has_own_acme_server: certificates::has_own_acme_server(state),
            has_dns_provider: certificates::has_dns_provider(state),
        }
    }
}

/// Returns one write for each namespace whose Services have outdated routes or endpoints. One with
/// blocked routes may have no effects.
pub fn outdated_services(state: &State, seed: u128) -> Vec<Lowered> {
    let kinds = [Kind::Ingress, Kind::Endpoints, Kind::EndpointSlice].into_iter();
    let documents = kinds.flat_map(|it| state.documents(it.key(), None));
    let namespaces = BTreeSet::from_iter(documents.map(|it| &it.key.namespace));
    let writes = namespaces
        .into_iter()
        .map(|it| refresh(state, it, &Scope::All, seed));
    writes.filter(is_outdated).collect()
}

/// Like [`outdated_services`], if none was outdated in the earlier state `settled`.
pub fn outdated_services_since(state: &State, settled: &State, seed: u128) -> Vec<Lowered> {
    if SharedInputs::of(state) != SharedInputs::of(settled) {
        return outdated_services(state, seed);
    }
    let mut namespaces: BTreeMap<&str, Changes> = BTreeMap::new();
    // A write may have been lowered on a manager that had not seen the latest Secret.
    for kind in [Kind::Ingress, Kind::Secret, Kind::Service] {
        for (before, after) in state.changed_documents(settled, kind.key()) {
            for document in before.into_iter().chain(after) {
                namespaces
                    .entry(&document.key.namespace)
                    .or_default()
                    .add(kind, document);
            }
        }
    }
    // What changed their routes may be gone again.
    for selector in state
        .changed_selector_services(settled)
        .filter_map(|(_, after)| after)
    {
        let namespace = state.namespace_of(selector.name());
        let name = short_name(namespace, selector.name());
        let name = service_of_placeholder(name).unwrap_or(name).to_owned();
        namespaces
            .entry(namespace)
            .or_default()
            .services
            .insert(name);
    }
    namespaces
        .into_iter()
        .map(|(namespace, changes)| {
            refresh(state, namespace, &changes.scope(state, namespace), seed)
        })
        .filter(is_outdated)
        .collect()
}

/// Blocked routes count, because they can become free without a change in their namespace.
const fn is_outdated(write: &Lowered) -> bool {
    !write.effects.is_empty() || write.has_blocked_routes
}

/// What was written or removed in one namespace.
#[derive(Default)]
struct Changes {
    ingresses: Vec<Value>,
    secrets: BTreeSet<String>,
    services: BTreeSet<String>,
}

impl Changes {
    fn add(&mut self, kind: Kind, document: &Document) {
        let names = match kind {
            Kind::Ingress => return self.ingresses.push(document.json()),
            Kind::Secret => &mut self.secrets,
            _ => &mut self.services,
        };
        names.insert(document.key.name.clone());
    }

    fn scope(mut self, state: &State, namespace: &str) -> Scope {
        let Some(secret_users) = ingresses_naming(state, namespace, &self.secrets) else {
            return Scope::All;
        };
        self.ingresses.extend(secret_users);
        let mut scope = Scope::affected_by(state, namespace, &self.ingresses);
        if let Scope::Services(names) = &mut scope {
            names.extend(self.services);
        }
        scope
    }
}

fn refresh(state: &State, namespace: &str, scope: &Scope, seed: u128) -> Lowered {
    let subject = json!({"metadata": {"name": namespace}});
    let mut lowering = Lowering::new(state, Kind::Namespace.resource(), &subject, seed);
    lowering.lowered.is_stored = false;
    let routes = Routes::of(&mut lowering, namespace, scope);
    for document in scope.services(&mut lowering, namespace) {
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
    placeholder::update_all(&mut lowering, namespace, scope, &routes);
    lowering.lowered
}
