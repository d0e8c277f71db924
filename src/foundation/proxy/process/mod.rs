//! The `swarmr proxy` process, which keeps serving while the daemon restarts, and the daemon's
//! client for it.
//!
//! The process calls [`prepare`] and then [`serve`]. It has no privileges, and gets its listening
//! sockets and its configuration from the daemon. The daemon's [`Client`] starts, adopts, replaces
//! and stops processes. Each process has its own control socket, so that a replaced one can still be
//! configured while it finishes its connections.

mod client;
mod folder;
mod instance;
mod launch;
mod message;
mod ports;
mod privileges;
mod server;
mod supervisor;

pub use client::{Client, Status};
pub use launch::Launch;
pub use server::{ControlSocket, prepare, serve};

#[cfg(test)]
mod tests;
