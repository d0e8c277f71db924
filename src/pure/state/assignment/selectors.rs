//! The selector services in an assignment, with their members.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmr_spec::namespace::short_name;
use swarmr_spec::nullable::is_default;
use swarmr_spec::selector::ManualEndpoint;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, NodeId, ServiceId, ServiceSpec, TaskId};

use super::label_groups::LabelGroup;
use crate::State;
use crate::objects::selector::SelectorService;
use crate::objects::task::{DesiredState, Task};

/// A selector service on one of the node's networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedSelector {
    pub name: String,
    /// Empty for `default`.
    pub namespace: String,
    pub network: NetworkId,
    pub aliases: Vec<String>,
    /// `None` if it is headless or an alias.
    pub address: Option<Ipv4Addr>,
    /// Whether each client is always routed to the same member.
    pub sticky: bool,
    /// Whether members serve although they are not ready.
    #[serde(default, skip_serializing_if = "is_default")]
    pub publish_not_ready: bool,
    /// Whether a Kubernetes Service owns it. Its names are then only in the cluster's DNS zone.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kubernetes: bool,
    /// Whether its ports lead to `Assignment::kubernetes_api`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub api_server: bool,
    /// Whether its DNS port leads to the node's own resolver.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cluster_dns: bool,
    /// The target of its CNAME record, if it is only an alias.
    #[serde(default, skip_serializing_if = "is_default")]
    pub external_name: String,
    /// Without any, all ports are forwarded unchanged, or none if Kubernetes owns it.
    pub ports: Vec<AssignedSelectorPort>,
    /// The unfinished tasks on the network that match, ordered by address.
    pub members: Vec<SelectorMember>,
    /// As a client wrote them. Each node leaves out those that the namespace must not reach.
    #[serde(default, skip_serializing_if = "is_default")]
    pub endpoints: Vec<ManualEndpoint>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedSelectorPort {
    /// May be empty.
    pub name: String,
    pub protocol: Protocol,
    pub port: u16,
    /// The port on every node that leads to it.
    pub published: Option<u16>,
    /// As in [`super::PublishedPort`]. It is set if any member needs it.
    pub masquerade: bool,
}

/// A task that a selector service selects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelectorMember {
    pub task: TaskId,
    pub service: ServiceId,
    pub node: NodeId,
    pub address: Ipv4Addr,
    /// Whether it is a pod on the host network. `address` is then that of its node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_host: bool,
    /// The host name from its spec, with placeholders expanded; empty if the spec has none. A pod has
    /// one only if its subdomain is this selector service.
    pub hostname: String,
    /// Whether it accepts new connections. If the selector service publishes members that are not
    /// ready, it does from its placement until it is about to stop.
    pub serving: bool,
    /// Whether it also accepts TCP connections over IPv6.
    pub takes_ipv6: bool,
    /// Its target for each of the ports. `None` if it has no port with the target's name.
    pub targets: Vec<Option<u16>>,
}

impl State {
    /// Returns a selector service as it is sent to the nodes, or `None` if its network is missing.
    pub fn assigned_selector(&self, it: &SelectorService) -> Option<AssignedSelector> {
        if !it.spec.selects_tasks() {
            return self.selector_with(it, &[]);
        }
        let candidates =
            self.services_that_may_match(self.namespace_of(it.name()), &it.spec.selector);
        let services = candidates.filter(|service| {
            self.service(service.id).is_some()
                && self
                    .possible_labels(service)
                    .any(|labels| labels.satisfy(&it.spec.selector))
        });
        let groups = self.label_groups(services.map(|service| service.id));
        self.selector_with(it, &groups)
    }

    /// Like [`Self::assigned_selector`], given groups of its namespace that include all members.
    pub(super) fn selector_with(
        &self,
        it: &SelectorService,
        groups: &[LabelGroup<'_>],
    ) -> Option<AssignedSelector> {
        self.network(it.network)?;
        let ports = it.spec.ports.iter().zip(&it.published);
        let ports = ports.map(|(port, published)| AssignedSelectorPort {
            name: port.name.clone(),
            protocol: port.protocol,
            port: port.port,
            published: *published,
            masquerade: false,
        });
        let mut ports: Vec<_> = ports.collect();
        let mut members: Vec<_> = Vec::new();
        for group in groups.iter().filter(|group| group.is_selected_by(it)) {
            let before = members.len();
            let targets = targets(it, group.spec);
            let tasks = group.tasks.iter();
            members.extend(tasks.filter_map(|task| self.member(it, task, group.spec, &targets)));
            for port in ports.iter_mut().filter(|port| port.published.is_some()) {
                port.masquerade |= members.len() > before
                    && self.needs_masquerade(group.spec, it.network, port.protocol);
            }
        }
        members.sort_unstable_by_key(SelectorMember::key);
        Some(AssignedSelector {
            name: it.name().to_owned(),
            namespace: self.assigned_namespace(it.name()),
            network: it.network,
            aliases: it.spec.aliases.clone(),
            address: it.address,
            sticky: it.spec.sticky,
            publish_not_ready: it.spec.publish_not_ready,
            kubernetes: it.spec.kubernetes,
            api_server: it.spec.api_server,
            cluster_dns: it.spec.is_cluster_dns(),
            endpoints: it.spec.endpoints.clone(),
            external_name: it.spec.external_name.clone(),
            ports,
            members,
        })
    }

    fn member(
        &self,
        it: &SelectorService,
        task: &Task,
        spec: &ServiceSpec,
        targets: &[Option<u16>],
    ) -> Option<SelectorMember> {
        let node = task.node?;
        let on_host = it.spec.kubernetes && spec.is_host_network_pod();
        let address = if on_host {
            self.node(node)?.data_path_addr
        } else {
            let mut attachments = task.attachments.iter();
            attachments
                .find(|attachment| attachment.network == it.network)?
                .address
        };
        let name = short_name(self.namespace_of(it.name()), it.name());
        let is_named = spec
            .workload()
            .is_none_or(|workload| workload.subdomain == name);
        let hostname = is_named.then(|| self.hostname_of(task, node)).flatten();
        let is_published = it.spec.publish_not_ready && task.desired == DesiredState::Running;
        let container = task.status.container.as_ref();
        Some(SelectorMember {
            task: task.id,
            service: task.service,
            node,
            address,
            on_host,
            hostname: hostname.unwrap_or_default(),
            serving: (is_published || task.is_serving()) && self.is_reachable(task),
            takes_ipv6: container.is_some_and(|it| it.takes_ipv6),
            targets: targets.to_vec(),
        })
    }
}

impl SelectorMember {
    pub(super) const fn key(&self) -> (Ipv4Addr, TaskId) {
        (self.address, self.task)
    }
}

impl LabelGroup<'_> {
    /// The caller compares the namespaces.
    pub(super) fn is_selected_by(&self, it: &SelectorService) -> bool {
        it.spec.selects_tasks() && !self.spec.is_one_off() && self.satisfies(&it.spec.selector)
    }
}

fn targets(it: &SelectorService, spec: &ServiceSpec) -> Vec<Option<u16>> {
    let declared = spec.is_host_network_pod().then(|| declared_ports(spec));
    let targets = it.spec.ports.iter().map(|port| {
        let number = spec.resolve_port(&port.target(), port.protocol)?;
        let is_open = declared
            .as_ref()
            .is_none_or(|it| it.contains(&(port.protocol, number)));
        is_open.then_some(number)
    });
    targets.collect()
}

/// Returns the ports that a pod's template lists. On the host network only these are targets,
/// because any other could belong to a program of the node, which no operator may expose.
fn declared_ports(spec: &ServiceSpec) -> BTreeSet<(Protocol, u16)> {
    let template = spec.workload().map(|it| serde_json::from_str(&it.template));
    let template: Value = template.and_then(Result::ok).unwrap_or_default();
    let containers = ["containers", "initContainers"].into_iter();
    let containers = containers
        .filter_map(|key| template["spec"][key].as_array())
        .flatten();
    let ports = containers.filter_map(|it| it["ports"].as_array()).flatten();
    let ports = ports.filter_map(|port| {
        let protocol = match port["protocol"].as_str() {
            None | Some("TCP") => Protocol::Tcp,
            Some("UDP") => Protocol::Udp,
            Some(_) => return None,
        };
        Some((
            protocol,
            u16::try_from(port["containerPort"].as_u64()?).ok()?,
        ))
    });
    ports.collect()
}
