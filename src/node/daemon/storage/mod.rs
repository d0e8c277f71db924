//! The state directory and its encryption keys.

pub(crate) mod audit_log;
pub(crate) mod disk;
pub(crate) mod keyring;
