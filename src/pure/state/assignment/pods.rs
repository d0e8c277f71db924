//! The part of an assignment with a pod's identity and the address of the Kubernetes API.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::{EphemeralContainer, PodField};
use swarmr_spec::kubernetes::{NETWORK, claim_volume};
use swarmr_spec::nullable::is_default;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::service::Labels;
use swarmr_spec::{NodeId, TaskId};

use super::volume_changes::changed_claim_volumes;
use crate::objects::account_token::{ACCOUNTS, AccountToken, DEFAULT_ACCOUNT};
use crate::objects::document::PERSISTENT_VOLUMES;
use crate::objects::volume::ClaimSources;
use crate::{State, Task};

/// The name and port of the Service that leads to the API.
const API_SERVICE: (&str, u16) = ("kubernetes", 443);

/// The values of the downward API for one task of a workload.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AssignedPod {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub hostname: String,
    pub node_name: String,
    pub labels: Labels,
    #[serde(skip_serializing_if = "is_default")]
    pub annotations: Labels,
    /// The host and port of the API: the `kubernetes` Service, or a manager for the host's network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<(String, u16)>,
    /// Set while the task lives, if its spec uses it. `None` in the copy that an agent saves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<SecretPayload>,
    /// The tokens for other servers, by audience. They are set and saved like `token`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub audience_tokens: BTreeMap<String, SecretPayload>,
    /// All trusted root certificates, if the spec uses them.
    pub cluster_ca: Arc<str>,
    #[serde(skip_serializing_if = "is_default")]
    pub ephemeral_containers: Vec<EphemeralContainer>,
    /// The claims that have no local volume.
    #[serde(skip_serializing_if = "is_default")]
    pub volumes: ClaimSources,
}

/// The inputs of every [`AssignedPod`] that all pods share.
#[derive(Debug, PartialEq, Eq, Default)]
pub(super) struct PodContext {
    node_names: BTreeMap<NodeId, String>,
    service_address: Option<Ipv4Addr>,
    listeners: Vec<(NodeId, SocketAddr)>,
    token_key: Option<SecretPayload>,
    cluster_ca: Arc<str>,
}

impl State {
    pub(super) fn pod_context(&self) -> PodContext {
        if self.workload_services().next().is_none() {
            return PodContext::default();
        }
        let service = self
            .selector_service(API_SERVICE.0)
            .filter(|it| it.spec.api_server);
        PodContext {
            node_names: self
                .nodes()
                .map(|it| (it.id, self.kubernetes_node_name(it)))
                .collect(),
            service_address: service.and_then(|it| it.address),
            listeners: self.kubernetes_listeners(),
            token_key: self.token_key().map(|key| SecretPayload::new(key.to_vec())),
            cluster_ca: self.cluster_ca().into(),
        }
    }

    /// Returns the tasks that have an [`AssignedPod`].
    pub(super) fn pod_tasks(&self) -> impl Iterator<Item = TaskId> {
        let tasks = self.workload_services().flat_map(|it| self.tasks_of(it.id));
        tasks.map(|task| task.id)
    }

    /// Returns the pods whose service account, claims or PersistentVolumes may differ from those in `old`.
    pub(super) fn pods_with_changed_documents(&self, old: &Self) -> Vec<TaskId> {
        let versions = |resource| {
            self.changed_documents(old, resource)
                .into_iter()
                .flat_map(|(before, after)| before.into_iter().chain(after))
        };
        let mut volumes = changed_claim_volumes(old, self);
        let claims = versions(PERSISTENT_VOLUMES)
            .filter_map(|volume| self.document_by_uid(&volume.persistent_volume()?.claim_uid));
        volumes.extend(claims.map(|claim| claim_volume(&claim.key.namespace, &claim.key.name)));
        let mut services: BTreeSet<_> = volumes
            .iter()
            .flat_map(|name| self.possible_volume_users(name))
            .map(|service| service.id)
            .collect();
        let mut accounts: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for account in versions(ACCOUNTS) {
            accounts
                .entry(&account.key.namespace)
                .or_default()
                .insert(&account.key.name);
        }
        for (namespace, names) in accounts {
            for service in self.services_and_departed_in(namespace) {
                let mut workloads = service.specs.values().filter_map(|spec| spec.workload());
                if names.contains(DEFAULT_ACCOUNT)
                    || workloads.any(|workload| names.contains(workload.service_account.as_str()))
                {
                    services.insert(service.id);
                }
            }
        }
        services
            .into_iter()
            .flat_map(|id| self.tasks_of(id))
            .map(|task| task.id)
            .collect()
    }

    pub(super) fn assigned_pod(&self, task: &Task, context: &PodContext) -> Option<AssignedPod> {
        // Clusters without workloads skip the lookup of each task's spec.
        let node_name = context.node_names.get(&task.node?)?;
        let spec = self.spec_of(task)?;
        let account = &spec.workload()?.service_account;
        let namespace = self.namespace_of(&spec.name);
        let uses = |field: PodField| spec.pod_fields().any(|it| *it == field);
        let sign = |audiences: Vec<String>| {
            let key = context.token_key.as_ref().filter(|_| !task.has_ended())?;
            let account = if account.is_empty() {
                DEFAULT_ACCOUNT
            } else {
                account
            };
            let token = AccountToken {
                namespace: namespace.to_owned(),
                account: account.to_owned(),
                // A pod may start before its account exists, and may never read its token again.
                account_uid: self.account_uid(namespace, account).unwrap_or_default(),
                task: Some(task.id),
                audiences,
                ..AccountToken::default()
            };
            Some(SecretPayload::new(token.sign(key.expose())))
        };
        let token = uses(PodField::Token).then(Vec::new).and_then(sign);
        let audiences = spec.token_audiences();
        let audience_tokens =
            audiences.filter_map(|it| Some((it.clone(), sign(vec![it.clone()])?)));
        let api = if spec.uses_nodes_network() {
            let own = context.listeners.iter().find(|it| Some(it.0) == task.node);
            own.or(context.listeners.first()).map(|it| it.1)
        } else {
            context
                .service_address
                .map(|it| SocketAddr::from((it, API_SERVICE.1)))
        };
        Some(AssignedPod {
            name: self.pod_name(task),
            namespace: namespace.to_owned(),
            uid: self.pod_uid(task),
            hostname: self.pod_hostname(task),
            node_name: node_name.clone(),
            volumes: self.claim_sources(task),
            labels: self.pod_labels(task),
            annotations: self.pod_annotations(task),
            api: api.map(|it| (it.ip().to_string(), it.port())),
            token,
            ephemeral_containers: self.ephemeral_containers(task.id).to_vec(),
            audience_tokens: audience_tokens.collect(),
            cluster_ca: if uses(PodField::ClusterCa) {
                context.cluster_ca.clone()
            } else {
                Arc::default()
            },
        })
    }

    /// Returns whether `node` is on the pods' network.
    pub(super) fn is_on_pod_network(&self, node: NodeId) -> bool {
        let network = self
            .network_names
            .get(NETWORK)
            .and_then(|id| self.network(*id));
        network.is_some_and(|it| it.gateway(node).is_some())
    }

    /// Returns the address of the API on each manager. Those that are down come last.
    pub(super) fn kubernetes_listeners(&self) -> Vec<(NodeId, SocketAddr)> {
        let Some(api) = self.cluster().and_then(|it| it.spec.kubernetes_api()) else {
            return Vec::new();
        };
        let mut managers: Vec<_> = self.nodes().filter(|it| it.member.is_some()).collect();
        managers.sort_by_key(|it| it.is_down());
        let listeners = managers.into_iter().map(|node| {
            // Pods reach it over IPv4.
            let address = node
                .addr
                .parse()
                .map_or(node.data_path_addr, |it: SocketAddrV4| *it.ip());
            (node.id, SocketAddr::from((address, api.port)))
        });
        listeners.collect()
    }
}
