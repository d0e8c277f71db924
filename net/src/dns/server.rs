//! The resolver: its table, its listeners and its interceptors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::runtime::Handle;

use super::handler::{Handler, Shared};
use super::intercept::Interceptors;
use super::listener::Listener;
use super::{Answered, Index, LISTEN_PORT, Table};

/// The resolver cannot be started.
#[derive(Debug, Error)]
#[error("cannot start the DNS resolver: {0}")]
pub struct DnsError(String);

/// The resolver cannot listen on an address.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("the DNS resolver cannot listen on {address}:{LISTEN_PORT}: {reason}")]
pub struct ListenProblem {
    pub address: Ipv4Addr,
    pub reason: String,
}

/// The resolver. Dropping it closes its sockets.
pub struct DnsServer {
    shared: Arc<Shared>,
    listeners: BTreeMap<Ipv4Addr, Listener>,
    interceptors: Interceptors,
}

impl DnsServer {
    /// A resolver without listeners or names. It forwards to `upstreams` unless
    /// its table specifies other servers. Must be called in a tokio runtime.
    pub fn start(upstreams: &[SocketAddr]) -> Result<Self, DnsError> {
        Handle::try_current().map_err(|error| DnsError(error.to_string()))?;
        Ok(Self {
            shared: Shared::new(Index::default(), upstreams),
            listeners: BTreeMap::new(),
            interceptors: Interceptors::default(),
        })
    }

    /// Answers from `table` from now on.
    pub fn set_table(&self, table: &Table) {
        self.shared.index.store(Arc::new(Index::new(table)));
    }

    /// Replaces the servers given to [`start`](Self::start).
    pub(crate) fn set_fallback_upstreams(&self, upstreams: &[SocketAddr]) {
        self.shared
            .fallback_upstreams
            .store(Arc::new(upstreams.to_vec()));
    }

    /// Starts intercepting the DNS queries of the containers that `table` marks with `intercept`, and
    /// stops for all others. Failures are logged, and the next call retries them.
    pub async fn set_interceptions(&mut self, table: &Table) {
        self.interceptors.reconcile(table, &self.shared).await;
    }

    /// Returns the query counters.
    pub fn answered(&self) -> Answered {
        self.shared.counters.read()
    }

    /// Returns the node's upstream servers if forwarded queries show that none of them works.
    pub(crate) fn dead_upstreams(&self) -> Vec<SocketAddr> {
        self.shared.dead_upstreams()
    }

    /// Listens on [`LISTEN_PORT`] at exactly these addresses, UDP and TCP, whether
    /// or not the host has them yet. Where it cannot, the next call tries again.
    pub fn set_listeners(&mut self, addresses: &BTreeSet<Ipv4Addr>) -> Vec<ListenProblem> {
        // Reopen listeners whose socket has failed.
        self.listeners
            .retain(|address, listener| addresses.contains(address) && !listener.has_failed());
        let mut problems = Vec::new();
        for &address in addresses {
            if self.listeners.contains_key(&address) {
                continue;
            }
            match self.listen(address) {
                Ok(listener) => {
                    self.listeners.insert(address, listener);
                }
                Err(error) => problems.push(ListenProblem {
                    address,
                    reason: error.to_string(),
                }),
            }
        }
        problems
    }

    /// Closes the server after a short wait for queries in progress. Interception rules stay in
    /// place for the next resolver.
    pub async fn close(self) {
        join_all(self.listeners.into_values().map(Listener::close)).await;
    }

    /// Closes after a successor has started. Interception rules are removed from
    /// the containers that the successor does not serve.
    pub(crate) async fn retire(mut self) {
        let interceptors = std::mem::take(&mut self.interceptors);
        tokio::join!(interceptors.retire(), self.close());
    }

    fn listen(&self, gateway: Ipv4Addr) -> std::io::Result<Listener> {
        let handler = Handler {
            gateway,
            intercepted: None,
            shared: self.shared.clone(),
        };
        Listener::open(SocketAddrV4::new(gateway, LISTEN_PORT), handler)
    }
}

impl std::fmt::Debug for DnsServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DnsServer")
            .field("listeners", &self.listeners.keys())
            .finish_non_exhaustive()
    }
}
