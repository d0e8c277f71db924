//! Node certificates: their required properties, their reported status and revocation.

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{Nanos, NodeId, Timestamp};

use super::cluster::Cluster;
use super::history::Position;
use super::node::Node;
use crate::State;

/// The default validity period of node certificates: 90 days, as in Docker.
pub const USUAL_LIFE: Nanos = Nanos::from_secs(2_160 * 3_600);
/// How long after its certificate has expired a node can still renew it with the same key.
pub const RETURN_WITHIN: Nanos = Nanos::from_secs(30 * 24 * 3_600);
/// Maximum number of revoked nodes in an assignment. Managers know all of them.
const REVOKED_MAX: usize = 4_096;

/// The certificate status that a node reports.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeCertificate {
    /// The value of [`Cluster::certificates_since`] when the certificate was issued.
    pub since: u64,
    pub expires_at: Timestamp,
    /// SHA-256 of the node's public key, in hexadecimal digits.
    pub key: String,
    /// The error that prevents an overdue renewal. Empty if there is no problem.
    pub trouble: String,
}

/// The trust settings that every node receives: when its certificate is outdated, and which peers
/// to reject.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AssignedTrust {
    /// A node whose certificate was issued before this log index renews it immediately.
    pub since: u64,
    /// Nodes that were removed and may still have a valid certificate.
    pub revoked: Vec<NodeId>,
    /// Whether the previous root's key may be compromised. If so, the node closes connections that
    /// were authenticated under that root.
    #[serde(default)]
    pub former_is_lost: bool,
    /// The current managers, regardless of the roles in certificates. Empty if the leader runs an
    /// older release.
    #[serde(default)]
    pub managers: Vec<NodeId>,
    /// The log index at which `managers` was read.
    #[serde(default)]
    pub as_of: u64,
    /// With `as_of`, the [`Position`] of the assignment.
    #[serde(default, skip_serializing_if = "is_default")]
    pub term_id: u64,
    /// See [`State::recovered_at`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered_at: Option<Timestamp>,
}

impl AssignedTrust {
    /// Returns the entry after which the assignment was computed.
    pub const fn position(&self) -> Position {
        Position {
            index: self.as_of,
            term_id: self.term_id,
        }
    }
}

/// A node that was removed while its certificate was still valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    pub node: NodeId,
    pub removed_at: Timestamp,
    /// When the certificate becomes invalid anyway, so that the revocation can be dropped.
    pub until: Timestamp,
}

impl Node {
    /// Returns whether `key`, in the form of [`NodeCertificate::key`], can be this node's. A node
    /// keeps its key for life, so a peer with another key is not this node, whatever its
    /// certificate claims.
    pub fn is_known_by(&self, key: &str) -> bool {
        let known = self.description.certificate.as_ref();
        known.is_none_or(|known| known.key.is_empty() || known.key == key)
    }
}

impl Cluster {
    /// How long certificates of nodes are valid.
    pub fn certificate_life(&self) -> Nanos {
        let configured = self.spec.ca_config.node_cert_expiry;
        configured
            .filter(|life| *life > Nanos::ZERO)
            .unwrap_or(USUAL_LIFE)
    }

    /// Returns the removed nodes, newest first. They are rejected whatever certificate they
    /// present. Managers of a Raft group that lost its quorum are exempt until they have been
    /// notified of the recovery, because two of them could otherwise form a quorum and continue as
    /// a separate cluster.
    pub fn rejected_nodes(&self) -> impl Iterator<Item = NodeId> {
        let awaits_notification = |id| self.former_managers.iter().any(|it| it.node == id);
        let removed = self.revoked.iter().rev().map(|it| it.node);
        removed.filter(move |id| !awaits_notification(*id))
    }

    /// Returns the root certificates that a client must trust, in PEM. During a rotation, there are two.
    pub(crate) fn trusted_roots(&self) -> String {
        let next = self.rotation.iter().map(|it| &it.next.authority);
        let roots = [&self.authority].into_iter().chain(next);
        roots
            .flat_map(|it| [it.root_pem.trim_end(), "\n"])
            .collect()
    }

    pub fn trust(&self, state: &State) -> AssignedTrust {
        let managers = state.nodes().filter(|node| node.is_manager());
        AssignedTrust {
            since: self.certificates_since,
            revoked: self.rejected_nodes().take(REVOKED_MAX).collect(),
            former_is_lost: self.lost_before > 0 && self.former.is_none(),
            managers: managers.map(|node| node.id).collect(),
            as_of: state.index(),
            term_id: state.position().term_id,
            recovered_at: state.recovered_at(),
        }
    }
}
