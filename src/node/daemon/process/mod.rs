//! The daemon's process: its options, logging, runtimes, socket and signals.

pub(crate) mod log_queue;
pub(crate) mod logging;
pub(crate) mod options;
pub(crate) mod runtimes;
pub(crate) mod socket;
pub(crate) mod watchdog;
