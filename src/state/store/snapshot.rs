//! Snapshots of the state. They contain the tables but not the derived indexes.

use std::io::{Read, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{ClientId, NetworkId, NodeId, ServiceId, Timestamp};

use crate::audit::log::{self, AuditLog};
use crate::encoding::codec::{self, DecodeError};
use crate::objects::alert::{Alert, AlertKey};
use crate::objects::client::Client;
use crate::objects::cluster::Cluster;
use crate::objects::files::{Config, Secret};
use crate::objects::local_network::LocalNetwork;
use crate::objects::network::Network;
use crate::objects::node::Node;
use crate::objects::registry::Registry;
use crate::objects::service::Service;
use crate::objects::standalone::NodeAttachments;
use crate::objects::task::Task;
use crate::objects::volume::{Volume, VolumeMove};
use crate::objects::webhook::Webhook;
use crate::{State, Table};

/// The contents of a snapshot.
#[derive(Serialize, Deserialize)]
struct Stored {
    index: u64,
    #[serde(default)]
    clock: Timestamp,
    cluster: Option<Arc<Cluster>>,
    nodes: Vec<Arc<Node>>,
    services: Vec<Arc<Service>>,
    #[serde(default)]
    departed: Vec<Arc<Service>>,
    tasks: Vec<Arc<Task>>,
    networks: Vec<Arc<Network>>,
    configs: Vec<Arc<Config>>,
    #[serde(default)]
    secrets: Vec<Arc<Secret>>,
    #[serde(default)]
    clients: Vec<Arc<Client>>,
    #[serde(default)]
    registries: Vec<Arc<Registry>>,
    #[serde(default)]
    alerts: Vec<Arc<Alert>>,
    #[serde(default)]
    webhooks: Vec<Arc<Webhook>>,
    #[serde(default)]
    backed_up_at: Option<Timestamp>,
    #[serde(default)]
    trail: log::Stored,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    local_networks: Vec<Arc<LocalNetwork>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    attachments: Vec<Arc<NodeAttachments>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    volumes: Vec<Arc<Volume>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    volume_moves: Vec<Arc<VolumeMove>>,
}

impl State {
    /// Encodes the state for [`State::from_snapshot`].
    pub fn to_snapshot(&self) -> Result<Vec<u8>, rmp_serde::encode::Error> {
        let mut bytes = Vec::new();
        self.write_snapshot(&mut bytes).map(|()| bytes)
    }

    /// Like [`State::to_snapshot`], to a stream.
    pub fn write_snapshot(&self, output: &mut dyn Write) -> Result<(), rmp_serde::encode::Error> {
        let stored = Stored {
            index: self.index,
            clock: self.clock,
            cluster: self.cluster.clone(),
            nodes: self.nodes.values().cloned().collect(),
            services: self.services.values().cloned().collect(),
            departed: self.departed.values().cloned().collect(),
            tasks: self.tasks.iter().cloned().collect(),
            networks: self.networks.values().cloned().collect(),
            configs: self.configs.all.values().cloned().collect(),
            secrets: self.secrets.all.values().cloned().collect(),
            clients: self.clients.values().cloned().collect(),
            registries: self.registries.values().cloned().collect(),
            alerts: self.alerts.values().cloned().collect(),
            webhooks: self.webhooks.values().cloned().collect(),
            backed_up_at: self.backed_up_at,
            trail: self.trail.to_stored(),
            local_networks: self.local_networks.values().cloned().collect(),
            attachments: self.attachments.values().cloned().collect(),
            volumes: self.volumes.values().cloned().collect(),
            volume_moves: self.volume_moves.values().cloned().collect(),
        };
        codec::encode_into(&stored, output)
    }

    /// Decodes a snapshot and rebuilds the indexes.
    pub fn from_snapshot(mut bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::read_snapshot(&mut bytes)
    }

    /// Like [`State::from_snapshot`], from a stream.
    pub fn read_snapshot(input: &mut dyn Read) -> Result<Self, DecodeError> {
        let stored: Stored = codec::decode_from(input)?;
        let mut state = Self {
            index: stored.index,
            clock: stored.clock,
            cluster: stored.cluster,
            nodes: stored
                .nodes
                .into_iter()
                .map(|node| (node.id, node))
                .collect::<Table<NodeId, Node>>(),
            services: stored
                .services
                .into_iter()
                .map(|service| (service.id, service))
                .collect::<Table<ServiceId, Service>>(),
            departed: stored
                .departed
                .into_iter()
                .map(|service| (service.id, service))
                .collect::<Table<ServiceId, Service>>(),
            tasks: stored.tasks.into_iter().collect(),
            networks: stored
                .networks
                .into_iter()
                .map(|network| (network.id, network))
                .collect::<Table<NetworkId, Network>>(),
            configs: stored.configs.into_iter().collect(),
            secrets: stored.secrets.into_iter().collect(),
            clients: stored
                .clients
                .into_iter()
                .map(|client| (client.id, client))
                .collect::<Table<ClientId, Client>>(),
            registries: stored
                .registries
                .into_iter()
                .map(|registry| (registry.name.clone(), registry))
                .collect::<Table<String, Registry>>(),
            alerts: stored
                .alerts
                .into_iter()
                .map(|alert| (alert.key(), alert))
                .collect::<Table<AlertKey, Alert>>(),
            webhooks: stored
                .webhooks
                .into_iter()
                .map(|webhook| (webhook.name.clone(), webhook))
                .collect::<Table<String, Webhook>>(),
            backed_up_at: stored.backed_up_at,
            trail: AuditLog::from_stored(stored.trail),
            local_networks: stored
                .local_networks
                .into_iter()
                .map(|network| (network.id, network))
                .collect::<Table<NetworkId, LocalNetwork>>(),
            attachments: stored
                .attachments
                .into_iter()
                .map(|attachments| (attachments.node, attachments))
                .collect::<Table<NodeId, NodeAttachments>>(),
            volumes: stored
                .volumes
                .into_iter()
                .map(|volume| (volume.name.clone(), volume))
                .collect::<Table<String, Volume>>(),
            volume_moves: stored
                .volume_moves
                .into_iter()
                .map(|moving| (moving.id, moving))
                .collect::<Table<u64, VolumeMove>>(),
            ..Self::default()
        };
        state.rebuild_indexes();
        Ok(state)
    }
}
