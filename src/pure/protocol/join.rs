//! The join protocol: a token is exchanged for a certificate, and the certificate for admission to
//! the cluster.

use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};
use swarmr_spec::{Availability, ClusterId, NodeId, Role};
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::objects::node::NodeDescription;

/// The first message from a joining node, which has only a token.
#[derive(Clone, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The join token, in Docker's text format.
    pub token: String,
    /// A certificate signing request, PEM. Its subject is ignored.
    pub csr_pem: String,
}

impl std::fmt::Debug for JoinRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinRequest").finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum JoinReply {
    Granted(Box<Grant>),
    /// The token is not valid for this cluster.
    Denied(String),
    Unavailable(String),
}

/// The identity and certificate issued to a joining node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Grant {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub role: Role,
    pub chain_pem: String,
    pub roots_pem: String,
    /// Log index of the latest certificate change that this certificate reflects.
    #[serde(default)]
    pub since: u64,
    /// The cluster's level (its format version).
    #[serde(default)]
    pub level: ClusterVersion,
    /// The joining node's address as the manager observed it, which the node advertises by default.
    pub observed: IpAddr,
}

/// The second message, sent with the new certificate once the node is listening on its own address.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AdmitRequest {
    pub addr: String,
    pub data_path_addr: Ipv4Addr,
    pub availability: Availability,
    pub description: NodeDescription,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum AdmitReply {
    Admitted {
        managers: Vec<ManagerAddr>,
    },
    /// The manager could not dial the node back.
    Unreachable(String),
    Refused(String),
}

/// A request from a member whose certificate expired while it was offline, and which has only its
/// key.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReturnRequest {
    pub node: NodeId,
    /// A certificate signing request for the key that the cluster knows.
    pub csr_pem: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ReturnReply {
    Welcome {
        chain_pem: String,
        roots_pem: String,
        since: u64,
    },
    /// The request is refused, and every other manager would refuse it too.
    Refused(String),
    /// This manager cannot serve the request now, but another one may.
    Unavailable(String),
}
