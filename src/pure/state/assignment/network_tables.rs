//! An overlay network in the form that all of its nodes share, and its differences.

use std::net::Ipv4Addr;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{NetworkId, NodeId, ServiceId};

use super::map_delta::MapDelta;
use super::selector_tables::{SelectorDelta, SelectorTable};
use super::splice::{SharedList, Splice, diff, diff_shared, patch, patch_shared, replace_shared};
use super::{AssignedNetwork, NetworkEndpoint, NetworkService, Peer};
use crate::objects::standalone::AttachedContainer;
use crate::{Network, State, Table};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct NetworkTables {
    /// The network without a gateway and without lists. `None` while no node is on it.
    settings: Option<Arc<AssignedNetwork>>,
    members: SharedList<NetworkMember>,
    containers: SharedList<(NodeId, AttachedContainer)>,
    pub(super) services: Table<ServiceId, NetworkService>,
    pub(super) held: OrdMap<Ipv4Addr, ()>,
    pub(super) selectors: SelectorTable,
}

/// A node that has an address on a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NetworkMember {
    pub(super) node: NodeId,
    pub(super) vtep: Ipv4Addr,
    pub(super) gateway: Ipv4Addr,
    /// Whether it cannot install the network, and so is not a peer of the other nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_blocked: bool,
    /// Its part of [`AssignedNetwork::peer_sources`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) sources: Vec<Ipv4Addr>,
}

impl NetworkTables {
    /// Updates everything but the tables of services and tasks.
    pub(super) fn update(&mut self, state: &State, network: &Network) {
        replace_shared(&mut self.members, state.network_members(network));
        if self.members.is_empty() {
            self.settings = None;
            self.containers = Arc::default();
            return;
        }
        let settings = state.network_settings(network);
        if self.settings.as_deref() != Some(&settings) {
            self.settings = Some(Arc::new(settings));
        }
        replace_shared(&mut self.containers, state.running_containers(network.id));
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|it| it.node)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.settings.as_ref().is_some_and(|it| it.encrypted)
    }

    /// Returns the network as `node` sees it, or `None` if that node is not on it.
    pub(super) fn assemble(&self, node: NodeId) -> Option<AssignedNetwork> {
        let own = self.members.iter().find(|it| it.node == node)?;
        let others = self.members.iter();
        let others = others.filter(|it| it.node != node && !it.is_blocked);
        let peers = others.clone().map(|it| Peer {
            node: it.node,
            vtep: it.vtep,
            gateway: it.gateway,
        });
        Some(AssignedNetwork {
            gateway: own.gateway,
            peers: peers.collect(),
            peer_sources: others.flat_map(|it| &it.sources).copied().collect(),
            containers: self.containers.to_vec(),
            services: self.services.values().cloned().collect(),
            held: self.held.keys().copied().collect(),
            ..self.settings.as_deref()?.clone()
        })
    }

    fn endpoints_of(&self, service: ServiceId) -> &[NetworkEndpoint] {
        let found = self.services.get(&service);
        found.map_or(&[], |it| &it.endpoints)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct NetworkDelta {
    pub(super) network: NetworkId,
    /// `None` if they have not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    settings: Option<Arc<AssignedNetwork>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    members: Vec<Splice<NetworkMember>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    containers: Vec<Splice<(NodeId, AttachedContainer)>>,
    services: MapDelta<ServiceId, ServiceDelta>,
    held: MapDelta<Ipv4Addr, Ipv4Addr>,
    #[serde(default, skip_serializing_if = "MapDelta::is_empty")]
    selectors: MapDelta<String, SelectorDelta>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct ServiceDelta {
    /// The service without its endpoints.
    service: NetworkService,
    endpoints: Vec<Splice<NetworkEndpoint>>,
}

impl NetworkDelta {
    pub(super) fn between(network: NetworkId, old: &NetworkTables, new: &NetworkTables) -> Self {
        let encode = |id: ServiceId, new: &Arc<NetworkService>| ServiceDelta {
            endpoints: diff(
                old.endpoints_of(id),
                &new.endpoints,
                |it| it.address,
                Clone::clone,
            ),
            service: NetworkService {
                name: new.name.clone(),
                aliases: new.aliases.clone(),
                ports: new.ports.clone(),
                stack: new.stack.clone(),
                namespace: new.namespace.clone(),
                auth_ports: new.auth_ports.clone(),
                inherited_addresses: new.inherited_addresses.clone(),
                endpoints: Vec::new(),
                ..**new
            },
        };
        let has_new_settings = old.settings != new.settings;
        Self {
            network,
            settings: new.settings.clone().filter(|_| has_new_settings),
            members: diff_shared(&old.members, &new.members, |it| it.node, Clone::clone),
            containers: diff_shared(&old.containers, &new.containers, |it| it.0, Clone::clone),
            services: MapDelta::between(&old.services, &new.services, encode),
            held: MapDelta::between(&old.held, &new.held, |address, _| address),
            selectors: MapDelta::between(&old.selectors, &new.selectors, |_, it| {
                SelectorDelta::between(&old.selectors, it)
            }),
        }
    }

    pub(super) fn patch(self, old: &NetworkTables) -> Option<NetworkTables> {
        let decode = |ServiceDelta { service, endpoints }| {
            let endpoints = patch(old.endpoints_of(service.service), endpoints, Some)?;
            let service = NetworkService {
                endpoints,
                ..service
            };
            Some((service.service, Arc::new(service)))
        };
        Some(NetworkTables {
            settings: self.settings.or_else(|| old.settings.clone()),
            members: patch_shared(&old.members, self.members, Some)?,
            containers: patch_shared(&old.containers, self.containers, Some)?,
            services: self.services.patch(&old.services, decode)?,
            held: self.held.patch(&old.held, |address| Some((address, ())))?,
            selectors: self
                .selectors
                .patch(&old.selectors, |it| it.patch(&old.selectors))?,
        })
    }
}
