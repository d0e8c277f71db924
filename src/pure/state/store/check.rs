//! Invariants of the state. Tests and simulations check them after every command, and the daemon
//! checks them to detect a corrupt state before using it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use swarmr_spec::extension::PortBinding;
use swarmr_spec::routing::CertificateSource;
use swarmr_spec::service::{Protocol, PublishMode};
use swarmr_spec::{NetworkId, ServiceId};

use super::documents::Documents;
use crate::objects::network::{Holder, Network};
use crate::objects::service::Service;
use crate::objects::task::{DesiredState, Slot, Task};
use crate::objects::user::User;
use crate::{Feature, State};

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// A human-readable name of the object.
    pub object: String,
    pub problem: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.object, self.problem)
    }
}

/// Checks the invariants that `apply` must preserve for any command. The result is empty for a
/// valid state.
pub fn check(state: &State) -> Vec<Violation> {
    let mut found = Violations::default();
    check_indexes(state, &mut found);
    for service in state.services.values() {
        specs(service, &mut found);
    }
    for (id, service) in &state.departed {
        let is_valid = !state.services.contains_key(id) && state.tasks_of(*id).next().is_some();
        found.require(is_valid, format!("service {}", service.name()), || {
            "is kept for tasks that are gone".to_owned()
        });
    }
    for task in state.tasks.iter() {
        check_task(state, task, &mut found);
    }
    ports(state, &mut found);
    let networks: Vec<_> = state.networks.values().collect();
    for (index, network) in networks.iter().enumerate() {
        addresses(state, network, &mut found);
        for other in &networks[..index] {
            let are_disjoint = !network.subnet.overlaps(&other.subnet) && network.vni != other.vni;
            found.require(are_disjoint, network_object(network), || {
                format!("shares its subnet or VNI with {}", other.name())
            });
        }
    }
    selectors(state, &mut found);
    attachments(state, &mut found);
    members(state, &mut found);
    certificates(state, &mut found);
    sessions(state, &mut found);
    webhooks(state, &mut found);
    documents(state, &mut found);
    found.violations
}

/// Checks the planner's invariants. Once it has converged, each slot has one task whose desired
/// state is running, or two during a replacement: either with different specs, or as part of a
/// move.
pub fn check_slots(state: &State) -> Vec<Violation> {
    let mut found = Violations::default();
    let mut slots: BTreeMap<(ServiceId, Slot), Vec<&Task>> = BTreeMap::new();
    for task in state.tasks.iter() {
        if task.desired == DesiredState::Running && !task.has_ended() {
            slots
                .entry((task.service, task.slot))
                .or_default()
                .push(task);
        }
        if let Some(node) = task.node {
            let known = state.nodes.contains_key(&node) || task.has_ended();
            found.require(known, Object("task", task.id), || {
                format!("is on node {node}, which does not exist")
            });
        }
    }
    for ((service, slot), tasks) in slots {
        let versions: BTreeSet<u64> = tasks.iter().map(|task| task.spec_version).collect();
        let moves = tasks.iter().any(|task| task.in_move);
        let is_valid = tasks.len() <= 2 && (moves || versions.len() == tasks.len());
        found.require(is_valid, Object("service", service), || {
            format!("slot {slot} has {} running tasks", tasks.len())
        });
    }
    found.violations
}

#[derive(Debug, Default)]
struct Violations {
    violations: Vec<Violation>,
}

impl Violations {
    fn require(
        &mut self,
        holds: bool,
        object: impl fmt::Display,
        problem: impl FnOnce() -> String,
    ) {
        if !holds {
            self.violations.push(Violation {
                object: object.to_string(),
                problem: problem(),
            });
        }
    }
}

/// An object's kind and name, formatted only if a violation is found.
#[derive(Debug, Clone, Copy)]
struct Object<T>(&'static str, T);

impl<T: fmt::Display> fmt::Display for Object<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0, self.1)
    }
}

fn network_object(network: &Network) -> Object<&str> {
    Object("network", network.name())
}

/// Checks that the indexes match the tables.
fn check_indexes(state: &State, found: &mut Violations) {
    let mut fresh = state.clone();
    fresh.rebuild_indexes();
    let mut check_index = |holds: bool, index: &str| {
        found.require(holds, "the state", || format!("index {index} is wrong"));
    };
    check_index(fresh.tasks == state.tasks, "tasks");
    check_index(fresh.drained == state.drained, "drained");
    check_index(fresh.down == state.down, "down");
    check_index(fresh.blocked == state.blocked, "blocked");
    check_index(fresh.tunnel_addrs == state.tunnel_addrs, "tunnel_addrs");
    check_index(fresh.volume_copies == state.volume_copies, "volume_copies");
    check_index(
        fresh.affinity_services == state.affinity_services,
        "keeping_near",
    );
    check_index(
        fresh.anti_affinity_services == state.anti_affinity_services,
        "keeping_apart",
    );
    check_index(fresh.service_names == state.service_names, "service_names");
    check_index(fresh.service_index == state.service_index, "service_index");
    check_index(fresh.route_index == state.route_index, "route_index");
    check_index(
        fresh.selector_index == state.selector_index,
        "selector_index",
    );
    check_index(
        fresh.namespace_index == state.namespace_index,
        "namespace_index",
    );
    check_index(
        fresh.file_followers == state.file_followers,
        "file_followers",
    );
    check_index(
        fresh.document_users == state.document_users,
        "document_users",
    );
    let documents = Documents::new(state.all_documents().cloned(), state.documents.writes());
    check_index(documents == state.documents, "documents");
    check_index(fresh.lookups == state.lookups, "lookups");
    check_index(
        fresh.name_followers == state.name_followers,
        "name_followers",
    );
    check_index(fresh.balanced == state.balanced, "balanced");
    check_index(
        fresh.dependency_index == state.dependency_index,
        "dependency_index",
    );
    check_index(fresh.network_names == state.network_names, "network_names");
    check_index(state.configs.is_indexed(), "configs");
    check_index(state.secrets.is_indexed(), "secrets");
    check_index(state.trail.is_indexed(), "trail");
}

fn specs(service: &Service, found: &mut Violations) {
    let current = service.spec_at(service.spec_version);
    found.require(
        current == Some(&service.spec),
        Object("service", service.name()),
        || "its current spec is not among its specs".to_owned(),
    );
}

fn check_task(state: &State, task: &Task, found: &mut Violations) {
    let object = Object("task", task.id);
    let has_service_suffix = task.id.family() == task.service.family();
    found.require(has_service_suffix, object, || {
        format!("has an ID that does not belong to service {}", task.service)
    });
    match state.service(task.service) {
        Some(service) => {
            found.require(service.spec_at(task.spec_version).is_some(), object, || {
                format!(
                    "runs version {}, which is no longer stored",
                    task.spec_version
                )
            })
        }
        None => found.require(task.desired == DesiredState::Remove, object, || {
            "should be running, but its service was removed".to_owned()
        }),
    }
    found.require(
        task.node.is_some() || task.attachments.is_empty(),
        object,
        || "has addresses but no node".to_owned(),
    );
    if task.has_ended() {
        return;
    }
    for attachment in &task.attachments {
        let network = state.network(attachment.network);
        let holder = network.and_then(|network| {
            let offset = network.subnet.offset(attachment.address)?;
            network.held.get(&offset).copied()
        });
        found.require(holder == Some(Holder::Task(task.id)), object, || {
            format!(
                "has address {}, which is not allocated to it",
                attachment.address
            )
        });
        let is_node_attached = task.node.is_some_and(|node| {
            !state.nodes.contains_key(&node)
                || network.is_some_and(|network| network.gateway(node).is_some())
        });
        found.require(is_node_attached, object, || {
            format!("its node is not attached to network {}", attachment.network)
        });
    }
}

/// Checks that the holder of each address exists and records that address.
fn addresses(state: &State, network: &Network, found: &mut Violations) {
    for (offset, holder) in &network.held {
        let Some(address) = network.subnet.host(*offset) else {
            found.require(false, network_object(network), || {
                format!("offset {offset} is outside of {}", network.subnet)
            });
            continue;
        };
        let known = match holder {
            Holder::Gateway(node) => state.nodes.contains_key(node),
            Holder::Service(service) => state.service(*service).is_some_and(|service| {
                service
                    .endpoint
                    .all_addresses()
                    .any(|own| own == (network.id, address))
            }),
            Holder::Task(task) => state.task(*task).is_some_and(|task| {
                !task.has_ended() && address_on(task, network.id) == Some(address)
            }),
            Holder::Reserved => true,
            Holder::Selector => {
                let selectors = state.selector_services();
                let own =
                    selectors.filter(|it| (it.network, it.address) == (network.id, Some(address)));
                own.count() == 1
            }
            Holder::Container(node) => state.attachments.get(node).is_some_and(|attachments| {
                attachments.addresses().contains(&(network.id, address))
                    && network.gateway(*node).is_some()
            }),
        };
        found.require(known, network_object(network), || {
            format!("{address} is held by {holder:?}, which has no record of it")
        });
    }
    for service in state.services.values() {
        for (_, address) in service
            .endpoint
            .all_addresses()
            .filter(|(id, _)| *id == network.id)
        {
            let holder = network
                .subnet
                .offset(address)
                .and_then(|offset| network.held.get(&offset));
            found.require(
                holder == Some(&Holder::Service(service.id)),
                Object("service", service.name()),
                || format!("has virtual address {address}, which is not allocated to it"),
            );
        }
    }
}

/// Checks that each selector service has its name, its address and its published ports to itself.
fn selectors(state: &State, found: &mut Violations) {
    let mut ports = BTreeSet::new();
    for selector in state.selector_services() {
        let object = Object("selector service", selector.name());
        found.require(
            (state
                .service_names
                .get(selector.name())
                .and_then(|id| state.service(*id)))
            .is_none_or(|it| !it.spec.semantics().has_dns_name),
            object,
            || "has the name of a service".to_owned(),
        );
        let is_allocated = state.network(selector.network).is_some_and(|network| {
            let offset = selector.address.and_then(|it| network.subnet.offset(it));
            let holder = offset.and_then(|offset| network.held.get(&offset));
            holder == selector.spec.wants_vip().then_some(&Holder::Selector)
        });
        found.require(is_allocated, object, || {
            format!("is not allocated in network {}", selector.network)
        });
        for (protocol, port) in selector.published_ports() {
            let is_own = port != 0
                && ports.insert((protocol, port))
                && state
                    .service_index
                    .publishers(protocol, port)
                    .next()
                    .is_none();
            found.require(is_own, object, || {
                format!("published port {port}/{protocol} is not allocated to it")
            });
        }
    }
}

/// Checks that every standalone container is on an existing network, and that its address is
/// allocated to it.
fn attachments(state: &State, found: &mut Violations) {
    for (node, attachments) in &state.attachments {
        let object = Object("node", node);
        for network in attachments.networks() {
            found.require(state.any_network(network).is_some(), object, || {
                format!("has a container on network {network}, which does not exist")
            });
        }
        for (network, address) in attachments.addresses() {
            let network = state.network(network);
            let holder = network.and_then(|it| it.held.get(&it.subnet.offset(address)?));
            found.require(holder == Some(&Holder::Container(*node)), object, || {
                format!("has a container at {address}, which is not allocated to it")
            });
        }
    }
}

fn address_on(task: &Task, network: NetworkId) -> Option<std::net::Ipv4Addr> {
    task.attachments
        .iter()
        .find(|attachment| attachment.network == network)
        .map(|attachment| attachment.address)
}

/// Checks that no routing mesh port is published a second time at the same address, in either
/// ingress or host mode. Only a renamed service may repeat the mesh ports of its predecessor.
fn ports(state: &State, found: &mut Violations) {
    type Publisher<'a> = (PortBinding, bool, &'a Service);
    let mut taken: BTreeMap<(Protocol, u16), Vec<Publisher<'_>>> = BTreeMap::new();
    for service in state.services.values() {
        for port in &service.endpoint.ports {
            let meshed = port.publish_mode == PublishMode::Ingress;
            let object = Object("service", service.name());
            found.require(!meshed || port.published_port != 0, object, || {
                "publishes no port in the mesh".to_owned()
            });
            if port.published_port == 0 {
                continue;
            }
            let others = taken.entry((port.protocol, port.published_port));
            let others = others.or_default();
            for binding in service.spec.bindings(port) {
                let clashes = |(other, other_meshed, owner): &Publisher<'_>| {
                    let is_handed_over = meshed
                        && *other_meshed
                        && state.supports(Feature::AtomicReleases)
                        && owner.id != service.id
                        && owner.spec.stack().is_some()
                        && owner.spec.stack() == service.spec.stack();
                    (meshed || *other_meshed) && other.overlaps(&binding) && !is_handed_over
                };
                found.require(!others.iter().any(clashes), object, || {
                    format!("published port {binding} is not allocated to it")
                });
                others.push((binding, meshed, &**service));
            }
        }
    }
}

fn certificates(state: &State, found: &mut Violations) {
    for certificate in state.route_certificates() {
        let object = Object("certificate", &certificate.host);
        let is_secret = matches!(certificate.source, CertificateSource::Secret(_));
        found.require(!is_secret, object, || {
            "has a secret as its source".to_owned()
        });
        let has_outcome = certificate.issued.is_some() || certificate.failure.is_some();
        found.require(has_outcome, object, || {
            "was not issued and has not failed".to_owned()
        });
    }
}

fn sessions(state: &State, found: &mut Violations) {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for session in state.sessions.values() {
        *counts.entry(&session.user).or_default() += 1;
    }
    for (name, count) in counts {
        let object = Object("user", name);
        found.require(state.user(name).is_some(), object, || {
            "has sessions, but does not exist".to_owned()
        });
        found.require(count <= User::SESSIONS_MAX, object, || {
            format!("has {count} sessions")
        });
    }
}

fn webhooks(state: &State, found: &mut Violations) {
    for webhook in state.webhooks() {
        if let Some(secret) = &webhook.want.authorization_secret {
            let exists = state.route_secret(secret).is_some();
            found.require(exists, Object("webhook", &webhook.name), || {
                format!("uses secret {secret}, which does not exist")
            });
        }
    }
}

fn documents(state: &State, found: &mut Violations) {
    for document in state.all_documents() {
        let namespace = &document.key.namespace;
        found.require(
            namespace.is_empty() || state.namespace(namespace).is_some(),
            &document.key,
            || "is in a namespace that does not exist".to_owned(),
        );
    }
    for id in state.task_metadata.keys() {
        found.require(state.task(*id).is_some(), Object("task", id), || {
            "has metadata, but does not exist".to_owned()
        });
    }
}

fn members(state: &State, found: &mut Violations) {
    let mut raft_ids = BTreeSet::new();
    for node in state.nodes.values() {
        if let Some(member) = node.member {
            found.require(
                raft_ids.insert(member.raft_id),
                Object("node", node.id),
                || format!("shares Raft id {}", member.raft_id),
            );
        }
    }
}
