//! The host that the daemon runs on: its addresses, container engine and data plane.

pub(crate) mod address;
pub mod dataplane;
pub(crate) mod engine;
mod monitor;
pub(crate) mod remount;
