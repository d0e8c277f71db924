//! Translation of Services to selector services, and the allocation of node ports.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use serde_json::{Value, json};
use swarmr_kube_model::k8s::checked;
use swarmr_kube_model::{FieldError, Kind, Status, k8s};
use swarmr_spec::kubernetes::load_balancer_name;
use swarmr_spec::namespace::{DEFAULT, qualify};
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::selector::{
    DNS_NAMESPACE, DNS_SERVICE, LabelSelector, SelectorPort, SelectorServiceSpec,
};
use swarmr_spec::service::Protocol;
use swarmr_spec::validate::validate_selector_service;
use swarmr_state::objects::task_labels::SHORT_NAME_LABEL;
use swarmr_state::{Op, SelectorService, State};

use super::routes::Routes;
use super::scope::Scope;
use super::{endpoints, placeholder};
use crate::json::{changes, name_of, namespace_of, port, port_ref, protocol};
use crate::lowering::Lowering;
use crate::{Lowered, problems};

/// The Service in the default namespace through which pods reach the API.
pub(crate) const API_SERVICE: &str = "kubernetes";
const NODE_PORTS: RangeInclusive<u16> = 30_000..=32_767;
const FIELDS: [(&str, &str); 4] = [
    ("Ports", "spec.ports"),
    ("Selector", "spec.selector"),
    ("ExternalName", "spec.externalName"),
    ("Address", "spec.clusterIP"),
];

pub(crate) fn is_api_service(service: &Value) -> bool {
    namespace_of(service) == DEFAULT && name_of(service) == API_SERVICE
}

/// Returns the Service whose address leads to the cluster's DNS. Charts name it as their resolver.
pub(crate) fn dns_service() -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": DNS_SERVICE,
            "namespace": DNS_NAMESPACE,
            "labels": {"k8s-app": DNS_SERVICE, "kubernetes.io/cluster-service": "true"},
        },
        "spec": {"ports": [
            {"name": "dns", "port": 53, "protocol": "UDP"},
            {"name": "dns-tcp", "port": 53, "protocol": "TCP"},
        ]},
    })
}

/// Returns the selector service of that name if a Service owns it.
pub(super) fn owned<'a>(state: &'a State, name: &str) -> Option<&'a SelectorService> {
    let found = state.selector_service(name).filter(|it| it.spec.kubernetes);
    found.map(|it| &**it)
}

/// Returns what keeps the selector service `own` from publishing a port on the nodes.
pub(super) fn port_holder(
    state: &State,
    own: Option<&SelectorService>,
    protocol: Protocol,
    port: u16,
) -> Option<String> {
    if own.is_some_and(|it| it.published_ports().any(|it| it == (protocol, port))) {
        return None;
    }
    let reserved = state.reserved_port(protocol, port);
    let reserved = reserved.map(|purpose| format!("the nodes, for {purpose}"));
    reserved.or_else(|| state.port_user(protocol, port))
}

/// Checks the node ports that a Service requests, and chooses the others.
pub(crate) fn assign_node_ports(
    lowering: &mut Lowering<'_>,
    service: &mut Value,
) -> Result<(), Status> {
    let spec = k8s::Service::new(service).spec();
    let allocates = match spec.type_() {
        "NodePort" => true,
        "LoadBalancer" => spec.allocate_load_balancer_node_ports() != Some(false),
        _ => return Ok(()),
    };
    let state = lowering.state;
    let own = owned(state, &qualify(&lowering.namespace, &lowering.name));
    let first = *NODE_PORTS.start();
    let last = *NODE_PORTS.end();
    let listed = spec.ports().flat_map(|it| [it.port(), it.node_port()]);
    let mut listed = BTreeSet::from_iter(listed.map(port));
    let mut ports = Vec::new();
    for (index, declared) in spec.ports().enumerate() {
        let is_free =
            |number| port_holder(state, own, protocol(declared.protocol()), number).is_none();
        let requested = declared.node_port();
        let invalid = |lowering: &Lowering<'_>, why: &str| {
            let path = format!("spec.ports[{index}].nodePort");
            lowering.invalid(vec![FieldError::invalid(path, &requested.into(), why)])
        };
        let mut assigned = declared.json().clone();
        if requested.is_some() {
            if !NODE_PORTS.contains(&port(requested)) {
                let why = format!(
                    "provided port is not in the valid range. The range of valid ports is {first}-{last}"
                );
                return Err(invalid(lowering, &why));
            }
            if !is_free(port(requested)) {
                return Err(invalid(lowering, "provided port is already allocated"));
            }
        } else if allocates {
            // A random start makes it unlikely that concurrent writes choose the same port.
            let offset = (lowering.ids.next_u64() % u64::from(last - first + 1)) as u16;
            let mut candidates = (first + offset..=last).chain(first..first + offset);
            let Some(free) = candidates.find(|it| !listed.contains(it) && is_free(*it)) else {
                let why =
                    format!("all node ports from {first} to {last} are in use; remove a Service");
                return Err(invalid(lowering, &why));
            };
            listed.insert(free);
            k8s::ServicePort::edit(&mut assigned).node_port().set(free);
        }
        ports.push(assigned);
    }
    if !ports.is_empty() {
        k8s::Service::edit(service).spec().ports().set(ports);
    }
    Ok(())
}

pub(crate) fn write(lowering: &mut Lowering<'_>, service: &Value) -> Result<(), Status> {
    let name = qualify(&lowering.namespace, &lowering.name);
    let existing = owned(lowering.state, &name);
    if existing.is_none() && k8s::metadata(service).is_deleting() {
        return Ok(());
    }
    if existing.is_none() && lowering.state.selector_service(&name).is_some() {
        let why =
            format!("the selector service {name} has this name; remove it, or choose another name");
        return Err(lowering.refused("metadata.name", why));
    }
    let same_name = lowering.state.service_named(&name);
    if existing.is_none() && same_name.is_some_and(|it| !it.spec.is_workload()) {
        let why = format!(
            "the Swarm service {name} has this DNS name, by which pods reach it without a Service \
             once it is on the network kube; choose another name, as with kubectl expose --name"
        );
        return Err(lowering.refused("metadata.name", why));
    }
    check_api_service(lowering, service)?;
    report_unreachable(lowering, service)?;
    let routes = update_placeholder(lowering).to_service(lowering, service);
    let spec = SelectorServiceSpec {
        endpoints: endpoints::of_service(lowering, service),
        ..selector_service(lowering, service, existing, routes)?
    };
    let problems = validate_selector_service(&spec);
    if !problems.is_empty() {
        return Err(lowering.invalid(problems::by_prefix(&problems, &FIELDS)));
    }
    check_added_ports(lowering, service, &spec)?;
    write_service_and_balancer(lowering, service, spec);
    Ok(())
}

/// Updates the placeholder of the Service that is written or removed, and returns the routes that
/// concern that Service.
fn update_placeholder(lowering: &mut Lowering<'_>) -> Routes {
    let namespace = lowering.namespace.clone();
    let name = lowering.name.clone();
    let service = lowering.object;
    let scope = Scope::Services([name.clone()].into());
    let routes = Routes::of(lowering, &namespace, &scope);
    placeholder::update(lowering, &namespace, &name, service, &routes);
    routes
}

/// Tells the client if the Service selects a Swarm service whose tasks cannot be its backends.
fn report_unreachable(lowering: &mut Lowering<'_>, service: &Value) -> Result<(), Status> {
    let Some(selected) = k8s::Service::new(service)
        .spec()
        .selector()
        .find(SHORT_NAME_LABEL)
    else {
        return Ok(());
    };
    let state = lowering.state;
    let network = lowering.network()?.id;
    let name = qualify(&lowering.namespace, selected);
    let swarm = state.service_named(&name);
    let swarm = swarm.filter(|it| !it.spec.is_workload());
    if swarm.is_some_and(|it| !state.networks_of(&it.spec).contains(&network)) {
        lowering.notice(format!(
            "the Service has no backends until the Swarm service {name} is on the network kube; \
             use docker service update --network-add kube {name}"
        ));
    }
    Ok(())
}

/// Pods send their tokens to this Service, so it must not lead anywhere else.
fn check_api_service(lowering: &Lowering<'_>, service: &Value) -> Result<(), Status> {
    let Some(stored) = lowering.stored().filter(|_| is_api_service(service)) else {
        return Ok(());
    };
    let stored = stored.json();
    let fixed = ["ports", "selector", "type", "externalName"];
    let mut changed = changes(
        k8s::Object::new(&stored).spec(),
        k8s::Object::new(service).spec(),
    )
    .into_iter();
    match changed.find(|(name, _)| fixed.contains(name)) {
        Some((name, _)) => Err(lowering.refused(
            format!("spec.{name}"),
            "this Service always leads to the cluster's API; create another one",
        )),
        None => Ok(()),
    }
}

fn selector_service(
    lowering: &Lowering<'_>,
    service: &Value,
    existing: Option<&SelectorService>,
    routes: Vec<HttpRoute>,
) -> Result<SelectorServiceSpec, Status> {
    let spec = k8s::Service::new(service).spec();
    let network = lowering.network()?;
    let mut lowered = SelectorServiceSpec {
        name: qualify(&lowering.namespace, &lowering.name),
        network: network.id.to_string(),
        kubernetes: true,
        routes,
        ..SelectorServiceSpec::default()
    };
    if spec.type_() == "ExternalName" {
        lowered.external_name = spec.external_name().to_owned();
        return Ok(lowered);
    }
    let requested = spec.cluster_ip();
    let address = requested.parse::<Ipv4Addr>().ok();
    // Clients send back the address that was allocated, which is not a request for it.
    let has_address =
        existing.filter(|it| it.address.is_some() && (address.is_none() || it.address == address));
    if has_address.is_none() && !matches!(requested, "" | "None") {
        let subnet = network.subnet;
        if !address.is_some_and(|it| subnet.contains(it)) {
            let why = format!(
                "the provided IP is not in the valid range. The range of valid IPs is {subnet}"
            );
            let error = FieldError::invalid("spec.clusterIP", &requested.into(), why);
            return Err(lowering.invalid(vec![error]));
        }
    }
    let is_published = matches!(spec.type_(), "NodePort" | "LoadBalancer");
    let convert = |it: k8s::ServicePort<'_>| SelectorPort {
        name: it.name().to_owned(),
        protocol: protocol(it.protocol()),
        port: port(it.port()),
        target: it.target_port().map(port_ref),
        published: checked(it.node_port()).filter(|_| is_published),
        ..SelectorPort::default()
    };
    let headless = requested == "None";
    Ok(SelectorServiceSpec {
        selector: LabelSelector {
            match_labels: spec.selector().to_labels(),
            ..LabelSelector::default()
        },
        ports: spec.ports().map(convert).collect(),
        headless,
        address: has_address
            .map_or(address, |it| it.spec.address)
            .filter(|_| !headless),
        publish_not_ready: spec.publish_not_ready_addresses(),
        sticky: spec.session_affinity() == "ClientIP",
        api_server: is_api_service(service),
        ..lowered
    })
}

/// Creates or updates a selector service, unless it already has this spec.
pub(super) fn put(lowering: &mut Lowering<'_>, spec: SelectorServiceSpec) {
    let existing = owned(lowering.state, &spec.name);
    if existing.is_none_or(|it| it.spec != spec) {
        lowering.emit(Op::WriteSelectorService {
            version: existing.map(|it| it.meta.version),
            spec: Box::new(spec),
        });
    }
}

pub(super) fn delete(lowering: &mut Lowering<'_>, name: String) {
    if owned(lowering.state, &name).is_some() {
        lowering.emit(Op::RemoveSelectorService { name });
    }
}

pub(crate) fn remove(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    if lowering.namespace == DEFAULT && lowering.name == API_SERVICE {
        return Err(lowering.forbidden(
            "pods reach the cluster's API through this Service, so it cannot be deleted",
        ));
    }
    let balancer = load_balancer_name(&lowering.namespace, &lowering.name);
    delete(lowering, balancer);
    delete(lowering, qualify(&lowering.namespace, &lowering.name));
    update_placeholder(lowering);
    Ok(())
}

/// Gives the Services in `scope` the routes that the Ingresses now define.
pub(super) fn update_routes(
    lowering: &mut Lowering<'_>,
    namespace: &str,
    scope: &Scope,
    routes: &Routes,
) -> Result<(), Status> {
    for document in scope.services(lowering, namespace) {
        let name = &document.key.name;
        let Some(existing) = owned(lowering.state, &qualify(namespace, name)) else {
            continue;
        };
        if existing.spec.routes.is_empty() && !routes.targets_service(name) {
            continue;
        }
        let service = document.json();
        let spec = SelectorServiceSpec {
            routes: routes.to_service(lowering, &service),
            ..existing.spec.clone()
        };
        let problems = validate_selector_service(&spec);
        if !problems.is_empty() {
            return Err(
                lowering.invalid(problems::by_prefix(&problems, &[("Routes", "spec.rules")]))
            );
        }
        yield_to_routes(lowering, &service, &spec);
        put(lowering, spec);
    }
    placeholder::update_all(lowering, namespace, scope, routes);
    Ok(())
}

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
        port.published = (!is_node_port).then_some(port.port);
    }
    Some(balancer)
}

fn published(spec: &SelectorServiceSpec) -> impl Iterator<Item = (Protocol, u16)> {
    spec.ports
        .iter()
        .filter_map(|it| Some((it.protocol, it.published?)))
}

/// Explains why a balancer cannot have its ports once `main` is written.
fn port_conflict(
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

/// Refuses to add a port that is in use to a working balancer, which would lose all of its ports.
fn check_added_ports(
    lowering: &Lowering<'_>,
    service: &Value,
    main: &SelectorServiceSpec,
) -> Result<(), Status> {
    let Some(mut added) = balancer(service, main) else {
        return Ok(());
    };
    let Some(working) = owned(lowering.state, &added.name) else {
        return Ok(());
    };
    let held = BTreeSet::from_iter(working.published_ports());
    added
        .ports
        .retain(|it| !held.contains(&(it.protocol, it.port)));
    match port_conflict(lowering.state, &added, main) {
        Some(conflict) => {
            let why = format!("{conflict}; free it first, or choose another port");
            Err(lowering.refused("spec.ports", why))
        }
        None => Ok(()),
    }
}

fn report(lowering: &mut Lowering<'_>, service: &Value, port_conflict: &str) {
    let name = name_of(service);
    lowering.notice(format!(
        "the load balancer of Service {name} is pending, because {port_conflict}; its cluster IP and node ports work meanwhile"
    ));
}

/// Writes a Service's selector service `main`, and its balancer if the ports are free.
pub(super) fn write_service_and_balancer(
    lowering: &mut Lowering<'_>,
    service: &Value,
    main: SelectorServiceSpec,
) {
    let desired = balancer(service, &main);
    let port_conflict = desired
        .as_ref()
        .and_then(|it| port_conflict(lowering.state, it, &main));
    if let Some(port_conflict) = &port_conflict {
        report(lowering, service, port_conflict);
    }
    let desired = desired.filter(|_| port_conflict.is_none());
    if desired.is_none() {
        delete(
            lowering,
            load_balancer_name(namespace_of(service), name_of(service)),
        );
    }
    put(lowering, main);
    if let Some(desired) = desired {
        put(lowering, desired);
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
    if let Some(port_conflict) = port_conflict(lowering.state, &balancer, main) {
        report(lowering, service, &port_conflict);
        delete(lowering, balancer.name);
    }
}

/// Returns the writes that create the balancers whose ports have become free, oldest Service first.
pub fn pending(state: &State, seed: u128) -> Vec<Lowered> {
    let mut waiting = Vec::new();
    for document in state.documents_naming(Kind::Service.key(), None, "LoadBalancer") {
        let namespace = &document.key.namespace;
        let name = &document.key.name;
        if !document.content.deleting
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
        let balancer =
            balancer(&service, main).filter(|it| port_conflict(state, it, main).is_none())?;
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
