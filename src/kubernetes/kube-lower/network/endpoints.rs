//! The backends that Endpoints and EndpointSlices add to a Service.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_kube_model::endpoints::{
    MANAGED_BY, MIRRORING_CONTROLLER, SELECTOR_CONTROLLER, SERVICE_NAME, mirror,
};
use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::kubernetes::load_balancer_name;
use swarmr_spec::namespace::qualify;
use swarmr_spec::selector::{ManualEndpoint, SelectorServiceSpec};

use super::service::{is_api_service, owned, put};
use crate::json::{name_of, namespace_of, protocol};
use crate::lowering::Lowering;

/// Updates the Services of the Endpoints or EndpointSlice that is written or removed.
pub(crate) fn changed(lowering: &mut Lowering<'_>) {
    let namespace = lowering.namespace.clone();
    let is_slice = lowering.resource.kind == Kind::EndpointSlice;
    let versions = lowering.versions();
    let names = versions.iter().map(|it| {
        if is_slice {
            service_name(it)
        } else {
            name_of(it)
        }
    });
    for name in BTreeSet::from_iter(names) {
        let Some(service) = lowering.find(Kind::Service, &namespace, name) else {
            continue;
        };
        let endpoints = of_service(lowering, &service);
        for native in [
            qualify(&namespace, name),
            load_balancer_name(&namespace, name),
        ] {
            if let Some(existing) = owned(lowering.state, &native) {
                let endpoints = endpoints.clone();
                put(
                    lowering,
                    SelectorServiceSpec {
                        endpoints,
                        ..existing.spec.clone()
                    },
                );
            }
        }
    }
}

fn service_name(slice: &Value) -> &str {
    k8s::metadata(slice).labels().get(SERVICE_NAME)
}

/// Returns the ready endpoints of a Service, and warns about those without effect.
pub(super) fn of_service(lowering: &mut Lowering<'_>, service: &Value) -> Vec<ManualEndpoint> {
    let name = name_of(service);
    let spec = k8s::Service::new(service).spec();
    let slices = slices(lowering, service);
    let mut endpoints = BTreeSet::new();
    for slice in slices.iter().map(k8s::EndpointSlice::new) {
        if slice.address_type() != "IPv4" {
            lowering.notice(format!(
                "Service {name} uses only the IPv4 addresses among its endpoints"
            ));
            continue;
        }
        let targets = Vec::from_iter(spec.ports().map(|it| target(slice, it)));
        if !targets.is_empty() && !slice.ports().is_empty() && targets.iter().all(Option::is_none) {
            lowering.notice(format!(
                "some endpoints of Service {name} get no connections, because none of their ports has the name and protocol of one of its own"
            ));
        }
        for endpoint in slice
            .endpoints()
            .filter(|it| it.conditions().ready() != Some(false))
        {
            let hostname = endpoint.hostname().unwrap_or_default();
            let addresses = endpoint.addresses().filter_map(|it| it.parse().ok());
            // One more than the limit shows that it is exceeded.
            let capacity = (ManualEndpoint::MAX + 1).saturating_sub(endpoints.len());
            endpoints.extend(
                addresses
                    .take(capacity)
                    .map(|it| ManualEndpoint::new(it, hostname.to_owned(), targets.clone())),
            );
        }
    }
    if endpoints.is_empty() {
        return Vec::new();
    }
    if let Some(why) = why_unused(service) {
        lowering.notice(format!(
            "Service {name} does not use its endpoints, because {why}"
        ));
        return Vec::new();
    }
    if endpoints.len() > ManualEndpoint::MAX {
        lowering.notice(format!(
            "Service {name} uses only {} of its endpoints",
            ManualEndpoint::MAX
        ));
        endpoints.pop_last();
    }
    report_unreachable(lowering, service, &endpoints);
    Vec::from_iter(endpoints)
}

/// Returns the slices that clients wrote for a Service, and those that mirror its Endpoints.
fn slices(lowering: &mut Lowering<'_>, service: &Value) -> Vec<Value> {
    let namespace = namespace_of(service);
    let name = name_of(service);
    let mut slices = lowering.objects_naming(Kind::EndpointSlice, namespace, name);
    slices.retain(|it| service_name(it) == name);
    // Such a slice is an edited or restored copy of a computed one, and its addresses go stale.
    let is_copy = |it: &mut Value| {
        matches!(
            k8s::metadata(it).labels().get(MANAGED_BY),
            SELECTOR_CONTROLLER | MIRRORING_CONTROLLER
        )
    };
    for copy in slices.extract_if(.., is_copy) {
        lowering.notice(format!("Service {name} does not use EndpointSlice {}; change its label {MANAGED_BY} to manage it yourself", name_of(&copy)));
    }
    if let Some(endpoints) = lowering.find(Kind::Endpoints, namespace, name) {
        let service = k8s::Service::new(service);
        let endpoints = k8s::Endpoints::new(&endpoints);
        if !service.spec().selector().is_empty() && !endpoints.subsets().is_empty() {
            lowering.notice(format!(
                "Service {name} does not use the addresses in its Endpoints while it has a selector"
            ));
        }
        slices.extend(mirror(service, endpoints).into_values());
    }
    slices
}

fn target(slice: k8s::EndpointSlice<'_>, port: k8s::ServicePort<'_>) -> Option<u16> {
    let found = slice.ports().find(|it| {
        it.name().unwrap_or_default() == port.name() && it.protocol() == Some(port.protocol())
    });
    checked(found?.port()).filter(|it| *it != 0)
}

fn why_unused(service: &Value) -> Option<&'static str> {
    if is_api_service(service) {
        Some("it always leads to the cluster's API")
    } else if k8s::Service::new(service).spec().type_() == "ExternalName" {
        Some("it is of the type ExternalName")
    } else {
        None
    }
}

/// Reports the first endpoint that the nodes leave out at present. They make the decision.
fn report_unreachable(
    lowering: &mut Lowering<'_>,
    service: &Value,
    endpoints: &BTreeSet<ManualEndpoint>,
) {
    let state = lowering.state;
    let name = name_of(service);
    let ports = k8s::Service::new(service).spec().ports();
    let namespace = namespace_of(service);
    let own = LazyCell::new(|| {
        state
            .services_in(namespace)
            .flat_map(|service| state.tasks_of(service.id))
            .filter(|task| !task.has_ended())
            .flat_map(|task| task.attachments.iter())
            .map(|attachment| attachment.address)
            .collect::<BTreeSet<Ipv4Addr>>()
    });
    let nodes = state.nodes().flat_map(|it| {
        it.description
            .host_network
            .external_addresses()
            .chain([it.data_path_addr])
    });
    let nodes = BTreeSet::from_iter(nodes);
    let denies_nodes = state
        .cluster()
        .is_some_and(|it| it.spec.denies_task_host_access());
    let is_on_overlay = |address: Ipv4Addr| state.networks().any(|it| it.subnet.contains(address));
    let unreachable = endpoints.iter().find_map(|endpoint| {
        let address = endpoint.address;
        let mut targets = ports.clone().zip(&endpoint.targets);
        let why = if !ManualEndpoint::is_routable(address) {
            "it is a reserved address"
        } else if is_on_overlay(address) && !own.contains(&address) {
            "it is in a network of the cluster, and no pod of this namespace has it"
        } else if !nodes.contains(&address) {
            return None;
        } else if denies_nodes {
            "it is a node's address, and the cluster denies tasks access to their hosts"
        } else if targets.any(|(port, target)| {
            target.is_some_and(|it| state.port_user(protocol(port.protocol()), it).is_some())
        }) {
            "it is a node's address, with a port that the cluster publishes"
        } else {
            return None;
        };
        Some(format!(
            "Service {name} does not lead to its endpoint {address}, because {why}"
        ))
    });
    if let Some(notice) = unreachable {
        lowering.notice(notice);
    }
    let has_udp_node_port = ports
        .clone()
        .any(|it| it.protocol() == "UDP" && it.node_port().is_some());
    if has_udp_node_port && endpoints.iter().any(|it| !is_on_overlay(it.address)) {
        lowering.notice(format!("the UDP node ports of Service {name} do not reach its endpoints outside the cluster; its cluster IP does"));
    }
}
