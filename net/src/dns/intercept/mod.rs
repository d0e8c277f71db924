//! Interception of queries to the engine's embedded resolver.
//!
//! The name servers of a running container cannot be changed, and the embedded resolver answers the
//! names of local containers itself instead of forwarding those queries. Some containers would
//! therefore get wrong answers or never reach swarmr's resolver. For each of them, a thread in the
//! container's network namespace listens next to the embedded resolver, and a NAT rule ([`rules`])
//! redirects the container's queries to that thread. The thread relays the queries that it cannot
//! answer to the embedded resolver.

mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::handler::{Handler, Shared};
use super::listener::Listener;
use super::{DNS_PORT, LISTEN_PORT, Table};
use crate::inside::{Inside, NamespaceId, has_address};

/// The engine's resolver, in every container on a user-defined network.
pub(super) const EMBEDDED_RESOLVER: SocketAddrV4 =
    SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 11), DNS_PORT);
/// The source address of relayed queries, which exempts them from interception.
pub(super) const RELAY_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);
const LISTEN_ADDRESS: SocketAddrV4 = SocketAddrV4::new(*EMBEDDED_RESOLVER.ip(), LISTEN_PORT);
/// Maximum time that a DNS table update waits for new interceptors to start, and then again for
/// obsolete ones to stop. The two waits together are shorter than the daemon's deadline for a data
/// plane request. Slower threads finish in the background.
const WAIT_LIMIT: Duration = Duration::from_secs(4);
/// Maximum time that a data plane process waits for its interceptors to stop after a new process
/// has replaced it.
const RETIRE_LIMIT: Duration = Duration::from_secs(15);

/// A container whose DNS queries are intercepted. They are answered as if they had been sent from
/// `address` to `gateway`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    pid: i64,
    address: Ipv4Addr,
    gateway: Ipv4Addr,
}

/// What a stopping interceptor does with its NAT rules.
#[derive(Debug, Clone, Copy)]
enum Cleanup {
    Keep,
    Remove,
    /// Remove the rules, unless another data plane process listens on the port that they redirect
    /// to.
    RemoveIfUnused,
}

/// The handle of one interceptor thread. Dropping it closes the sockets and
/// keeps the rules.
struct Interceptor {
    namespace: NamespaceId,
    stop: oneshot::Sender<Cleanup>,
    /// Closed by the thread once it has cleaned up.
    stopped: oneshot::Receiver<()>,
}

/// All interceptors of a resolver.
#[derive(Default)]
pub(super) struct Interceptors {
    running: BTreeMap<Target, Interceptor>,
}

impl Interceptors {
    /// Starts and stops interceptors to match `table`.
    pub(super) async fn reconcile(&mut self, table: &Table, shared: &Arc<Shared>) {
        let desired = targets(table);
        // A thread that failed has dropped its receiver.
        self.running.retain(|_, it| !it.stop.is_closed());
        let mut starting = Vec::new();
        for &target in &desired {
            if self.running.contains_key(&target) {
                continue;
            }
            match Interceptor::start(target, shared.clone()) {
                Ok((interceptor, started)) => {
                    self.running.insert(target, interceptor);
                    starting.push(started);
                }
                Err(error) => target.log_failure(&error),
            }
        }
        if timeout(WAIT_LIMIT, join_all(starting)).await.is_err() {
            tracing::warn!("DNS interception is slow to start in some containers");
        }
        // Stop old interceptors only after starting the new ones, so that a container whose address
        // changes is never without one.
        let (kept, obsolete): (BTreeMap<_, _>, BTreeMap<_, _>) = std::mem::take(&mut self.running)
            .into_iter()
            .filter(|(_, it)| !it.stop.is_closed())
            .partition(|(target, _)| desired.contains(target));
        self.running = kept;
        let stopping = obsolete.into_values().map(|old| {
            let is_replaced = self
                .running
                .values()
                .any(|it| it.namespace == old.namespace);
            old.stop(if is_replaced {
                Cleanup::Keep
            } else {
                Cleanup::Remove
            })
        });
        if timeout(WAIT_LIMIT, join_all(stopping)).await.is_err() {
            tracing::warn!("DNS interception is slow to stop in some containers");
        }
    }

    /// Stops all interceptors and removes their NAT rules, except in containers where the new data
    /// plane process is listening. A rule without a listener would leave its container without DNS.
    pub(super) async fn retire(self) {
        let stopping = self.running.into_values();
        let stopping = stopping.map(|it| it.stop(Cleanup::RemoveIfUnused));
        if timeout(RETIRE_LIMIT, join_all(stopping)).await.is_err() {
            tracing::warn!("DNS interception did not stop in some containers");
        }
    }
}

impl Interceptor {
    /// Starts the interceptor thread for `target`. The returned receiver completes when
    /// interception is active or has failed.
    fn start(target: Target, shared: Arc<Shared>) -> io::Result<(Self, oneshot::Receiver<()>)> {
        let netns = Inside::of_process(target.pid)?;
        let namespace = netns.id()?;
        if namespace == Inside::of_current_thread()?.id()? {
            return Err(io::Error::other(
                "the process is in the host's network namespace",
            ));
        }
        let (stop, mut stop_requested) = oneshot::channel();
        let (starting, started) = oneshot::channel();
        let (stopping, stopped) = oneshot::channel();
        netns.spawn("dns-intercept", move |entered| {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let opened = entered.and_then(|()| {
                let runtime = builder.enable_all().build()?;
                let listener = runtime.block_on(target.open(shared))?;
                Ok((runtime, listener))
            });
            match opened {
                Ok((runtime, listener)) => {
                    drop(starting);
                    runtime.block_on(async {
                        let cleanup = stop_requested.await.unwrap_or(Cleanup::Keep);
                        target.close(listener, cleanup, stopping).await;
                    });
                }
                Err(error) => {
                    target.log_failure(&error);
                    stop_requested.close();
                    drop(starting);
                }
            }
        })?;
        Ok((
            Self {
                namespace,
                stop,
                stopped,
            },
            started,
        ))
    }

    /// Signals the thread to stop. The returned receiver completes once the thread has kept or
    /// removed its NAT rules, as `cleanup` specifies.
    fn stop(self, cleanup: Cleanup) -> oneshot::Receiver<()> {
        // A thread that has failed has nothing to clean up.
        let _ = self.stop.send(cleanup);
        self.stopped
    }
}

impl Target {
    /// Opens the listener and installs the NAT rules. Must run in the container's network
    /// namespace.
    async fn open(self, shared: Arc<Shared>) -> io::Result<Listener> {
        // The pid may belong to another process by now.
        if !has_address(self.address.into()) {
            return Err(io::Error::other(
                "the process's network namespace does not have that address",
            ));
        }
        let handler = Handler {
            gateway: self.gateway,
            intercepted: Some(self.address),
            shared,
        };
        let listener = Listener::open(LISTEN_ADDRESS, handler)?;
        rules::install().await?;
        Ok(listener)
    }

    /// Closes the listener, and keeps or removes the NAT rules as `cleanup` specifies. Drops
    /// `stopping` to signal that the rules are in their final state. Must run in the container's
    /// network namespace.
    async fn close(self, listener: Listener, cleanup: Cleanup, stopping: oneshot::Sender<()>) {
        match cleanup {
            Cleanup::Keep => {
                drop(stopping);
                listener.close().await;
            }
            Cleanup::Remove => {
                self.remove_rules().await;
                drop(stopping);
                listener.drain().await;
                rules::flush_flows().await;
            }
            Cleanup::RemoveIfUnused => {
                listener.close().await;
                // This bind does not use SO_REUSEPORT, so it fails if a new data plane process is
                // listening. If it succeeds, it keeps a new process from listening until the rules
                // have been removed.
                if let Ok(_exclusive) = UdpSocket::bind(LISTEN_ADDRESS) {
                    self.remove_rules().await;
                    rules::flush_flows().await;
                }
            }
        }
    }

    async fn remove_rules(self) {
        if let Err(error) = rules::remove().await {
            let pid = self.pid;
            let address = self.address;
            tracing::warn!(%error, pid, %address, "cannot remove a container's DNS interception rules");
        }
    }

    fn log_failure(self, error: &io::Error) {
        let pid = self.pid;
        let address = self.address;
        tracing::warn!(%error, pid, %address, "cannot intercept a container's DNS queries");
    }
}

/// Returns the containers whose queries must be intercepted. Skips a container whose address is on
/// none of the table's networks, because there are no names to serve to it.
fn targets(table: &Table) -> BTreeSet<Target> {
    let targets = table.clients.iter().filter_map(|(&address, config)| {
        let pid = config.intercept?;
        let network = table
            .networks
            .iter()
            .find(|it| it.subnet.contains(address))?;
        Some(Target {
            pid,
            address,
            gateway: network.gateway,
        })
    });
    targets.collect()
}
