//! The open connections of one port. One periodic sweep applies their timeouts, so that requests
//! need no timers for them.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use tokio::net::TcpStream;
use tokio::task::{AbortHandle, Id, JoinSet};

use super::client::TickAction;
use super::{Client, connection};
use crate::proxy::Shared;
use crate::tls::Settings;

/// Dropping it closes the connections.
pub(super) struct Connections<'a> {
    shared: &'a Arc<Shared>,
    tls: Option<Settings>,
    tasks: JoinSet<()>,
    open: HashMap<Id, OpenConnection>,
    /// Each connection holds a reference to its source's entry, which thereby counts them.
    sources: HashMap<IpAddr, Arc<()>>,
}

struct OpenConnection {
    client: Arc<Client>,
    task: AbortHandle,
    /// `None` for a trusted proxy or a load balancer, whose connections stand for many clients.
    source: Option<Arc<()>>,
}

/// The number of open connections from a source, given a reference that is one of them.
fn share(source: Option<&Arc<()>>) -> usize {
    source.map_or(0, |source| Arc::strong_count(source) - 1)
}

/// One IPv6 client usually has a whole /64.
pub(crate) fn source_of(peer: IpAddr) -> IpAddr {
    match peer {
        IpAddr::V4(_) => peer,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

impl<'a> Connections<'a> {
    pub(super) fn new(shared: &'a Arc<Shared>, tls: Option<Settings>) -> Self {
        Self {
            shared,
            tls,
            tasks: JoinSet::new(),
            open: HashMap::new(),
            sources: HashMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    pub(super) fn add(&mut self, socket: TcpStream, peer: IpAddr) {
        let table = self.shared.table.load();
        let is_balancer = table.proxy_protocol_from.contains(peer);
        let is_trusted = is_balancer || table.trusted_proxies.contains(peer);
        let source = (!is_trusted).then(|| {
            let source = self.sources.entry(source_of(peer)).or_default();
            Arc::clone(source)
        });
        if self.open.len() >= self.shared.limits.connections {
            self.shared.refused.fetch_add(1, Relaxed);
            if !self.evict_one(share(source.as_ref())) {
                return;
            }
        }
        self.shared.connections.fetch_add(1, Relaxed);
        // It fails only on a connection that is already broken.
        socket.set_nodelay(true).ok();
        let client = Arc::new(Client::new(self.shared, peer, self.tls.is_some()));
        let served = Arc::clone(&client);
        let task = match &self.tls {
            None => self
                .tasks
                .spawn(connection::serve_plain(socket, served, is_balancer)),
            Some(tls) => {
                let local = || Some(socket.local_addr().ok()?.ip().to_canonical());
                let config = tls.for_connection(local);
                self.tasks
                    .spawn(connection::serve_tls(socket, config, served, is_balancer))
            }
        };
        let open = OpenConnection {
            client,
            task,
            source,
        };
        self.open.insert(open.task.id(), open);
    }

    /// Closes a connection of the source that has the most, so that no source can lock out the others.
    /// `new_source_share` is the share of the new connection's source, including that connection.
    fn evict_one(&mut self, new_source_share: usize) -> bool {
        let candidates = self.open.iter().filter_map(|(&id, open)| {
            let share = share(open.source.as_ref());
            let idle_for = open.client.idle_ticks();
            let is_fair =
                share > new_source_share || (share == new_source_share && idle_for.is_some());
            is_fair.then_some(((share, idle_for), id))
        });
        let chosen = candidates.max_by_key(|&(rank, _)| rank);
        let chosen = chosen.and_then(|(_, id)| self.open.remove(&id));
        chosen.map(|open| open.task.abort()).is_some()
    }

    /// Waits for a connection to end.
    pub(super) async fn reap(&mut self) {
        if let Some(ended) = self.tasks.join_next_with_id().await {
            let id = ended.map_or_else(|error| error.id(), |(id, ())| id);
            self.open.remove(&id);
        }
    }

    pub(super) fn tick(&mut self) {
        for open in self.open.values() {
            match open.client.tick() {
                TickAction::Keep => {}
                TickAction::Close => open.client.close(),
                TickAction::Abort => open.task.abort(),
            }
        }
        self.sources.retain(|_, source| share(Some(&*source)) > 0);
        let limit = self.shared.limits.backend_idle_timeout;
        self.shared.endpoints.close_unused(limit);
    }

    pub(super) fn stop(&self) {
        for open in self.open.values() {
            open.client.stop();
        }
    }
}
