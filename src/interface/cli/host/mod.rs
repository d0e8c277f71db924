//! Checks the local host and starts its daemon, and sets up other hosts over SSH.

pub(crate) mod artifact;
pub(crate) mod check;
pub(crate) mod launch;
pub(crate) mod leftovers;
pub(crate) mod remote;
pub(crate) mod state_dir;
