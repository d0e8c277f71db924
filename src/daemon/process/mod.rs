//! The daemon's process: its options, logging, socket and signals.

pub(crate) mod logging;
pub(crate) mod options;
pub(crate) mod socket;
