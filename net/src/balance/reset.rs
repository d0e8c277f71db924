//! Resets a client's connection after its conntrack entry was deleted.
//!
//! Without the entry, the client's next segment is answered with a reset. A client that only reads,
//! such as a subscriber, never sends one, and would wait forever. A forged reset needs the
//! connection's sequence number, so this host provokes that segment instead: TCP answers an
//! unexpected SYN with an acknowledgement (RFC 5961, section 4).

use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};

const HEADER_BYTES: u8 = 20;
/// Conntrack starts no connection for a SYN-ACK, so it is not masqueraded, and the client's answer
/// counts as new.
const SYN_ACK: u8 = 0x12;

/// Makes `client` send a segment on its connection to `server`, which is an address of this host.
pub(super) fn provoke(server: SocketAddr, client: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(server), Type::RAW, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::new(server.ip(), 0).into())?;
    let to = SocketAddr::new(client.ip(), 0).into();
    socket.send_to(&syn_ack(server, client), &to).map(drop)
}

fn syn_ack(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let mut header = vec![0; usize::from(HEADER_BYTES)];
    header[0..2].copy_from_slice(&from.port().to_be_bytes());
    header[2..4].copy_from_slice(&to.port().to_be_bytes());
    header[12] = (HEADER_BYTES / 4) << 4;
    header[13] = SYN_ACK;
    // The pseudo-headers of the two families differ only in zeros and in order.
    let mut covered = [octets(from.ip()), octets(to.ip())].concat();
    covered.extend([0, super::Protocol::Tcp.number(), 0, HEADER_BYTES]);
    covered.extend(&header);
    header[16..18].copy_from_slice(&checksum(&covered).to_be_bytes());
    header
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// Returns the Internet checksum of an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let (words, _) = bytes.as_chunks::<2>();
    !words.iter().fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    })
}
