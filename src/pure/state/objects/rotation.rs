//! Rotation of the cluster's root CA without downtime.
//!
//! From the start of a rotation, managers sign with the new authority, whose root is cross-signed
//! by the old one. Certificates from either authority are therefore accepted both by nodes that
//! trust only the old root and by nodes that trust both roots. Each node gets a new certificate and
//! starts to trust both roots. When all nodes have done so, the old root is retired, and nodes
//! renew once more to get a certificate without it.
//!
//! In an emergency, an attacker may hold the old root's key and could impersonate any node. The old
//! root is then retired as soon as the responsive nodes have their new certificates. The other
//! nodes no longer trust any legitimate peer, so the new root cannot be sent to them securely. They
//! learn it from a join token, and the managers recognize these nodes by their public keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{Nanos, Timestamp};

use super::cluster::{Authority, JoinTokens};
use super::node::Node;
use crate::State;

/// How long an emergency rotation waits for responsive nodes to get a certificate under the new
/// root. They normally do so within a second or two.
const EMERGENCY_TIMEOUT: Nanos = Nanos::from_secs(10);

/// The incoming certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextRoot {
    pub authority: Authority,
    /// Its root certificate, cross-signed by the previous authority.
    pub cross_signed_pem: String,
}

/// A root rotation in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    pub next: NextRoot,
    /// The log index at which it began. Certificates issued since then are under the new root.
    pub since: u64,
    pub began_at: Timestamp,
    /// Whether the old root's key may be compromised.
    #[serde(default)]
    pub is_emergency: bool,
}

impl Rotation {
    /// Whether a node has a certificate under the next root.
    fn has_rotated(&self, node: &Node) -> bool {
        let certificate = node.description.certificate.as_ref();
        certificate.is_some_and(|it| it.since >= self.since)
    }
}

/// The previous root. Remote clients may still trust only this one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerRoot {
    pub root_pem: String,
    /// The current root, cross-signed by this one.
    pub cross_signed_pem: String,
    /// The log index at which it was retired. Nodes with an older certificate still trust it.
    pub until: u64,
}

/// A requested change of the root.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootChange {
    /// Starts a rotation, superseding any that is in progress.
    Replace(NextRoot),
    /// Starts an emergency rotation, which does not wait for unresponsive nodes. It also replaces
    /// the join tokens, because an attacker with the root's key may know those too.
    Supplant {
        next: NextRoot,
        join_tokens: JoinTokens,
    },
    /// Aborts the rotation and keeps the old root.
    Keep,
}

impl State {
    /// Returns the nodes that need a new certificate before the old root can be retired. Nodes that
    /// have left the cluster are not included.
    pub fn nodes_under_former_root(&self) -> impl Iterator<Item = &Arc<Node>> {
        let rotation = self.rotation();
        self.nodes().filter(move |node| {
            let is_needed = !node.status.has_left() && !self.is_cut_off(node);
            is_needed && rotation.is_some_and(|rotation| !rotation.has_rotated(node))
        })
    }

    /// Returns whether the old root can be retired now. A normal rotation waits until all nodes
    /// have a new certificate. An emergency rotation does not wait for nodes that are down, and
    /// waits for the others only until a timeout. It still requires a majority of the managers to
    /// have a new certificate, because the cluster would otherwise lose its quorum.
    pub fn former_root_can_go(&self, now: Timestamp) -> bool {
        let Some(rotation) = self.rotation() else {
            return false;
        };
        let mut waiting = self.nodes_under_former_root();
        if !rotation.is_emergency {
            return waiting.next().is_none();
        }
        let managers: Vec<_> = self.nodes().filter(|it| it.member.is_some()).collect();
        let moved = managers
            .iter()
            .filter(|it| rotation.has_rotated(it))
            .count();
        let has_waited = now >= rotation.began_at + EMERGENCY_TIMEOUT;
        2 * moved > managers.len() && (has_waited || waiting.all(|node| node.is_down()))
    }

    /// Returns whether a node missed an emergency rotation and trusts only the retired root.
    pub fn is_cut_off(&self, node: &Node) -> bool {
        let lost_before = self.cluster().map_or(0, |cluster| cluster.lost_before);
        let is_older = match &node.description.certificate {
            Some(certificate) => certificate.since < lost_before,
            // Older releases do not report their certificate.
            None => node.is_down(),
        };
        lost_before > 0 && is_older && !node.status.has_left()
    }

    fn rotation(&self) -> Option<&Rotation> {
        self.cluster()?.rotation.as_ref()
    }
}
