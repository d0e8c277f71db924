//! Passes listening sockets from a process to its successor, so that no connection is refused in
//! between, and likewise the tunnel.
//!
//! Each socket is sent with a fixed-length record that describes it. A record of zeros ends the
//! list.

use std::io::{self, Write};
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use swarmr_os::subprocess::{receive_with_descriptors, send_with_descriptors};

use socket2::SockRef;

use super::message::{PlaneRequest, PlaneResponse, decode, encode};
use crate::balance::{HeldSocket, PortBinding, Protocol};
use crate::tunnel::{DesiredTunnel, Handover};

/// Deadline for transferring one socket.
const DEADLINE: Duration = Duration::from_secs(5);
/// Sanity limit on the number of sockets, above what a process may have open.
const MAX_SOCKETS: usize = 200_000;
const RECORD_BYTES: usize = 4;
/// Value of a record's address family byte for a port that is published on a specific host address.
/// The receiver reads that address from the socket itself.
const OWN_ADDRESS: u8 = 1;

/// Sends all of `sockets`. Blocks.
pub(super) fn send_sockets(
    stream: &UnixStream,
    sockets: &[(HeldSocket, OwnedFd)],
) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_write_timeout(Some(DEADLINE))?;
    for (socket, descriptor) in sockets {
        let sent = send_with_descriptors(stream, &record(*socket), &[descriptor.as_fd()])?;
        if sent != RECORD_BYTES {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    let mut stream = stream;
    stream.write_all(&[0; RECORD_BYTES])
}

/// Requests the sockets of the process that listens at `path`. Blocks.
pub(super) fn request_sockets(path: &Path) -> io::Result<Vec<(HeldSocket, OwnedFd)>> {
    let stream = send_request(path, &PlaneRequest::HandOver)?;
    let mut sockets = Vec::new();
    while sockets.len() < MAX_SOCKETS {
        match receive_socket(&stream)? {
            (Some(socket), Some(descriptor)) => sockets.push((socket, descriptor)),
            (None, _) => return Ok(sockets),
            // The kernel dropped the descriptor because this process has too many open files.
            (Some(_), None) => {}
        }
    }
    Err(io::ErrorKind::InvalidData.into())
}

/// Responds to [`request_tunnel`]. The response is small, so this does not block.
pub(super) fn send_tunnel(stream: impl AsFd, handover: &Handover) -> io::Result<()> {
    let frame = encode(&PlaneResponse::TunnelHandedOver(handover.settings))?;
    let descriptors = handover.descriptors.each_ref().map(AsFd::as_fd);
    if send_with_descriptors(stream, &frame, &descriptors)? != frame.len() {
        return Err(io::ErrorKind::WriteZero.into());
    }
    Ok(())
}

/// Requests the tunnel of the process that listens at `path`. Returns `None` if that has no
/// suitable one, or is too old to hand it over. Blocks.
pub(super) fn request_tunnel(path: &Path, desired: DesiredTunnel) -> io::Result<Option<Handover>> {
    let stream = send_request(path, &PlaneRequest::HandOverTunnel(Box::new(desired)))?;
    // Bytes that are sent with descriptors arrive in one piece.
    let mut frame = [0; 1024];
    let mut descriptors = Vec::new();
    let length = receive_with_descriptors(&stream, &mut frame, &mut descriptors)?;
    let Ok(descriptors) = <[OwnedFd; 3]>::try_from(descriptors) else {
        return Ok(None);
    };
    match decode(frame.get(size_of::<u32>()..length).unwrap_or_default())? {
        PlaneResponse::TunnelHandedOver(settings) => Ok(Some(Handover {
            settings,
            descriptors,
        })),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

fn send_request(path: &Path, request: &PlaneRequest) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(path)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.set_write_timeout(Some(DEADLINE))?;
    stream.write_all(&encode(request)?)?;
    Ok(stream)
}

fn receive_socket(stream: &UnixStream) -> io::Result<(Option<HeldSocket>, Option<OwnedFd>)> {
    let mut bytes = [0; RECORD_BYTES];
    let mut filled = 0;
    let mut descriptors = Vec::new();
    while filled < RECORD_BYTES {
        match receive_with_descriptors(stream, &mut bytes[filled..], &mut descriptors)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            some => filled += some,
        }
    }
    let descriptor = descriptors.pop();
    let address = descriptor.as_ref().and_then(address_of);
    Ok((socket_of(bytes, address), descriptor))
}

fn record(socket: HeldSocket) -> [u8; RECORD_BYTES] {
    let HeldSocket { binding, ipv6 } = socket;
    let [high, low] = binding.port.to_be_bytes();
    let protocol = match binding.protocol {
        Protocol::Tcp => 1,
        Protocol::Udp => 2,
        Protocol::Sctp => 3,
    };
    let family = match (binding.host_ip, ipv6) {
        (Some(_), _) => OWN_ADDRESS,
        (None, true) => 6,
        (None, false) => 4,
    };
    [protocol, family, high, low]
}

fn address_of(socket: &OwnedFd) -> Option<IpAddr> {
    let address = SockRef::from(socket).local_addr().ok()?;
    address.as_socket().map(|address| address.ip())
}

/// Decodes the record of a socket that is bound to `address`.
fn socket_of(
    [protocol, family, high, low]: [u8; RECORD_BYTES],
    address: Option<IpAddr>,
) -> Option<HeldSocket> {
    let protocol = match protocol {
        1 => Protocol::Tcp,
        2 => Protocol::Udp,
        3 => Protocol::Sctp,
        _ => return None,
    };
    let host_ip = address.filter(|_| family == OWN_ADDRESS);
    Some(HeldSocket {
        binding: PortBinding {
            host_ip,
            ..PortBinding::everywhere(protocol, u16::from_be_bytes([high, low]))
        },
        ipv6: family == 6 || host_ip.is_some_and(|ip| ip.is_ipv6()),
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn handover_transfers_the_same_sockets() {
        let (sender, receiver) = UnixStream::pair().unwrap();
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ips = [None, Some(IpAddr::from([127, 0, 0, 1]))];
        let sockets: Vec<_> = listeners
            .iter()
            .zip(ips)
            .map(|(listener, host_ip)| {
                let port = listener.local_addr().unwrap().port();
                let socket = HeldSocket {
                    binding: PortBinding {
                        host_ip,
                        ..PortBinding::everywhere(Protocol::Tcp, port)
                    },
                    ipv6: false,
                };
                (socket, OwnedFd::from(listener.try_clone().unwrap()))
            })
            .collect();
        send_sockets(&sender, &sockets).unwrap();
        for (expected, _) in &sockets {
            let (socket, descriptor) = receive_socket(&receiver).unwrap();
            assert_eq!(socket, Some(*expected));
            let listener = TcpListener::from(descriptor.unwrap());
            assert_eq!(listener.local_addr().unwrap().port(), expected.binding.port);
        }
        let (end, descriptor) = receive_socket(&receiver).unwrap();
        assert!(end.is_none() && descriptor.is_none());
    }
}
