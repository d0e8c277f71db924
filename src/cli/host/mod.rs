//! Checks the local host and starts its daemon.

pub(crate) mod check;
pub(crate) mod launch;
