//! Selector services: `/swarmr/v1/selector-services`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NodeId, ServiceId, TaskId};
use swarmr_state::State;

use crate::Meta;

/// A stable name and address for the tasks that match a selector.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SelectorService {
    #[serde(flatten)]
    pub meta: Meta,
    /// Its `Network` is the network's ID.
    pub spec: SelectorServiceSpec,
    pub network_name: String,
    /// An address without a prefix length. Empty for a headless service.
    #[serde(rename = "VirtualIP", skip_serializing_if = "String::is_empty")]
    pub virtual_ip: String,
    /// The ports that are published on every node.
    pub published_ports: Vec<PublishedSelectorPort>,
    /// The selected tasks that have an address on the network.
    pub members: Vec<SelectorMember>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct PublishedSelectorPort {
    pub protocol: Protocol,
    /// The selector service's port.
    pub port: u16,
    /// The port on the nodes.
    pub published_port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct SelectorMember {
    #[serde(rename = "TaskID")]
    pub task_id: TaskId,
    /// The task's name: `web.1`, or `web.NODE` for a global service.
    pub name: String,
    #[serde(rename = "ServiceID")]
    pub service_id: ServiceId,
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    pub address: String,
    /// Whether it receives new connections.
    pub ready: bool,
    /// The target ports that it does not have. Without any of them, it is not ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_ports: Vec<String>,
}

impl SelectorService {
    pub fn ready_members(&self) -> usize {
        self.members.iter().filter(|member| member.ready).count()
    }
}

pub fn render(selector: &swarmr_state::SelectorService, state: &State) -> SelectorService {
    let spec = &selector.spec;
    let network = state.network(selector.network);
    let ports = spec.ports.iter().zip(&selector.published);
    let published = ports.filter_map(|(port, published)| {
        Some(PublishedSelectorPort {
            protocol: port.protocol,
            port: port.port,
            published_port: (*published)?,
        })
    });
    SelectorService {
        meta: selector.meta.into(),
        spec: spec.clone(),
        network_name: network.map_or_else(String::new, |it| it.name().to_owned()),
        virtual_ip: selector
            .address
            .map_or_else(String::new, |it| it.to_string()),
        published_ports: published.collect(),
        members: members(selector, state),
    }
}

fn members(selector: &swarmr_state::SelectorService, state: &State) -> Vec<SelectorMember> {
    let Some(assigned) = state.assigned_selector(selector) else {
        return Vec::new();
    };
    let members = assigned.members.iter().filter_map(|member| {
        let service = state.service(member.service)?;
        let ports = selector.spec.ports.iter().zip(&member.targets);
        let missing = ports.filter(|(_, target)| target.is_none());
        let missing_ports: Vec<String> = missing.map(|(it, _)| it.target().to_string()).collect();
        let has_port = member.targets.is_empty() || missing_ports.len() < member.targets.len();
        Some(SelectorMember {
            task_id: member.task,
            name: format!("{}.{}", service.name(), state.task(member.task)?.slot),
            service_id: member.service,
            node_id: member.node,
            address: member.address.to_string(),
            ready: member.serving && has_port,
            missing_ports,
        })
    });
    let mut members: Vec<SelectorMember> = members.collect();
    members.sort_by(|left, right| crate::format::natural::compare(&left.name, &right.name));
    members
}
