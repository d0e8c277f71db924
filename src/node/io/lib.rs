//! Small I/O facilities that nodes and clients share: the clock, outbound HTTP, health checks,
//! credential helpers, rate limits, byte streams and WebSockets.
//!
//! Outbound HTTP is in `http` (to servers outside the cluster), `probe` (to containers) and `fetch`,
//! which all send through `http1`. `pipe`, `framing` and `websocket` adapt streams, `credential`
//! runs Docker's helpers, and `own_thread` keeps long computations away from a runtime.

pub mod build_info;
#[cfg(target_os = "linux")]
pub mod clock;
pub mod credential;
pub mod engine_address;
pub mod fetch;
pub mod framing;
pub mod http;
pub mod http1;
pub mod own_thread;
pub mod pipe;
pub mod probe;
pub mod protobuf;
pub mod rate_limit;
#[cfg(target_os = "linux")]
pub mod registry;
pub mod retry_after;
pub mod task_socket;
pub mod tls_bundle;
pub mod unverified_tls;
pub mod websocket;
