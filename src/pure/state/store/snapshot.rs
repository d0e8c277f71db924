//! Snapshots of the state. They contain the tables but not the derived indexes.

use std::io::{Read, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{OperationId, TaskId, Timestamp};

use super::documents::Documents;
use crate::audit::log::{self, AuditLog};
use crate::encoding::codec::{self, DecodeError, EncodeError};
use crate::objects::alert::Alert;
use crate::objects::client::Client;
use crate::objects::cluster::Cluster;
use crate::objects::document::{Document, DocumentScope, TaskMetadata};
use crate::objects::drill::Drill;
use crate::objects::files::{Config, Secret};
use crate::objects::history::History;
use crate::objects::local_network::LocalNetwork;
use crate::objects::namespace::Namespace;
use crate::objects::network::Network;
use crate::objects::network_policy::NetworkPolicy;
use crate::objects::node::Node;
use crate::objects::oidc::{OidcProvider, OidcSession};
use crate::objects::protection::{Destination, VolumeProtection};
use crate::objects::registry::Registry;
use crate::objects::release::StackHistory;
use crate::objects::release_progress::StagedCommit;
use crate::objects::routing::{
    AcmeAccount, Challenge, RouteAuthority, RouteCertificate, RouteCertificates,
};
use crate::objects::selector::SelectorService;
use crate::objects::service::Service;
use crate::objects::stack_snapshot::KeptSnapshots;
use crate::objects::standalone::NodeAttachments;
use crate::objects::task::Task;
use crate::objects::user::{Session, User};
use crate::objects::volume::{UnpreparedCopy, Volume, VolumeMove, VolumeOperation};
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovered_at: Option<Timestamp>,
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route_authority: Option<Arc<RouteAuthority>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    acme_account: Option<Arc<AcmeAccount>>,
    #[serde(default, skip_serializing_if = "is_default")]
    is_acme_account_compromised: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    route_certificates: Vec<Arc<RouteCertificate>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    challenges: Vec<Arc<Challenge>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    users: Vec<Arc<User>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sessions: Vec<Arc<Session>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    namespaces: Vec<Arc<Namespace>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    selector_services: Vec<Arc<SelectorService>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    network_policies: Vec<Arc<NetworkPolicy>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    documents: Vec<Arc<Document>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    document_writes: Vec<(DocumentScope, u64)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    task_metadata: Vec<(TaskId, Arc<TaskMetadata>)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    destinations: Vec<Arc<Destination>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    protections: Vec<Arc<VolumeProtection>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    releases: Vec<Arc<StackHistory>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    staged_commits: Vec<(OperationId, Arc<StagedCommit>)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    drills: Vec<Arc<Drill>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    operations: Vec<Arc<VolumeOperation>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ended_operations: Vec<Arc<VolumeOperation>>,
    #[serde(default, skip_serializing_if = "is_default")]
    history: History,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stack_snapshots: Vec<Arc<KeptSnapshots>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    maintenance: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unprepared_copies: Vec<Arc<UnpreparedCopy>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    oidc_provider: Option<Arc<OidcProvider>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    oidc_sessions: Vec<Arc<OidcSession>>,
}

impl State {
    /// Encodes the state for [`State::from_snapshot`].
    pub fn to_snapshot(&self) -> Result<Vec<u8>, EncodeError> {
        let mut bytes = Vec::new();
        self.write_snapshot(&mut bytes).map(|()| bytes)
    }

    /// Like [`State::to_snapshot`], to a stream.
    pub fn write_snapshot(&self, output: &mut dyn Write) -> Result<(), EncodeError> {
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
            recovered_at: self.recovered_at,
            history: self.history.clone(),
            trail: self.trail.to_stored(),
            local_networks: self.local_networks.values().cloned().collect(),
            attachments: self.attachments.values().cloned().collect(),
            volumes: self.volumes.values().cloned().collect(),
            volume_moves: self.volume_moves.values().cloned().collect(),
            route_authority: self.certificates.authority.clone(),
            acme_account: self.certificates.account.clone(),
            is_acme_account_compromised: self.certificates.is_account_compromised,
            route_certificates: self.route_certificates().cloned().collect(),
            challenges: self.certificates.challenges.values().cloned().collect(),
            users: self.users.values().cloned().collect(),
            sessions: self.sessions.values().cloned().collect(),
            oidc_provider: self.oidc_provider.clone(),
            oidc_sessions: self.oidc_sessions.values().cloned().collect(),
            namespaces: self.namespaces.values().cloned().collect(),
            selector_services: self.selector_services.values().cloned().collect(),
            network_policies: self.network_policies.values().cloned().collect(),
            documents: self.all_documents().cloned().collect(),
            document_writes: self.documents.writes(),
            task_metadata: self.task_metadata.clone().into_iter().collect(),
            destinations: self.destinations.values().cloned().collect(),
            protections: self.protections.values().cloned().collect(),
            drills: self.drills.values().cloned().collect(),
            stack_snapshots: self.stack_snapshots.values().cloned().collect(),
            operations: self.operations.values().cloned().collect(),
            ended_operations: self.ended_operations.values().cloned().collect(),
            maintenance: self.maintenance.iter().cloned().collect(),
            unprepared_copies: self.unprepared_copies.values().cloned().collect(),
            releases: self.releases.values().cloned().collect(),
            staged_commits: self.staged_commits.clone().into_iter().collect(),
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
            nodes: table(stored.nodes, |it| it.id),
            services: table(stored.services, |it| it.id),
            departed: table(stored.departed, |it| it.id),
            tasks: stored.tasks.into_iter().collect(),
            networks: table(stored.networks, |it| it.id),
            configs: stored.configs.into_iter().collect(),
            secrets: stored.secrets.into_iter().collect(),
            clients: table(stored.clients, |it| it.id),
            registries: table(stored.registries, |it| it.name.clone()),
            alerts: table(stored.alerts, Alert::key),
            webhooks: table(stored.webhooks, |it| it.name.clone()),
            backed_up_at: stored.backed_up_at,
            recovered_at: stored.recovered_at,
            history: stored.history,
            trail: AuditLog::from_stored(stored.trail),
            local_networks: table(stored.local_networks, |it| it.id),
            attachments: table(stored.attachments, |it| it.node),
            volumes: table(stored.volumes, |it| it.name.clone()),
            volume_moves: table(stored.volume_moves, |it| it.id),
            certificates: RouteCertificates {
                authority: stored.route_authority,
                account: stored.acme_account,
                is_account_compromised: stored.is_acme_account_compromised,
                by_host: table(stored.route_certificates, |it| it.host.clone()),
                challenges: table(stored.challenges, |it| it.host.clone()),
            },
            users: table(stored.users, |it| it.name.clone()),
            sessions: table(stored.sessions, |it| it.id.clone()),
            oidc_provider: stored.oidc_provider,
            oidc_sessions: table(stored.oidc_sessions, |it| it.id.clone()),
            namespaces: table(stored.namespaces, |it| it.name().to_owned()),
            selector_services: table(stored.selector_services, |it| it.name().to_owned()),
            network_policies: table(stored.network_policies, |it| it.name().to_owned()),
            documents: Documents::new(stored.documents, stored.document_writes),
            task_metadata: stored.task_metadata.into_iter().collect(),
            destinations: table(stored.destinations, |it| it.name.clone()),
            protections: table(stored.protections, |it| it.name.clone()),
            drills: table(stored.drills, |it| it.stack.clone()),
            stack_snapshots: table(stored.stack_snapshots, |it| it.stack.clone()),
            operations: table(stored.operations, |it| it.id),
            ended_operations: table(stored.ended_operations, |it| it.id),
            maintenance: stored.maintenance.into_iter().collect(),
            unprepared_copies: table(stored.unprepared_copies, |it| it.stack.clone()),
            releases: table(stored.releases, |it| it.stack.clone()),
            staged_commits: stored.staged_commits.into_iter().collect(),
            ..Self::default()
        };
        state.rebuild_indexes();
        Ok(state)
    }
}

fn table<K: Ord + Clone, V>(objects: Vec<Arc<V>>, key: impl Fn(&V) -> K) -> Table<K, V> {
    objects.into_iter().map(|it| (key(&it), it)).collect()
}
