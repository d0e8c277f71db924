//! The QUIC transport that carries all control traffic between nodes over one UDP port.
//!
//! [`Endpoint`] owns the socket and is both server and client. The ALPN selects the protocol, and
//! [`Router`] decides which peers may use it. Both sides are authenticated before any application
//! data is exchanged. Built on these connections are [`call`] for a request and its response,
//! [`FramedStream`] for sessions, datagrams for gossip, and [`Pool`] for persistent connections to
//! many nodes.
//!
//! The daemon creates one `Endpoint` and closes it last during shutdown.

mod accept;
mod address;
mod connection;
mod credentials;
mod dial;
mod duplex;
mod endpoint;
mod frame;
mod framed;
pub(crate) mod fuzzing;
mod handshake_limit;
mod hello;
mod limits;
mod moves;
mod path;
mod pool;
mod refusal;
mod reset;
mod router;
mod rpc;
mod socket;
mod timer;
mod tls;
mod verify;

#[cfg(test)]
mod tests;

pub use address::Address;
pub use connection::{Connection, ConnectionLost, DatagramError, Peer, Sent};
pub use credentials::Credentials;
pub use dial::DialError;
pub use duplex::Duplex;
pub use endpoint::{BindError, Endpoint, EndpointStats, ServeError};
pub use framed::{FrameError, FramedReceiver, FramedSender, FramedStream};
pub use limits::Limits;
pub use moves::Moves;
pub use path::{be_measured, measure_path};
pub use pool::{Pool, PoolOptions};
pub use quinn::{RecvStream, SendStream};
pub use refusal::{Refusal, RefusalCode};
pub use router::{Access, Router};
pub use rpc::{CallError, call, serve_calls};
