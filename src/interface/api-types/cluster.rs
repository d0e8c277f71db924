//! Cluster types: the response to `GET /swarm`, and the bodies of `init`, `join` and `unlock`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use swarmr_spec::cluster::Dispatcher;
use swarmr_spec::network::Subnet;
use swarmr_spec::nullable::nullable;
use swarmr_spec::{Availability, ClusterId, ClusterSpec, Nanos};

use crate::certificate::issuer_and_key;
use crate::trust::Roots;
use crate::{Meta, Node};

/// The response to `GET /swarm`. `/info` contains the same without the join tokens.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Swarm {
    #[serde(rename = "ID")]
    pub id: ClusterId,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: ClusterSpec,
    #[serde(rename = "TLSInfo")]
    pub tls_info: TlsInfo,
    pub root_rotation_in_progress: bool,
    #[serde(deserialize_with = "nullable")]
    pub default_addr_pool: Vec<Subnet>,
    pub subnet_size: u8,
    pub data_path_port: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_tokens: Option<JoinTokens>,
}

impl Swarm {
    /// Returns whether any rotation of the root CA has ended. A node that is down drops the old root when it
    /// returns.
    pub fn has_one_root(&self, nodes: &[Node]) -> bool {
        let is_settled = |it: &Node| it.description.tls_info == self.tls_info || it.is_down();
        !self.root_rotation_in_progress && nodes.iter().all(is_settled)
    }
}

/// The root CA that signs the cluster's certificates.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TlsInfo {
    /// PEM-encoded.
    pub trust_root: String,
    /// Base64-encoded DER.
    pub cert_issuer_subject: String,
    /// Base64-encoded DER.
    pub cert_issuer_public_key: String,
}

impl TlsInfo {
    /// Extracts the fields from a root certificate.
    pub fn of(root_pem: &str) -> Self {
        let (issuer, key) = issuer_and_key(root_pem).unwrap_or_default();
        Self {
            trust_root: root_pem.to_owned(),
            cert_issuer_subject: STANDARD.encode(issuer),
            cert_issuer_public_key: STANDARD.encode(key),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct JoinTokens {
    pub worker: String,
    pub manager: String,
}

impl std::fmt::Debug for JoinTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinTokens").finish_non_exhaustive()
    }
}

/// The body of `POST /swarm/init`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SwarmInit {
    #[serde(deserialize_with = "nullable")]
    pub listen_addr: String,
    #[serde(deserialize_with = "nullable")]
    pub advertise_addr: String,
    #[serde(deserialize_with = "nullable")]
    pub data_path_addr: String,
    #[serde(deserialize_with = "nullable")]
    pub data_path_port: u16,
    #[serde(deserialize_with = "nullable")]
    pub default_addr_pool: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub subnet_size: u8,
    #[serde(deserialize_with = "nullable")]
    pub force_new_cluster: bool,
    #[serde(deserialize_with = "nullable")]
    pub auto_lock_managers: bool,
    /// Empty for `active`.
    #[serde(deserialize_with = "empty_is_active")]
    pub availability: Availability,
    #[serde(deserialize_with = "nullable")]
    pub spec: ClusterSpec,
}

/// The body of `POST /swarm/join`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SwarmJoin {
    #[serde(deserialize_with = "nullable")]
    pub listen_addr: String,
    #[serde(deserialize_with = "nullable")]
    pub advertise_addr: String,
    #[serde(deserialize_with = "nullable")]
    pub data_path_addr: String,
    #[serde(deserialize_with = "nullable")]
    pub remote_addrs: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub join_token: String,
    #[serde(deserialize_with = "empty_is_active")]
    pub availability: Availability,
}

impl std::fmt::Debug for SwarmJoin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SwarmJoin")
            .field("remote_addrs", &self.remote_addrs)
            .field("advertise_addr", &self.advertise_addr)
            .finish_non_exhaustive()
    }
}

/// The response to `GET /swarm/unlockkey`, and the body of `POST /swarm/unlock`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct UnlockKey {
    /// Empty if autolock is disabled.
    #[serde(deserialize_with = "nullable")]
    pub unlock_key: String,
}

impl std::fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("UnlockKey")
    }
}

/// Deserializes an availability. Docker's clients send `""` for the default, `active`.
fn empty_is_active<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Availability, D::Error> {
    let text: Option<String> = Option::deserialize(deserializer)?;
    match text.as_deref() {
        None | Some("" | "active") => Ok(Availability::Active),
        Some("pause") => Ok(Availability::Pause),
        Some("drain") => Ok(Availability::Drain),
        Some(other) => Err(serde::de::Error::custom(format_args!(
            "invalid availability {other:?}: expected active, pause or drain"
        ))),
    }
}

/// Converts the cluster, without its join tokens.
pub fn render(cluster: &swarmr_state::Cluster) -> Swarm {
    Swarm {
        id: cluster.id,
        meta: cluster.meta.into(),
        spec: with_defaults(cluster.spec.clone()),
        tls_info: Roots::of(cluster).wanted,
        root_rotation_in_progress: cluster.rotation.is_some(),
        default_addr_pool: cluster.address_pools.clone(),
        subnet_size: cluster.subnet_prefix,
        data_path_port: cluster.data_path_port,
        join_tokens: None,
    }
}

/// Converts the cluster, with its join tokens. For admins only.
pub fn render_with_tokens(cluster: &swarmr_state::Cluster) -> Swarm {
    Swarm {
        join_tokens: Some(JoinTokens {
            worker: cluster.join_tokens.worker.clone(),
            manager: cluster.join_tokens.manager.clone(),
        }),
        ..render(cluster)
    }
}

/// Fills in defaults, because Docker returns every setting. The Raft settings are Docker's defaults:
/// clients print them, but they have no effect.
fn with_defaults(mut spec: ClusterSpec) -> ClusterSpec {
    spec.orchestration
        .task_history_retention_limit
        .get_or_insert(5);
    spec.dispatcher
        .heartbeat_period
        .get_or_insert(Dispatcher::HEARTBEAT_PERIOD);
    spec.ca_config
        .node_cert_expiry
        .get_or_insert(Nanos::from_secs(90 * 24 * 3600));
    spec.encryption_config.get_or_insert_default();
    let mut raft = json!({});
    for (name, default) in RAFT_DEFAULTS {
        raft[name] = raft_setting(&spec, name).unwrap_or(default).into();
    }
    spec.other.insert("Raft".to_owned(), raft);
    spec.other
        .entry("TaskDefaults".to_owned())
        .or_insert(json!({}));
    spec
}

const RAFT_DEFAULTS: [(&str, u64); 5] = [
    ("SnapshotInterval", 10_000),
    ("KeepOldSnapshots", 0),
    ("LogEntriesForSlowFollowers", 500),
    ("ElectionTick", 10),
    ("HeartbeatTick", 1),
];

/// Returns a Raft setting, or `None` if it is unset. Clients send 0 for a setting that the user did
/// not specify.
fn raft_setting(spec: &ClusterSpec, name: &str) -> Option<u64> {
    spec.other.get("Raft")?[name].as_u64().filter(|it| *it != 0)
}

/// The Raft settings that differ from Docker's defaults.
pub fn changed_raft_settings(spec: &ClusterSpec) -> Vec<&'static str> {
    let settings = RAFT_DEFAULTS.into_iter();
    let changed = settings
        .filter(|(name, default)| raft_setting(spec, name).is_some_and(|it| it != *default));
    changed.map(|(name, _)| name).collect()
}
