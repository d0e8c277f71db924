//! The proxy's fixed limits. docs/routes.md states them for users.

use std::time::Duration;

use rustix::process::{Resource, getrlimit};

/// The size of a request's line and headers. Beyond it the answer is 431.
pub const MAX_HEADER_BYTES: usize = 64 * 1024;
/// The number of a request's headers. Beyond it the answer is 431. hyper reserves room for all of
/// them in each request, and above 100 that costs a tenth of the proxy's throughput.
pub const MAX_HEADERS: usize = 100;
/// The size of a header of the PROXY protocol. Beyond it the connection is closed.
pub const MAX_PROXY_HEADER_BYTES: usize = 4096;
/// For a TLS handshake with a client or a backend.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// From the start of a connection, or from a later request's first byte, to the end of its headers.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// For a client's connection without requests. Longer than the 60 s of common load balancers, so
/// that they close first.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// For a client that accepts no byte of a response.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a stopping proxy waits for one more request on an idle connection. Its response can
/// announce the close, whereas closing unannounced could lose a request that is on its way.
pub const STOP_DELAY: Duration = Duration::from_secs(5);
/// How long input is discarded after the last response. Closing a socket with unread input resets
/// the connection, which can destroy that response.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(5);
/// Client connections on each port, unless that is more than a quarter of the limit on open files.
pub const MAX_CONNECTIONS: usize = 10_000;
/// What is buffered for an HTTP/1 connection or an HTTP/2 stream before its source has to wait.
pub const MAX_BUFFER_BYTES: usize = 128 * 1024;

/// Concurrent requests on an HTTP/2 connection from a client.
pub const MAX_STREAMS: u32 = 128;
/// Streams that a client has reset before the proxy saw them. Beyond it the connection is closed.
pub const MAX_PENDING_RESETS: usize = 32;
/// Streams reset for a client's protocol errors. Beyond it the connection is closed.
pub const MAX_ERROR_RESETS: usize = 128;
/// The flow-control window of an HTTP/2 stream.
pub const STREAM_WINDOW_BYTES: u32 = 512 * 1024;
/// The flow-control window of an HTTP/2 connection from a client.
pub const CONNECTION_WINDOW_BYTES: u32 = 4 * STREAM_WINDOW_BYTES;

/// For connecting to a backend. It allows for one lost SYN.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long other backends are preferred to one whose connection failed.
pub const AVOID_FAILED_BACKEND: Duration = Duration::from_secs(3);
/// The backends that one request is tried on.
pub const MAX_BACKENDS_TRIED: usize = 3;
/// How long an event stream may go on after its service has lost its last backend.
pub const STREAM_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// For an unused connection to a backend.
pub const BACKEND_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Unused HTTP/1 connections kept for each backend.
pub const MAX_IDLE_PER_BACKEND: usize = 256;
/// Requests on an HTTP/2 connection to a backend before another is opened. RFC 9113 advises
/// servers to allow at least this many.
pub const MAX_BACKEND_STREAMS: u32 = 100;

/// Requests held for one sleeping service. Beyond it the answer is 503.
pub const MAX_HELD_REQUESTS: usize = 1000;
/// How long a request is held, unless its route's timeout is shorter.
pub const HOLD_TIMEOUT: Duration = Duration::from_secs(60);

/// The highest bcrypt cost, which takes about a second to verify.
pub const MAX_BCRYPT_COST: u32 = 14;
/// Passwords verified at once.
pub const MAX_PASSWORD_CHECKS: usize = 2;
/// Requests waiting for their password to be verified. Beyond it the answer is 429.
pub const MAX_WAITING_PASSWORD_CHECKS: usize = 256;

/// The longest wait for the response of an authentication service, and the longest silence within it.
pub const AUTH_TIMEOUT: Duration = Duration::from_secs(30);
/// The most recent clients of routes with rate limits that are remembered. Up to twice as many may be.
pub const RATE_LIMITED_CLIENTS: usize = 100_000;
/// Shorter responses are not compressed.
pub const MIN_COMPRESSED_BYTES: u64 = 1024;
/// Responses that are compressed at once. Beyond it they are sent uncompressed.
pub const MAX_COMPRESSIONS: usize = 256;

/// The limits that tests lower.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// How often connections are checked for timeouts, which may therefore be this much late.
    pub(crate) tick: Duration,
    pub(crate) handshake_timeout: Duration,
    pub(crate) header_timeout: Duration,
    pub(crate) idle_timeout: Duration,
    pub(crate) send_timeout: Duration,
    pub(crate) stop_delay: Duration,
    pub(crate) backend_idle_timeout: Duration,
    pub(crate) connections: usize,
    pub(crate) held_requests: usize,
}

impl Default for Limits {
    fn default() -> Self {
        // There are two ports, and a busy client needs a second socket to its backend.
        let by_files = getrlimit(Resource::Nofile)
            .current
            .and_then(|files| usize::try_from(files / 4).ok());
        Self {
            tick: Duration::from_secs(1),
            handshake_timeout: HANDSHAKE_TIMEOUT,
            header_timeout: HEADER_TIMEOUT,
            idle_timeout: IDLE_TIMEOUT,
            send_timeout: SEND_TIMEOUT,
            stop_delay: STOP_DELAY,
            backend_idle_timeout: BACKEND_IDLE_TIMEOUT,
            connections: by_files.map_or(MAX_CONNECTIONS, |n| n.min(MAX_CONNECTIONS)),
            held_requests: MAX_HELD_REQUESTS,
        }
    }
}
