//! The daemon's process: its options, logging, socket and signals.

mod log_targets;
pub(crate) mod logging;
pub(crate) mod options;
pub(crate) mod socket;
