//! The QUIC endpoint's limits, and the transport settings derived from them.

use std::sync::Arc;
use std::time::Duration;

use quinn::{AckFrequencyConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};

/// Limits of the QUIC endpoint. The defaults suit a cluster's control traffic.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Deadline from a peer's first packet until it is admitted or refused.
    pub handshake_timeout: Duration,
    /// Number of concurrent handshakes from unvalidated source addresses at which further peers
    /// must validate their address first (QUIC Retry). Validation costs one round trip and no local
    /// state.
    pub validate_above: usize,
    /// Maximum number of concurrent handshakes from validated addresses.
    pub max_pending: usize,
    /// Maximum number of concurrent handshakes per validated IPv4 address or IPv6 /64.
    pub max_pending_per_address: usize,
    /// Maximum number of admitted connections without a certificate.
    pub max_anonymous: usize,
    /// Maximum number of connections without a certificate per IPv4 address or IPv6 /64.
    pub max_anonymous_per_address: usize,
    /// A connection without a certificate is closed after this time.
    pub anonymous_lifetime: Duration,
    /// Maximum number of connections with one peer node, checked when that node opens a connection.
    pub max_connections_per_node: usize,
    /// Idle time after which a keepalive packet is sent. The default waits for the next
    /// [tick](crate::tick), which makes it two seconds.
    pub keep_alive: Duration,
    /// A connection is considered lost if no packet arrives for this long. Must be longer than
    /// `keep_alive`.
    pub idle_timeout: Duration,
    /// Maximum time for which the acknowledgement of a single packet is delayed, so that it can
    /// piggyback on other data. `quinn` caps the delay that it requests from the peer at the
    /// round-trip time or 25 ms, whichever is longer.
    pub ack_delay: Duration,
    /// Round-trip time assumed before the first measurement. A lost first packet is retransmitted
    /// after three times this.
    pub initial_rtt: Duration,
    /// Receive window of one stream, in bytes.
    pub stream_window: u32,
    /// Receive window of a connection across all its streams, in bytes.
    pub connection_window: u32,
    /// The connection's receive window for peers without a certificate and those not yet admitted.
    pub anonymous_window: u32,
    /// Maximum number of bidirectional streams that a peer may have open.
    pub max_bidi_streams: u32,
    /// Maximum number of unidirectional streams that a peer may have open.
    pub max_uni_streams: u32,
    /// Size of each of the datagram receive and send buffers, in bytes.
    pub datagram_buffer: usize,
    /// Requested size of the UDP socket's buffers, in bytes. The kernel may grant less.
    pub socket_buffer: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(3),
            validate_above: 32,
            max_pending: 1024,
            max_pending_per_address: 64,
            max_anonymous: 256,
            max_anonymous_per_address: 32,
            anonymous_lifetime: Duration::from_secs(60),
            max_connections_per_node: 64,
            keep_alive: Duration::from_millis(1_750),
            idle_timeout: Duration::from_secs(5),
            ack_delay: Duration::from_millis(175),
            initial_rtt: Duration::from_millis(50),
            stream_window: 4 << 20,
            connection_window: 16 << 20,
            anonymous_window: 128 << 10,
            max_bidi_streams: 256,
            max_uni_streams: 32,
            datagram_buffer: 128 << 10,
            socket_buffer: 4 << 20,
        }
    }
}

/// Maximum number of streams that a peer without a certificate may have open.
pub(crate) const ANONYMOUS_STREAMS: u32 = 4;

/// Maximum UDP payload on a path with an MTU of 1,500 bytes.
pub(super) const LARGEST_PAYLOAD: u16 = 1_472;

/// Buffer for the packets of one handshake that has not been accepted yet, in bytes.
const INCOMING_BUFFER: u64 = 32 << 10;

/// Precision of path MTU discovery, in bytes. It is more than half the difference between QUIC's
/// minimum packet size and `LARGEST_PAYLOAD`, so the binary search tries the Ethernet size first
/// and usually needs one probe instead of four.
const PACKET_STEP: u16 = 137;

impl Limits {
    /// Returns the settings for outgoing connections, where the peer is authenticated before it can
    /// send.
    pub(crate) fn client_transport(&self) -> Arc<TransportConfig> {
        let mut transport = self.transport();
        transport
            .max_concurrent_bidi_streams(self.max_bidi_streams.into())
            .max_concurrent_uni_streams(self.max_uni_streams.max(1).into())
            .receive_window(self.connection_window.into());
        Arc::new(transport)
    }

    /// Returns the settings for incoming connections: no streams and a small window until the peer
    /// is admitted.
    pub(crate) fn server_transport(&self) -> Arc<TransportConfig> {
        let mut transport = self.transport();
        transport
            .max_concurrent_bidi_streams(VarInt::from_u32(0))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .receive_window(self.anonymous_window.into());
        Arc::new(transport)
    }

    pub(crate) fn apply_to(&self, server: &mut quinn::ServerConfig) {
        server
            .transport_config(self.server_transport())
            .max_incoming(self.max_pending)
            .incoming_buffer_size(INCOMING_BUFFER)
            .incoming_buffer_size_total(64 * INCOMING_BUFFER)
            // Forbid connection migration, so that the peer keeps the address that was checked at
            // admission.
            .migration(false);
    }

    fn transport(&self) -> TransportConfig {
        let mut transport = TransportConfig::default();
        let mut acks = AckFrequencyConfig::default();
        acks.max_ack_delay(Some(self.ack_delay));
        let idle = IdleTimeout::try_from(self.idle_timeout)
            .unwrap_or_else(|_| IdleTimeout::from(VarInt::MAX));
        let mut packets = MtuDiscoveryConfig::default();
        packets
            .upper_bound(LARGEST_PAYLOAD)
            .minimum_change(PACKET_STEP);
        transport
            .mtu_discovery_config(Some(packets))
            .max_idle_timeout(Some(idle))
            .keep_alive_interval(Some(self.keep_alive))
            .initial_rtt(self.initial_rtt)
            .ack_frequency_config(Some(acks))
            .stream_receive_window(self.stream_window.into())
            .send_window(self.connection_window.into())
            .datagram_receive_buffer_size(Some(self.datagram_buffer))
            .datagram_send_buffer_size(self.datagram_buffer);
        transport
    }
}
