//! The host that the daemon runs on: its addresses, container engine, data plane and proxy.

pub(crate) mod address;
pub mod dataplane;
pub(crate) mod engine;
mod monitor;
pub mod proxy;
pub(crate) mod remount;
