//! Binds published ports, so that no other process can take them and a port that is already in use
//! is reported as an error.
//!
//! IPv4 connections normally never reach these sockets, because the kernel balances or rejects them
//! first. The same goes for IPv6 connections to containers that listen on IPv6. Other IPv6
//! connections, including those to `::1` and link-local addresses, are relayed over IPv4, so the
//! server sees the host's address instead of the client's. All connections are relayed if the port
//! uses the PROXY protocol, the service is scaled to zero, or its backends are on nodes' addresses.

mod socket;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;

use serde::{Deserialize, Serialize};
use socket2::Socket;
use thiserror::Error;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::socket::{addresses, bind, is_unsupported};
use super::activator::{ACTIVATION_PORT, original_port};
use super::holder::holder_of;
use super::relay::{Relays, serve};
use super::{DesiredActivation, DesiredRelay, Holder, PortBinding, Protocol};

/// A port cannot be bound, so it is not published on this host.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum HoldProblem {
    /// Another process uses the port.
    #[error("port {binding} is in use by {holder}")]
    Held {
        binding: PortBinding,
        holder: Holder,
    },
    /// Binding failed for another reason, or the process that uses the port is not visible.
    #[error("cannot bind port {binding}: {reason}")]
    Bind {
        binding: PortBinding,
        reason: String,
    },
}

/// The ports that this host holds.
#[derive(Debug, Default)]
pub struct Holds {
    held: BTreeMap<PortBinding, PortHold>,
    /// Scale-to-zero listeners, by address.
    doors: BTreeMap<IpAddr, ActivationListener>,
    relays: Relays,
}

/// The listener that accepts connections to a service's VIP while the service has no task.
#[derive(Debug)]
struct ActivationListener {
    service: Ipv4Addr,
    _task: AbortOnDropHandle<()>,
}

/// Identifies one of the sockets that hold ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HeldSocket {
    pub binding: PortBinding,
    pub ipv6: bool,
}

/// One held port. Dropping it releases the port.
#[derive(Debug)]
struct PortHold {
    /// The bound sockets. There is none for a protocol or address family that the kernel does not
    /// support, because no other process can bind the port there either.
    sockets: Vec<PortSocket>,
    relay: watch::Sender<DesiredRelay>,
}

#[derive(Debug)]
struct PortSocket {
    socket: Socket,
    ipv6: bool,
    /// The accept loop, which runs on a duplicate of the socket.
    task: Option<AbortOnDropHandle<()>>,
}

impl Holds {
    /// Binds the ports in `requested` that are not bound yet, updates the relay settings of all of
    /// them, and returns the failures. Releases a bound port only if `requested` has the same port on
    /// a different address, because the two bindings could conflict.
    pub fn take(&mut self, requested: &BTreeMap<PortBinding, DesiredRelay>) -> Vec<HoldProblem> {
        let mut problems = Vec::new();
        self.held.retain(|held, _| {
            requested.contains_key(held) || !is_on_other_address(*held, requested)
        });
        for (&binding, &relay) in requested {
            let held = match self.held.entry(binding) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(entry) => match PortHold::take(binding) {
                    Ok(hold) => entry.insert(hold),
                    Err(problem) => {
                        problems.push(problem);
                        continue;
                    }
                },
            };
            held.relay(binding, relay, &self.relays);
        }
        problems
    }

    /// Releases all ports that are not in `requested`.
    pub fn release(&mut self, requested: &BTreeSet<PortBinding>) {
        self.held.retain(|key, _| requested.contains(key));
    }

    /// Updates the listeners that hold connections for services that are scaled to zero.
    pub fn set_activation(&mut self, desired: &DesiredActivation) {
        let is_desired = |at: &IpAddr, listener: &ActivationListener| {
            desired.doors.get(at) == Some(&listener.service)
        };
        self.doors.retain(|at, listener| is_desired(at, listener));
        for (&at, &service) in &desired.doors {
            if let Entry::Vacant(entry) = self.doors.entry(at) {
                match ActivationListener::open(at, service, &self.relays) {
                    Ok(listener) => {
                        entry.insert(listener);
                    }
                    Err(error) => {
                        tracing::warn!(%error, %service, "cannot open the scale-to-zero listener")
                    }
                }
            }
        }
        self.relays.activator.set_scaled_to_zero(&desired.asleep);
    }

    /// Returns the scaled-to-zero services that have a waiting connection.
    pub fn awaited_services(&self) -> BTreeSet<Ipv4Addr> {
        self.relays.activator.awaited_services()
    }

    /// The ports that are held.
    pub fn held(&self) -> BTreeSet<PortBinding> {
        self.held.keys().copied().collect()
    }

    /// Duplicates all sockets for handover to another process.
    pub fn share(&self) -> Vec<(HeldSocket, OwnedFd)> {
        let mut copies = Vec::new();
        for (&binding, hold) in &self.held {
            for PortSocket { socket, ipv6, .. } in &hold.sockets {
                let which = HeldSocket {
                    binding,
                    ipv6: *ipv6,
                };
                match socket.try_clone() {
                    Ok(copy) => copies.push((which, copy.into())),
                    Err(error) => {
                        tracing::warn!(%error, %binding, "cannot duplicate the port's socket for handover")
                    }
                }
            }
        }
        copies
    }

    /// Takes over sockets from another process. Connections stay in the backlog until the relay
    /// settings are applied.
    pub fn adopt(&mut self, sockets: Vec<(HeldSocket, OwnedFd)>) {
        let known = self.held();
        for (HeldSocket { binding, ipv6 }, socket) in sockets {
            if known.contains(&binding) {
                continue;
            }
            let hold = self.held.entry(binding).or_insert_with(PortHold::empty);
            hold.sockets.push(PortSocket {
                socket: socket.into(),
                ipv6,
                task: None,
            });
        }
    }

    /// Waits until no connection is being relayed.
    pub async fn idle(&self) {
        self.relays.idle().await;
    }
}

impl ActivationListener {
    fn open(at: IpAddr, service: Ipv4Addr, relays: &Relays) -> io::Result<Self> {
        let socket = bind(Protocol::Tcp, SocketAddr::from((at, ACTIVATION_PORT)))?;
        let listener = TcpListener::from_std(socket.into())?;
        let desired = move |client: &TcpStream| DesiredRelay {
            to: original_port(client)
                .ok()
                .map(|port| SocketAddrV4::new(service, port)),
            proxy: None,
            wakes: true,
            always: false,
        };
        let serving = serve(listener, desired, relays.clone());
        Ok(Self {
            service,
            _task: AbortOnDropHandle::new(tokio::spawn(serving)),
        })
    }
}

impl PortHold {
    fn empty() -> Self {
        Self {
            sockets: Vec::new(),
            relay: watch::Sender::new(DesiredRelay::default()),
        }
    }

    fn take(binding: PortBinding) -> Result<Self, HoldProblem> {
        let mut hold = Self::empty();
        for ip in addresses(binding) {
            match bind(binding.protocol, SocketAddr::from((ip, binding.port))) {
                Ok(socket) => hold.sockets.push(PortSocket {
                    socket,
                    ipv6: ip.is_ipv6(),
                    task: None,
                }),
                Err(error) if is_unsupported(&error, ip) => {
                    tracing::debug!(%error, %binding, "address is not available; not reserving the port on it");
                }
                Err(error) => return Err(problem(binding, &error)),
            }
        }
        Ok(hold)
    }

    /// Applies the relay settings to new connections.
    fn relay(&mut self, binding: PortBinding, desired: DesiredRelay, relays: &Relays) {
        self.relay.send_replace(desired);
        for socket in &mut self.sockets {
            let is_relayed =
                socket.ipv6 || desired.proxy.is_some() || desired.wakes || desired.always;
            let serves = binding.protocol == Protocol::Tcp && is_relayed;
            if !serves {
                socket.task = None;
            } else if socket.task.is_none() {
                let copy = socket.socket.try_clone();
                let listener = copy.and_then(|copy| TcpListener::from_std(copy.into()));
                match listener {
                    Ok(listener) => {
                        let relay = self.relay.subscribe();
                        let serving = serve(listener, move |_| *relay.borrow(), relays.clone());
                        socket.task = Some(AbortOnDropHandle::new(tokio::spawn(serving)));
                    }
                    Err(error) => {
                        tracing::warn!(%error, %binding, "cannot relay connections on the port")
                    }
                }
            }
        }
    }
}

/// Returns whether `requested` has the protocol and port number of `held` on some address. The socket
/// of `held` could prevent binding that address.
fn is_on_other_address(held: PortBinding, requested: &BTreeMap<PortBinding, DesiredRelay>) -> bool {
    let protocol = held.protocol;
    let port = held.port;
    let mut from = requested.range(PortBinding::everywhere(protocol, port)..);
    let next = from.next().map(|(next, _)| (next.protocol, next.port));
    next == Some((protocol, port))
}

fn problem(binding: PortBinding, error: &io::Error) -> HoldProblem {
    match holder_of(binding) {
        Some(holder) if error.kind() == io::ErrorKind::AddrInUse => {
            HoldProblem::Held { binding, holder }
        }
        _ => HoldProblem::Bind {
            binding,
            reason: error.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn free_port() -> u16 {
        let listener = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        listener.local_addr().unwrap().port()
    }

    fn desired_ports(
        bindings: impl IntoIterator<Item = PortBinding>,
    ) -> BTreeMap<PortBinding, DesiredRelay> {
        let bindings = bindings.into_iter();
        bindings.map(|it| (it, DesiredRelay::default())).collect()
    }

    /// Polls `done` for a while. A child process that another test is spawning may briefly keep a
    /// closed socket open.
    fn eventually(mut done: impl FnMut() -> bool) -> bool {
        let start = std::time::Instant::now();
        while start.elapsed() < Duration::from_secs(20) {
            if done() {
                return true;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        false
    }

    #[tokio::test]
    async fn port_conflict_names_the_holder() {
        let other = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        let port = other.local_addr().unwrap().port();
        let mut holds = Holds::default();
        let problems = holds.take(&desired_ports([PortBinding::everywhere(
            Protocol::Tcp,
            port,
        )]));
        let text = problems[0].to_string();
        assert!(
            text.starts_with(&format!("port {port}/tcp is in use by ")),
            "{text}"
        );
        assert!(text.contains(&std::process::id().to_string()), "{text}");
        assert!(holds.held().is_empty());
    }

    #[tokio::test]
    async fn held_port_cannot_be_bound_until_released() {
        let port = free_port();
        let mut holds = Holds::default();
        let both = [Protocol::Tcp, Protocol::Udp];
        let requested = desired_ports(both.map(|it| PortBinding::everywhere(it, port)));
        assert!(eventually(|| holds.take(&requested).is_empty()));
        let error = std::net::TcpListener::bind(("0.0.0.0", port)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        let error = std::net::UdpSocket::bind(("0.0.0.0", port)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        holds.release(&BTreeSet::new());
        assert!(eventually(|| {
            let address = ("0.0.0.0", port);
            std::net::UdpSocket::bind(address).is_ok()
                && std::net::TcpListener::bind(address).is_ok()
        }));
    }
    #[tokio::test]
    async fn port_is_bound_before_its_address_is_assigned() {
        let port = free_port();
        let at = |ip: &str| PortBinding {
            host_ip: ip.parse().ok(),
            ..PortBinding::everywhere(Protocol::Tcp, port)
        };
        let mut holds = Holds::default();
        let requested = desired_ports(["127.0.0.2", "127.0.0.3", "192.0.2.5"].map(at));
        assert!(eventually(|| holds.take(&requested).is_empty()));
        assert_eq!(holds.held().len(), 3);
        // Rebind to all addresses, then to single addresses again.
        for requested in [desired_ports([at("")]), requested] {
            assert!(eventually(|| holds.take(&requested).is_empty()));
            assert!(holds.held().iter().eq(requested.keys()));
        }
        let error = std::net::TcpListener::bind(("127.0.0.2", port)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        let free = std::net::TcpListener::bind(("127.0.0.4", port)).unwrap();
        let text = holds.take(&desired_ports([at("127.0.0.4")]))[0].to_string();
        let start = format!("port 127.0.0.4:{port}/tcp is in use by ");
        assert!(text.starts_with(&start), "{text}");
        drop(free);
    }
}
