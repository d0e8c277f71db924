//! Captures incoming handshakes, because the kernel does not report when a peer starts a session.

use std::io;
use std::mem::MaybeUninit;

use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::net::UdpSocket;

/// The WireGuard message type of data messages. Handshake messages have the types 1 to 3.
const DATA: u32 = 4;

/// A raw socket that receives copies of the handshakes for one port.
#[derive(Debug)]
pub(super) struct HandshakeCapture(UdpSocket);

impl HandshakeCapture {
    /// Opens the socket in the network namespace of the calling thread.
    pub(super) fn open(port: u16) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::UDP))?;
        socket.attach_filter(&only_handshakes(port))?;
        socket.set_nonblocking(true)?;
        // Discard unrelated packets that arrived before the filter was attached.
        while socket.recv(&mut [MaybeUninit::uninit()]).is_ok() {}
        Ok(Self(UdpSocket::from_std(socket.into())?))
    }

    /// Waits until at least one handshake message has arrived.
    pub(super) async fn wait_for_handshake(&self) -> io::Result<()> {
        let mut buffer = [0; 256];
        self.0.recv(&mut buffer).await?;
        while self.0.try_recv(&mut buffer).is_ok() {}
        Ok(())
    }
}

/// Returns a filter that accepts UDP packets to `port` that start with a handshake type. Packets
/// include their IPv4 header.
fn only_handshakes(port: u16) -> [SockFilter; 7] {
    // Classic BPF opcodes.
    const LOAD_HEADER_LENGTH: u16 = 0xb1;
    const LOAD_HALF_BEHIND_HEADER: u16 = 0x48;
    const LOAD_BYTE_BEHIND_HEADER: u16 = 0x50;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const JUMP_IF_AT_LEAST: u16 = 0x35;
    const RETURN: u16 = 0x06;
    [
        SockFilter::new(LOAD_HEADER_LENGTH, 0, 0, 0),
        SockFilter::new(LOAD_HALF_BEHIND_HEADER, 0, 0, 2),
        SockFilter::new(JUMP_IF_EQUAL, 0, 3, port.into()),
        SockFilter::new(LOAD_BYTE_BEHIND_HEADER, 0, 0, 8),
        SockFilter::new(JUMP_IF_AT_LEAST, 1, 0, DATA),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn handshakes_are_observed_and_data_is_not() {
        let port = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let to = port.local_addr().unwrap();
        let handshakes = HandshakeCapture::open(to.port()).expect("the tests run as root");
        let sender = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let mut message = [0; 148];
        message[0] = 4;
        sender.send_to(&message, to).await.unwrap();
        port.recv(&mut [0; 148]).await.unwrap();
        let silence =
            tokio::time::timeout(Duration::from_millis(20), handshakes.wait_for_handshake());
        assert!(silence.await.is_err(), "data was reported as a handshake");
        message[0] = 1;
        sender.send_to(&message, to).await.unwrap();
        handshakes.wait_for_handshake().await.unwrap();
    }
}
