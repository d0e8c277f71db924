//! The paths of Ingresses whose Service or port is missing.
//!
//! They stay routes, of a selector service without members. Otherwise a shorter path would get their
//! requests, without their access rules.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_spec::kubernetes::{placeholder_name, service_of_placeholder};
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_spec::selector::{SelectorPort, SelectorServiceSpec};
use swarmr_state::Feature;

use super::routes::Routes;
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
    let routes = routes.without_backend(name, service, PORT);
    let name = placeholder_name(namespace, name);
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
