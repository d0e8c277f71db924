//! The cluster itself: its certificate authority, its tokens, its settings.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::network::Subnet;
use swarmr_spec::nullable::is_default;
use swarmr_spec::{ClusterId, ClusterSpec, NodeId, UnlockKey};

use super::certificate::Revocation;
use super::clock::ClockAdjustment;
use super::level::ClusterVersion;
use super::meta::Meta;
use super::rotation::{FormerRoot, Rotation};
use super::token::JoinToken;

/// A cluster, as created by `init`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub meta: Meta,
    pub spec: ClusterSpec,
    pub authority: Authority,
    pub join_tokens: JoinTokens,
    /// The key with which managers encrypt their own keys, if autolock is enabled.
    #[serde(default)]
    pub unlock_key: Option<UnlockKey>,
    /// The pools from which overlay subnets are allocated.
    pub address_pools: Vec<Subnet>,
    /// Prefix length of the subnets that are allocated from the pools.
    pub subnet_prefix: u8,
    /// UDP port of the overlay's VXLAN.
    pub data_path_port: u16,
    /// The cluster's random seed, from which the planner derives IDs.
    pub seed: u64,
    /// Managers of a Raft group that permanently lost its quorum. Each is listed until it has been
    /// notified of the recovery.
    #[serde(default)]
    pub former_managers: Vec<FormerManager>,
    /// The log index of the last change to the requirements for node certificates. Older
    /// certificates are renewed immediately.
    #[serde(default)]
    pub certificates_since: u64,
    /// Set during a root rotation.
    #[serde(default)]
    pub rotation: Option<Rotation>,
    #[serde(default)]
    pub former: Option<FormerRoot>,
    /// Certificates issued before this log index chain to a root that was retired in an emergency,
    /// and are invalid. 0 if there was no emergency rotation.
    #[serde(default)]
    pub lost_before: u64,
    /// Nodes that were removed, oldest first.
    #[serde(default)]
    pub revoked: Vec<Revocation>,
    /// Join tokens other than Docker's two standard ones.
    #[serde(default)]
    pub tokens: Vec<Arc<JoinToken>>,
    /// The format level that all managers support.
    #[serde(default)]
    pub level: ClusterVersion,
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock: ClockAdjustment,
}

/// A manager of a Raft group that permanently lost its quorum. It may come back online without
/// knowing the managers of the recovered cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerManager {
    pub node: NodeId,
    pub addr: String,
}

/// The certificate authority. Managers hold its key, workers never see it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    pub root_pem: String,
    pub key_pem: String,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

/// The tokens with which nodes join, in Docker's text format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokens {
    pub worker: String,
    pub manager: String,
}

impl std::fmt::Debug for JoinTokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinTokens").finish_non_exhaustive()
    }
}
