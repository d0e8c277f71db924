//! Interception of queries to the engine's embedded resolver.
//!
//! The name servers of a running container cannot be changed, and the engine
//! answers the names of local containers without asking them. For containers
//! where that matters, a thread in the container's network namespace listens
//! next to the embedded resolver, and a NAT rule ([`rules`]) gives it the queries
//! first. It relays those that it cannot answer to the embedded resolver.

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
/// How long a new table waits for interceptors to start, and again for others to
/// stop. The sum is below the daemon's deadline for a data plane request. Slower
/// threads finish in the background.
const WAIT_LIMIT: Duration = Duration::from_secs(4);
/// How long a retiring process waits for its interceptors to drain.
const RETIRE_LIMIT: Duration = Duration::from_secs(15);

/// A container to intercept, and the identity under which its queries are answered.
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
    /// Remove them unless another process listens behind them.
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
        // Stopping comes second, so that a container whose address changes has no gap.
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
            old.stop(match is_replaced {
                true => Cleanup::Keep,
                false => Cleanup::Remove,
            })
        });
        if timeout(WAIT_LIMIT, join_all(stopping)).await.is_err() {
            tracing::warn!("DNS interception is slow to stop in some containers");
        }
    }

    /// Stops all interceptors. A rule without a listener would leave its container
    /// without DNS, so only those that a successor uses are kept.
    pub(super) async fn retire(self) {
        let stopping = self.running.into_values();
        let stopping = stopping.map(|it| it.stop(Cleanup::RemoveIfUnused));
        if timeout(RETIRE_LIMIT, join_all(stopping)).await.is_err() {
            tracing::warn!("DNS interception did not stop in some containers");
        }
    }
}

impl Interceptor {
    /// The receiver completes when interception is in force or has failed.
    fn start(target: Target, shared: Arc<Shared>) -> io::Result<(Self, oneshot::Receiver<()>)> {
        let inside = Inside::of_process(target.pid)?;
        let namespace = inside.id()?;
        if namespace == Inside::of_current_thread()?.id()? {
            return Err(io::Error::other(
                "the process is in the host's network namespace",
            ));
        }
        let (stop, mut stop_requested) = oneshot::channel();
        let (starting, started) = oneshot::channel();
        let (stopping, stopped) = oneshot::channel();
        inside.spawn("dns-intercept", move |entered| {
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

    /// The receiver completes when the rules have been dealt with.
    fn stop(self, cleanup: Cleanup) -> oneshot::Receiver<()> {
        // A thread that has failed has nothing to clean up.
        let _ = self.stop.send(cleanup);
        self.stopped
    }
}

impl Target {
    /// Runs in the container's network namespace.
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
        rules::install().await.map_err(io::Error::other)?;
        Ok(listener)
    }

    /// Runs in the container's network namespace. Dropping `stopping` reports that
    /// the rules have been dealt with.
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
                // Without SO_REUSEPORT this fails if a successor listens, and
                // keeps one from starting until the rules are gone.
                if let Ok(_exclusive) = UdpSocket::bind(LISTEN_ADDRESS) {
                    self.remove_rules().await;
                    rules::flush_flows().await;
                }
            }
        }
    }

    async fn remove_rules(self) {
        if let Err(error) = rules::remove().await {
            let (pid, address) = (self.pid, self.address);
            tracing::warn!(%error, pid, %address, "cannot remove a container's DNS interception rules");
        }
    }

    fn log_failure(self, error: &io::Error) {
        let (pid, address) = (self.pid, self.address);
        tracing::warn!(%error, pid, %address, "cannot intercept a container's DNS queries");
    }
}

/// The containers to intercept. An address outside all networks has no names to serve.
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
