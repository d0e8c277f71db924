//! The services that must keep running when the daemon stops: DNS, the sockets of published ports
//! with their relayed and waiting connections, the encrypted tunnel, the fence, which kills
//! containers that must not run twice when the node's lease expires, and the timer that ends the
//! pause of a snapshot.
//!
//! Bridges, forwarding entries and nftables rules live in the kernel and need no process, except to
//! restore the rules after a flush (`rules`). The rest runs in a small separate process.
//! The daemon starts that process, reconnects to it through a
//! Unix socket after a daemon restart, and sends it the complete desired state, which the process
//! keeps. [`Plane`] holds the services, [`serve`] runs the process, and [`Remote`] is the daemon's
//! client. [`PlaneHandle`] abstracts over running them in that process or in the daemon.

mod client;
mod desired;
pub(crate) mod fuzzing;
mod handover;
mod message;
mod plane;
mod port_53;
mod remote;
mod rules;
mod server;
mod services;

pub use plane::Plane;
pub use remote::{Launch, Remote, RemoteError};
pub(crate) use rules::DesiredRules;
pub use server::{ServeError, serve};
pub(crate) use services::PlaneHandle;

#[cfg(test)]
mod resolver_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tunnel_tests;
