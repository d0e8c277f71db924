//! The second selector service of a LoadBalancer Service, which publishes the Service's own ports.
//!
//! It exists only while those ports are free, and the Service is pending without it.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_spec::kubernetes::load_balancer_name;
use swarmr_spec::namespace::qualify;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;
use swarmr_state::State;

use super::service::{delete, owned, port_holder, put};
use crate::Lowered;
use crate::json::{name_of, namespace_of};
use crate::lowering::Lowering;

/// Returns the balancer that a Service needs besides its selector service `main`.
fn balancer(service: &Value, main: &SelectorServiceSpec) -> Option<SelectorServiceSpec> {
    let spec = k8s::Service::new(service).spec();
    if spec.type_() != "LoadBalancer" || !spec.load_balancer_class().unwrap_or_default().is_empty()
    {
        return None;
    }
    let mut balancer = SelectorServiceSpec {
        name: load_balancer_name(namespace_of(service), name_of(service)),
        address: None,
        routes: Vec::new(),
        ..main.clone()
    };
    for port in &mut balancer.ports {
        let mut others = main.ports.iter();
        let is_node_port =
            others.any(|it| (it.protocol, it.published) == (port.protocol, Some(port.port)));
        port.published = Some(port.port).filter(|_| !is_node_port);
    }
    Some(balancer)
}

fn published(spec: &SelectorServiceSpec) -> impl Iterator<Item = (Protocol, u16)> {
    spec.ports
        .iter()
        .filter_map(|it| Some((it.protocol, it.published?)))
}

/// Explains why a balancer cannot have its ports once `main` is written.
fn obstacle(
    state: &State,
    balancer: &SelectorServiceSpec,
    main: &SelectorServiceSpec,
) -> Option<String> {
    let routing = state.cluster().map(|it| it.spec.routing());
    let routing = routing.filter(|_| !main.routes.is_empty());
    let proxy_ports = Vec::from_iter(
        routing
            .into_iter()
            .flat_map(|it| [it.http_port(), it.https_port()]),
    );
    published(balancer).find_map(|(protocol, port)| {
        let holder = if protocol == Protocol::Tcp && proxy_ports.contains(&port) {
            "the proxy, which serves the Ingresses".to_owned()
        } else {
            // The holder may be in a namespace that the client must not learn about.
            port_holder(state, owned(state, &balancer.name), protocol, port)
                .map(|_| "another service or by swarmr".to_owned())?
        };
        Some(format!("port {port}/{protocol} is in use by {holder}"))
    })
}

fn report(lowering: &mut Lowering<'_>, service: &Value, obstacle: &str) {
    let name = name_of(service);
    lowering.notice(format!(
        "the load balancer of Service {name} is pending, because {obstacle}; its cluster IP and node ports work meanwhile"
    ));
}

/// Writes a Service's selector service `main`, and its balancer if the ports are free.
pub(super) fn write_both(lowering: &mut Lowering<'_>, service: &Value, main: SelectorServiceSpec) {
    let wanted = balancer(service, &main);
    let obstacle = wanted
        .as_ref()
        .and_then(|it| obstacle(lowering.state, it, &main));
    if let Some(obstacle) = &obstacle {
        report(lowering, service, obstacle);
    }
    let wanted = wanted.filter(|_| obstacle.is_none());
    if wanted.is_none() {
        delete(
            lowering,
            load_balancer_name(namespace_of(service), name_of(service)),
        );
    }
    put(lowering, main);
    if let Some(wanted) = wanted {
        put(lowering, wanted);
    }
}

/// Removes a Service's balancer if the Service's own Ingress needs its ports.
pub(super) fn yield_to_routes(
    lowering: &mut Lowering<'_>,
    service: &Value,
    main: &SelectorServiceSpec,
) {
    let Some(balancer) = balancer(service, main) else {
        return;
    };
    if let Some(obstacle) = obstacle(lowering.state, &balancer, main) {
        report(lowering, service, &obstacle);
        delete(lowering, balancer.name);
    }
}

/// Returns the writes that create the balancers whose ports have become free, oldest Service first.
pub fn pending(state: &State, seed: u128) -> Vec<Lowered> {
    let mut waiting = Vec::new();
    for document in state.documents(Kind::Service.key(), None) {
        let namespace = &document.key.namespace;
        let name = &document.key.name;
        // This runs often, so most documents are ruled out without parsing them.
        let body = String::from_utf8_lossy(document.content.body.expose());
        if body.contains("\"LoadBalancer\"")
            && !document.content.deleting
            && owned(state, &load_balancer_name(namespace, name)).is_none()
            && let Some(main) = owned(state, &qualify(namespace, name))
        {
            waiting.push((document, &main.spec));
        }
    }
    waiting.sort_by_key(|(document, _)| document.meta.created_at);
    let mut taken = BTreeSet::new();
    let lowered = waiting.into_iter().filter_map(|(document, main)| {
        let service = document.json();
        let balancer = balancer(&service, main).filter(|it| obstacle(state, it, main).is_none())?;
        if published(&balancer).any(|it| taken.contains(&it)) {
            return None;
        }
        taken.extend(published(&balancer));
        let mut lowering = Lowering::new(state, Kind::Service.resource(), &service, seed);
        lowering.guard(Kind::Service.key(), &document.key.namespace);
        lowering.lowered.is_stored = false;
        put(&mut lowering, balancer);
        Some(lowering.lowered)
    });
    lowered.collect()
}
