//! The paths of Ingresses whose Service or port is missing.
//!
//! They stay routes, of a selector service without members. Otherwise a shorter path would get their
//! requests, without their access rules.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_spec::kubernetes::{placeholder_name, service_of_placeholder};
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_spec::routing::{HttpRoute, MAX_ROUTES};
use swarmr_spec::selector::{SelectorPort, SelectorServiceSpec};
use swarmr_state::Feature;

use super::routes::{Routes, addresses};
use super::scope::Scope;
use super::service::{delete, owned, put};
use crate::lowering::Lowering;

/// The port of all routes of a placeholder. It leads nowhere.
const PORT: u16 = 80;

/// Writes or removes the placeholder of the Service `name`, which is `service` after the write.
pub(super) fn update(
    lowering: &mut Lowering<'_>,
    namespace: &str,
    name: &str,
    service: Option<&Value>,
    routes: &Routes,
) {
    // After a rollback, the previous release would never remove it.
    if !lowering.state.supports(Feature::IngressPlaceholders) {
        return;
    }
    let wanted = routes.without_backend(name, service, PORT);
    let name = placeholder_name(namespace, name);
    let routes = writable(lowering, &name, wanted);
    if routes.is_empty() {
        delete(lowering, name);
    } else if let Ok(network) = lowering.network() {
        let spec = SelectorServiceSpec {
            name,
            network: network.id.to_string(),
            kubernetes: true,
            headless: true,
            ports: vec![SelectorPort {
                port: PORT,
                ..SelectorPort::default()
            }],
            routes,
            ..SelectorServiceSpec::default()
        };
        put(lowering, spec);
    }
}

/// Returns those of the `wanted` routes that the placeholder `name` can have, so that it does not fail
/// the write. The paths that the write itself adds stay, and are refused like any other route.
fn writable(lowering: &mut Lowering<'_>, name: &str, wanted: Vec<HttpRoute>) -> Vec<HttpRoute> {
    if wanted.is_empty() {
        return wanted;
    }
    let state = lowering.state;
    let added = added_addresses(lowering);
    let mut routes = Vec::new();
    for route in wanted {
        let address = route.address();
        if added.contains(&address) || state.admits_kubernetes_route(name, &route) {
            routes.push(route);
            continue;
        }
        lowering.lowered.has_blocked_routes = true;
        // An earlier version of the route keeps the path closed.
        let held = owned(state, name)
            .and_then(|it| it.spec.routes.iter().find(|it| it.address() == address));
        routes.extend(held.cloned());
    }
    if routes.len() > MAX_ROUTES && !routes.iter().any(|it| added.contains(&it.address())) {
        routes.sort_by_key(|it| !it.is_protected());
        routes.truncate(MAX_ROUTES);
        routes.sort_by_key(HttpRoute::address);
    }
    routes
}

/// Returns the hosts and paths that the write adds to an Ingress.
fn added_addresses(lowering: &Lowering<'_>) -> BTreeSet<String> {
    let is_ingress = lowering.resource.kind == Kind::Ingress;
    let Some(ingress) = lowering.object.filter(|_| is_ingress) else {
        return BTreeSet::new();
    };
    let stored = lowering.stored().map(|it| addresses(&it.json()));
    &addresses(ingress) - &stored.unwrap_or_default()
}

/// Updates the placeholders of the Services in `scope`, none of which is written.
pub(super) fn update_all(
    lowering: &mut Lowering<'_>,
    namespace: &str,
    scope: &Scope,
    routes: &Routes,
) {
    let state = lowering.state;
    let mut names: BTreeSet<&str> = routes.services().collect();
    match scope {
        Scope::Services(in_scope) => {
            names.retain(|name| in_scope.contains(*name));
            let in_scope = in_scope.iter().map(String::as_str);
            names.extend(
                in_scope.filter(|name| owned(state, &placeholder_name(namespace, name)).is_some()),
            );
        }
        Scope::All => {
            let selectors = state.selector_services_in(namespace);
            let selectors = selectors.filter(|it| it.spec.kubernetes);
            names.extend(
                selectors.filter_map(|it| service_of_placeholder(short_name(namespace, it.name()))),
            );
        }
    }
    for name in names {
        let service = lowering.find(Kind::Service, namespace, name);
        let service = service.filter(|_| owned(state, &qualify(namespace, name)).is_some());
        update(lowering, namespace, name, service.as_ref(), routes);
    }
}
