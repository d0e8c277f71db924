//! The sockets that hold a port.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::errno::Errno;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Socket, Type};

use crate::balance::activator::ACTIVATION_PORT;
use crate::balance::{PortBinding, Protocol};
use crate::dns::LISTEN_PORT;

/// Returns the addresses to bind so that no other process can accept connections for `binding`.
pub(super) fn addresses(binding: PortBinding) -> Vec<IpAddr> {
    match (binding.host_ip, binding.protocol) {
        (Some(ip), _) => vec![ip],
        (None, Protocol::Tcp) => vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()],
        (None, Protocol::Udp | Protocol::Sctp) => vec![Ipv4Addr::UNSPECIFIED.into()],
    }
}

pub(super) fn bind(protocol: Protocol, address: SocketAddr) -> io::Result<Socket> {
    let kind = match protocol {
        Protocol::Tcp | Protocol::Sctp => Type::STREAM,
        Protocol::Udp => Type::DGRAM,
    };
    let number = Some(i32::from(protocol.number()).into());
    let socket = Socket::new(Domain::for_address(address), kind, number)?;
    socket.set_nonblocking(true)?;
    // Allow binding an address that the host does not have yet, such as a floating IP.
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
        SocketAddr::V6(_) => {
            socket.set_only_v6(true)?;
            socket.set_freebind_v6(true)?;
        }
    }
    if protocol == Protocol::Tcp {
        // Ignore lingering connections of a previous owner. A listening socket still conflicts.
        socket.set_reuse_address(true)?;
    }
    // The DNS server uses its port on the gateways, and a service may publish the same port. The
    // previous data plane process keeps the scale-to-zero listeners for a while. Sharing any other
    // port would defeat holding it.
    if matches!(address.port(), LISTEN_PORT | ACTIVATION_PORT) {
        setsockopt(&socket, sockopt::ReusePort, &true)?;
    }
    socket.bind(&address.into())?;
    match protocol {
        Protocol::Tcp | Protocol::Sctp => socket.listen(128)?,
        // The socket is never read, so buffer as little as possible.
        Protocol::Udp => socket.set_recv_buffer_size(1)?,
    }
    Ok(socket)
}

/// Returns whether no process on this host could bind the port, because the kernel lacks the
/// protocol or IPv6.
pub(super) fn is_unsupported(error: &io::Error, ip: IpAddr) -> bool {
    let code = error.raw_os_error().map(Errno::from_raw);
    let no_protocol = matches!(code, Some(Errno::EPROTONOSUPPORT | Errno::ESOCKTNOSUPPORT));
    no_protocol || ip.is_ipv6() && error.kind() != io::ErrorKind::AddrInUse
}
