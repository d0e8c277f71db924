//! Node identity and authentication.
//!
//! One certificate authority per cluster ([`Ca`]) signs one certificate per node. The node
//! generates its own key ([`NodeKey`]) and sends a signing request. Everything else in the
//! certificate comes from the signing manager. A node without a certificate authenticates the
//! cluster by the digest in its join [`Token`].
//!
//! This module is used by `quic` for handshakes, and by the code that creates a cluster, joins one
//! or renews a certificate. It knows nothing about workloads.

mod base36;
mod ca;
mod client;
mod crypto;
mod key;
mod name;
mod node;
mod peer;
mod role;
mod rotation;
mod serial;
mod token;

pub use base36::random_id;
pub use ca::requested_key;
pub use ca::{Ca, CaError, IssueError};
pub use client::{ClientCertificate, fingerprint};
pub use key::{KeyError, NodeKey};
pub use name::{NameError, server_name};
pub use node::{IdentityError, NodeIdentity};
pub use peer::{CertificateError, PeerIdentity};
pub use role::Role;
pub use rotation::SuccessionError;
pub use swarmr_net_core::tls::root_ends;
pub use token::{Token, TokenError};

pub(crate) use crypto::{provider, sha256};
pub(crate) use peer::leaf_key_digest;

/// Certificates are valid from this long before they are signed, so that a node with a slow clock
/// accepts them.
pub const BACKDATE: std::time::Duration = std::time::Duration::from_secs(3600);
