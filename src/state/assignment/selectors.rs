//! The selector services in an assignment, with their members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, NodeId, ServiceId, ServiceSpec, TaskId};

use super::splice::{Splice, diff, patch};
use crate::objects::selector::{SelectorService, TaskLabels};
use crate::objects::service::Service;
use crate::objects::task::{DesiredState, Task};
use crate::{State, Table};

/// A selector service on one of the node's networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedSelector {
    pub name: String,
    /// Empty for `default`.
    pub namespace: String,
    pub network: NetworkId,
    pub aliases: Vec<String>,
    /// `None` if it is headless.
    pub address: Option<Ipv4Addr>,
    /// Whether each client is always routed to the same member.
    pub sticky: bool,
    /// Whether members serve although they are not ready.
    #[serde(default, skip_serializing_if = "is_default")]
    pub publish_not_ready: bool,
    /// Empty if all ports are forwarded unchanged.
    pub ports: Vec<AssignedSelectorPort>,
    /// The unfinished tasks on the network that match, ordered by address.
    pub members: Vec<SelectorMember>,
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
    /// The host name from its spec, with placeholders expanded; empty if the spec has none.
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
        let services = self.services().filter(|service| self.may_join(it, service));
        self.selector_with(it, services.map(Arc::as_ref))
    }

    /// Returns whether any task of a service can be a member.
    fn may_join(&self, it: &SelectorService, service: &Service) -> bool {
        TaskLabels::all_of(service).any(|labels| labels.satisfy(&it.spec.selector))
            && self.namespace_of(service.name()) == self.namespace_of(it.name())
    }

    /// Like [`Self::assigned_selector`], given the services whose tasks can be members.
    fn selector_with<'a>(
        &self,
        it: &SelectorService,
        services: impl Iterator<Item = &'a Service>,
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
        let (mut ports, mut members): (Vec<_>, Vec<_>) = (ports.collect(), Vec::new());
        for service in services {
            for (spec, tasks) in self.placed_tasks_by_spec(service) {
                let current = &*service.spec;
                if !(TaskLabels { current, spec }).satisfy(&it.spec.selector) {
                    continue;
                }
                let (before, targets) = (members.len(), targets(it, spec));
                members.extend(
                    tasks
                        .iter()
                        .filter_map(|task| self.member(it, task, &targets)),
                );
                for port in ports.iter_mut().filter(|port| port.published.is_some()) {
                    port.masquerade |= members.len() > before
                        && self.needs_masquerade(spec, it.network, port.protocol);
                }
            }
        }
        members.sort_unstable_by_key(|member| member.address);
        Some(AssignedSelector {
            name: it.name().to_owned(),
            namespace: self.assigned_namespace(it.name()),
            network: it.network,
            aliases: it.spec.aliases.clone(),
            address: it.address,
            sticky: it.spec.sticky,
            publish_not_ready: it.spec.publish_not_ready,
            ports,
            members,
        })
    }

    fn member(
        &self,
        it: &SelectorService,
        task: &Task,
        targets: &[Option<u16>],
    ) -> Option<SelectorMember> {
        let mut attachments = task.attachments.iter();
        let attachment = attachments.find(|attachment| attachment.network == it.network)?;
        let node = task.node?;
        let is_published = it.spec.publish_not_ready && task.desired == DesiredState::Running;
        let container = task.status.container.as_ref();
        Some(SelectorMember {
            task: task.id,
            service: task.service,
            node,
            address: attachment.address,
            hostname: self.hostname_of(task, node).unwrap_or_default(),
            serving: (is_published || task.is_serving()) && self.is_on_live_node(task),
            takes_ipv6: container.is_some_and(|it| it.takes_ipv6),
            targets: targets.to_vec(),
        })
    }
}

fn targets(it: &SelectorService, spec: &ServiceSpec) -> Vec<Option<u16>> {
    let targets = it.spec.ports.iter().map(|port| match &port.target {
        Some(target) => spec.resolve_port(target, port.protocol),
        None => Some(port.port),
    });
    targets.collect()
}

/// The selector services of one network, by name.
pub(super) type SelectorTable = Table<String, AssignedSelector>;

/// For each selector service, the services whose tasks can be its members. With it, a change of a
/// task recomputes only the selector services that it concerns, from those services alone.
#[derive(Debug, Default)]
pub(super) struct SelectorCache(BTreeMap<String, BTreeSet<ServiceId>>);

impl SelectorCache {
    /// Returns the entries that can differ from those of `old`, by network and name. `services` are
    /// those that changed, or whose tasks did.
    pub(super) fn update(
        &mut self,
        old: &State,
        state: &State,
        services: &BTreeSet<ServiceId>,
    ) -> Vec<(NetworkId, String, Option<AssignedSelector>)> {
        let mut entries = Vec::new();
        for (before, after) in state.changed_selector_services(old) {
            let Some(before) = before else { continue };
            self.0.remove(before.name());
            if after.is_none_or(|it| it.network != before.network) {
                entries.push((before.network, before.name().to_owned(), None));
            }
        }
        for selector in state.selector_services() {
            let may_join = |id| {
                state
                    .service(id)
                    .is_some_and(|it| state.may_join(selector, it))
            };
            let is_stale = match self.0.get_mut(selector.name()) {
                Some(known) => refresh(known, services, may_join),
                None => {
                    let known = state.services.keys().copied().filter(|id| may_join(*id));
                    self.0.insert(selector.name().to_owned(), known.collect());
                    true
                }
            };
            if let Some(known) = self.0.get(selector.name()).filter(|_| is_stale) {
                let known = known.iter().filter_map(|id| state.service(*id));
                let entry = state.selector_with(selector, known.map(Arc::as_ref));
                entries.push((selector.network, selector.name().to_owned(), entry));
            }
        }
        entries
    }
}

/// Updates the set of services that pass `test`, of which only the `changed` ones can differ. Returns
/// whether any of those was or is in the set.
pub(super) fn refresh(
    known: &mut BTreeSet<ServiceId>,
    changed: &BTreeSet<ServiceId>,
    test: impl Fn(ServiceId) -> bool,
) -> bool {
    let mut is_concerned = false;
    for &id in changed {
        if test(id) {
            known.insert(id);
            is_concerned = true;
        } else {
            is_concerned |= known.remove(&id);
        }
    }
    is_concerned
}

/// A new or changed entry of a [`SelectorTable`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SelectorDelta {
    /// The selector service without its members.
    selector: AssignedSelector,
    members: Vec<Splice<SelectorMember>>,
}

impl SelectorDelta {
    pub(super) fn between(old: &SelectorTable, new: &AssignedSelector) -> Self {
        let before = members_of(old, &new.name);
        Self {
            members: diff(before, &new.members, |it| it.address, Clone::clone),
            selector: AssignedSelector {
                name: new.name.clone(),
                namespace: new.namespace.clone(),
                aliases: new.aliases.clone(),
                ports: new.ports.clone(),
                members: Vec::new(),
                ..*new
            },
        }
    }

    pub(super) fn patch(self, old: &SelectorTable) -> Option<(String, Arc<AssignedSelector>)> {
        let mut selector = self.selector;
        selector.members = patch(members_of(old, &selector.name), self.members, Some)?;
        Some((selector.name.clone(), Arc::new(selector)))
    }
}

fn members_of<'a>(table: &'a SelectorTable, name: &str) -> &'a [SelectorMember] {
    table.get(name).map_or(&[], |it| &it.members)
}
