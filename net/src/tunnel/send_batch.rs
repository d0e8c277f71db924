//! Batched sending of UDP messages with generic segmentation offload (GSO).

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quinn_udp::{Transmit, UdpSockRef, UdpSocketState};
use rustix::event::{PollFd, PollFlags, poll};

use super::headers::{IP, MAX_PACKET_BYTES, UDP};

/// Maximum size of a batch in bytes. The kernel first treats the batch as one packet, and segments
/// it in software if that packet's frame reaches 64 KiB.
const MAX_BATCH_BYTES: usize = MAX_PACKET_BYTES - IP - UDP - LINK_HEADERS;
/// Allowance for the headers of Ethernet, VLANs and tunnels in the underlay.
const LINK_HEADERS: usize = 128;
/// Timeout for space in the socket's send buffer. After it the message is dropped, as on a
/// congested network.
const SEND_TIMEOUT: Duration = Duration::from_millis(20);

/// A UDP socket that sends and receives messages in batches.
#[derive(Debug)]
pub(super) struct Socket {
    pub(super) udp: UdpSocket,
    pub(super) state: UdpSocketState,
}

impl Socket {
    pub(super) fn new(udp: UdpSocket) -> io::Result<Self> {
        let state = UdpSocketState::new(UdpSockRef::from(&udp))?;
        Ok(Self { udp, state })
    }

    /// Sends one message, or several of `segment_size` bytes, of which the last may be shorter.
    /// Messages that cannot be sent are dropped.
    pub(super) fn send(&self, to: SocketAddr, contents: &[u8], segment_size: Option<usize>) {
        let transmit = Transmit {
            destination: to,
            ecn: None,
            contents,
            segment_size,
            src_ip: None,
        };
        let send = || self.state.try_send(UdpSockRef::from(&self.udp), &transmit);
        let mut sent = send();
        if let Err(error) = &sent
            && error.kind() == io::ErrorKind::WouldBlock
            && self.wait_writable()
        {
            sent = send();
        }
        if let Err(error) = sent {
            tracing::trace!(%error, %to, "cannot send tunnel packets");
        }
    }

    fn wait_writable(&self) -> bool {
        let mut wait = [PollFd::new(&self.udp, PollFlags::OUT)];
        let time_limit = SEND_TIMEOUT.try_into().ok();
        poll(&mut wait, time_limit.as_ref()).is_ok_and(|ready| ready > 0)
    }
}

/// A batch of equally long messages to one peer.
#[derive(Debug)]
pub(super) struct SendBatch {
    bytes: Vec<u8>,
    filled: usize,
    messages: usize,
    length: usize,
    to: Option<SocketAddr>,
}

impl SendBatch {
    /// Creates a batch for messages of at most `longest` bytes.
    pub(super) fn new(longest: usize) -> Self {
        Self {
            bytes: vec![0; MAX_BATCH_BYTES + longest],
            filled: 0,
            messages: 0,
            length: 0,
            to: None,
        }
    }

    /// Adds a message for `to`. `write` must write the message into the buffer that it receives and
    /// return its length. Flushes first if the message cannot be part of the current batch.
    pub(super) fn add(
        &mut self,
        socket: &Socket,
        to: SocketAddr,
        write: impl FnOnce(&mut [u8]) -> usize,
    ) {
        if self.to != Some(to) || self.filled + self.length > MAX_BATCH_BYTES {
            self.flush(socket);
        }
        let length = write(&mut self.bytes[self.filled..]);
        if length == 0 {
            return;
        }
        if length > self.length && self.messages > 0 {
            // The longer message cannot join this batch. Move it to the front of the next one.
            let begin = self.filled;
            self.flush(socket);
            self.bytes.copy_within(begin..begin + length, 0);
        }
        if self.messages == 0 {
            self.length = length;
        }
        self.to = Some(to);
        self.filled += length;
        self.messages += 1;
        let full = self.messages >= socket.state.max_gso_segments();
        if length < self.length || full {
            self.flush(socket);
        }
    }

    pub(super) fn flush(&mut self, socket: &Socket) {
        if let Some(to) = self.to.take()
            && self.messages > 0
        {
            let size = (self.messages > 1).then_some(self.length);
            socket.send(to, &self.bytes[..self.filled], size);
        }
        self.filled = 0;
        self.messages = 0;
        self.length = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_fit_into_a_packet_whatever_the_message_size() {
        let receiver = UdpSocket::bind("127.0.0.1:0").unwrap();
        let to = receiver.local_addr().unwrap();
        let deadline = Some(Duration::from_secs(5));
        receiver.set_read_timeout(deadline).unwrap();
        let socket = Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap();
        for length in [1472, 8472, 16_500] {
            let mut batch = SendBatch::new(length);
            let messages = (MAX_PACKET_BYTES / length + 1) as u8;
            for number in 0..messages {
                batch.add(&socket, to, |buffer| {
                    buffer[..length].fill(number);
                    length
                });
            }
            batch.flush(&socket);
            let mut buffer = vec![0; length + 1];
            for number in 0..messages {
                assert_eq!(receiver.recv(&mut buffer).unwrap(), length);
                assert_eq!(buffer[..length], vec![number; length]);
            }
        }
    }
}
