//! The daemon's copies of the listening sockets. While a process is being replaced, they keep new
//! connections waiting in the accept queue.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};

use socket2::{Domain, Socket, Type};

use crate::Config;

/// The length of the accept queue. The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 4096;

#[derive(Debug, Default)]
pub(super) struct Ports {
    sockets: BTreeMap<SocketAddr, TcpListener>,
    problems: BTreeSet<String>,
    pub(super) lacks_route_port: bool,
    /// The ports that another program had at the last attempt.
    pub(super) taken: BTreeSet<u16>,
}

impl Ports {
    /// Keeps the sockets that a running process has passed back.
    pub(super) fn adopt(&mut self, sockets: Vec<TcpListener>) {
        for socket in sockets {
            if let Ok(address) = socket.local_addr() {
                self.sockets.insert(address, socket);
            }
        }
    }

    /// Binds the ports of `config` that are not bound yet, and releases all others.
    pub(super) fn bind_all(&mut self, config: &Config, ips: &[IpAddr]) {
        let mut known = std::mem::take(self).sockets;
        let ports = [
            ("http", config.http_port),
            ("https", config.https_port),
            ("ready", config.ready_port().unwrap_or_default()),
        ];
        for ((scheme, port), ip) in ports
            .into_iter()
            .filter(|(_, port)| *port != 0)
            .flat_map(|it| ips.iter().map(move |ip| (it, ip)))
        {
            let address = SocketAddr::new(*ip, port);
            let is_for_routes = config.ready_port() != Some(port);
            match known.remove(&address).map_or_else(|| bind(address), Ok) {
                Ok(socket) => drop(self.sockets.insert(address, socket)),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    self.taken.insert(port);
                    self.lacks_route_port |= is_for_routes;
                    self.problems.insert(format!(
                        "port {port} is in use by another program: stop it (ss -ltnp names it), or \
                         move the proxy with swarmr update --{scheme}-port"
                    ));
                }
                // The host has no IPv6.
                Err(_) if ip.is_ipv6() => {}
                Err(error) => {
                    self.lacks_route_port |= is_for_routes;
                    let problem = format!("cannot listen on {address}: {error}");
                    self.problems.insert(problem);
                }
            }
        }
    }

    pub(super) const fn sockets(&self) -> &BTreeMap<SocketAddr, TcpListener> {
        &self.sockets
    }

    /// Returns why ports could not be bound at the last attempt.
    pub(super) const fn problems(&self) -> &BTreeSet<String> {
        &self.problems
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // Ignore lingering connections of a previous owner. A listening socket still conflicts.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
