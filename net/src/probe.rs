//! Probes that show whether packets reach another host: ICMP echo requests and TCP handshakes.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use rustix::net::sockopt::{Ipv4PathMtuDiscovery, ip_mtu, set_ip_mtu_discover};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::{Instant, timeout, timeout_at};

const IP_HEADER: usize = 20;
const ICMP_HEADER: usize = 8;
/// Bytes read from each reply: the longest possible IP header plus the ICMP header.
const REPLY_BYTES: usize = 60 + ICMP_HEADER;
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
/// Maximum number of attempts per request, so that one lost packet is not reported as a fault.
const ATTEMPTS: u32 = 3;
/// Maximum number of outstanding requests, so that the replies fit into the socket's buffer.
const BATCH: usize = 64;
/// Requested size of the socket's receive buffer, for a batch of full-size replies.
const RECEIVE_BUFFER: usize = 1 << 20;
/// The discard port, for sockets that need a destination but expect no listener.
pub const DISCARD_PORT: u16 = 9;

/// One echo request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Echo {
    pub to: Ipv4Addr,
    /// The size of the IP packet.
    pub bytes: u16,
}

/// Sends each request and returns, in the same order, whether it was answered. `within` is the
/// timeout for each batch of 64 requests. Requires `CAP_NET_RAW`.
pub async fn echo(requests: &[Echo], within: Duration) -> io::Result<Vec<bool>> {
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4))?;
    socket.set_nonblocking(true)?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER)?;
    // A hop that reports its MTU is not a fault, so it may fragment the requests.
    set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::DONT)?;
    // A raw socket sends and receives datagrams like a UDP socket.
    let socket = UdpSocket::from_std(socket.into())?;
    let mut answered = Vec::with_capacity(requests.len());
    for batch in requests.chunks(BATCH) {
        answered.extend(echo_batch(&socket, batch, within).await?);
    }
    Ok(answered)
}

/// Waits for the answer to a SYN, and then resets the connection. The handshake's last packet is
/// held back, so the server's application does not see a connection.
pub async fn tcp_syn(to: SocketAddr, within: Duration) -> io::Result<()> {
    let socket = match to {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    let options = SockRef::from(&socket);
    options.set_tcp_quickack(false)?;
    options.set_linger(Some(Duration::ZERO))?;
    match timeout(within, socket.connect(to)).await {
        Ok(connected) => connected.map(drop),
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// Returns the MTU of this host's route to an address. Sends nothing.
pub fn route_mtu(to: Ipv4Addr) -> io::Result<u32> {
    let socket = std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect((to, DISCARD_PORT))?;
    Ok(ip_mtu(&socket)?)
}

/// Returns the source address of this host's route to an address. Sends nothing.
pub fn route_source(to: IpAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match to {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = std::net::UdpSocket::bind((any, 0))?;
    socket.connect((to, DISCARD_PORT))?;
    Ok(socket.local_addr()?.ip())
}

async fn echo_batch(socket: &UdpSocket, batch: &[Echo], within: Duration) -> io::Result<Vec<bool>> {
    let identifier: u16 = rand::random();
    let mut answered = vec![false; batch.len()];
    let mut buffer = [0; REPLY_BYTES];
    for _ in 0..ATTEMPTS {
        let deadline = Instant::now() + within / ATTEMPTS;
        for ((sequence, echo), _) in (0..).zip(batch).zip(&answered).filter(|(_, done)| !**done) {
            let packet = request(identifier, sequence, echo.bytes);
            let sent = socket.send_to(&packet, SocketAddr::from((echo.to, 0)));
            // A send error, such as a missing route or a firewall rule, is a fault that the probe
            // should detect. It counts as an unanswered request.
            if let Ok(Err(error)) = timeout_at(deadline, sent).await {
                tracing::debug!(to = %echo.to, %error, "cannot send a probe");
            }
        }
        while answered.contains(&false) {
            let Ok(received) = timeout_at(deadline, socket.recv_from(&mut buffer)).await else {
                break;
            };
            let (length, from) = received?;
            if let Some(sequence) = reply_to(identifier, &buffer[..length])
                && batch.get(sequence).is_some_and(|it| from.ip() == it.to)
            {
                answered[sequence] = true;
            }
        }
    }
    Ok(answered)
}

fn request(identifier: u16, sequence: u16, bytes: u16) -> Vec<u8> {
    let mut packet = vec![0; usize::from(bytes).max(IP_HEADER + ICMP_HEADER) - IP_HEADER];
    // The payload is zeros, so the checksum (RFC 1071) covers these three words only.
    let words = [u16::from(ECHO_REQUEST) << 8, identifier, sequence];
    let sum = words.into_iter().fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    });
    let header = [words[0], !sum, identifier, sequence].map(u16::to_be_bytes);
    packet[..ICMP_HEADER].copy_from_slice(header.as_flattened());
    packet
}

/// Returns the sequence number if `packet` is an IP packet with an echo reply for `identifier`.
fn reply_to(identifier: u16, packet: &[u8]) -> Option<usize> {
    let header = usize::from(packet.first()? & 0x0f) * 4;
    let [kind, _, _, _, id_high, id_low, high, low] = *packet.get(header..)?.first_chunk()?;
    let is_ours = kind == ECHO_REPLY && u16::from_be_bytes([id_high, id_low]) == identifier;
    is_ours.then(|| u16::from_be_bytes([high, low]).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_kernel_answers_requests_of_every_size_in_several_batches() {
        let to = Ipv4Addr::LOCALHOST;
        let requests: Vec<Echo> = (0..70).map(|n| Echo { to, bytes: n * 21 }).collect();
        let answered = echo(&requests, Duration::from_secs(30)).await.unwrap();
        assert_eq!(answered, [true; 70]);
    }

    #[tokio::test]
    async fn a_tcp_probe_finds_a_listener_that_accepts_nothing() {
        let within = Duration::from_secs(30);
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        for _ in 0..20 {
            tcp_syn(address, within).await.unwrap();
        }
        // The kernel completes the handshake if this process stalls for tens of milliseconds.
        let accepted = std::iter::from_fn(|| listener.accept().ok()).count();
        assert!(accepted < 10, "{accepted} of 20 were accepted");
        drop(listener);
        let error = tcp_syn(address, within).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn truncated_and_foreign_packets_are_not_replies() {
        let mut packet = vec![0x45; IP_HEADER];
        packet.extend([ECHO_REPLY, 0, 0, 0, 0, 7, 0, 3]);
        assert_eq!(reply_to(7, &packet), Some(3));
        assert_eq!(reply_to(8, &packet), None);
        for length in 0..packet.len() {
            assert_eq!(reply_to(7, &packet[..length]), None);
        }
    }
}
