//! TLS over TCP, from remote clients to managers and from nodes to external servers.
//!
//! Managers hold the cluster's CA, so the server side, [`TlsAcceptor`], issues its own certificate
//! on demand, for the address and name that the client dialled. Nothing has to be
//! configured for a new address. [`TlsClient`] is the client side, and
//! authentication is mutual. [`outbound_config`] and [`call_outside`] are for servers outside the
//! cluster.

mod acceptor;
mod server_certificates;

pub use acceptor::{AcceptedClient, HandshakeOptions, Predecessor, PublicCertificate, TlsAcceptor};
pub use swarmr_net_core::tls::{
    Stream, TlsClient, TlsClientError, bundle_config, call_outside, outbound_config,
    outbound_config_without_roots, unverified_config,
};
